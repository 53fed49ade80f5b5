//! A Git repository that the nodes of a lab can fetch.

use crate::{Lab, run, server::Server, wait_for};
use anyhow::Result;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(90);

/// The repository `shop.git`, and its clone `shop`.
pub struct Repository {
    pub folder: PathBuf,
    /// URL of the latest server.
    pub url: String,
    servers: Vec<Server>,
}

impl Repository {
    /// Creates an empty repository, and serves it over plain HTTP.
    pub fn start(lab: &Lab) -> Result<Self> {
        let folder = lab.record().dir()?.join("git");
        std::fs::create_dir(&folder)?;
        shell(
            &folder,
            "git init -q --bare -b main shop.git; git init -q -b main shop",
        )?;
        let mut repository = Self {
            folder,
            url: String::new(),
            servers: Vec::new(),
        };
        repository.serve(lab, "http", &[])?;
        Ok(repository)
    }

    /// Also serves it over HTTPS to `USER:PASSWORD`, with the certificate `cert.pem` of the folder.
    pub fn serve_https(&mut self, lab: &Lab, login: &str) -> Result<()> {
        let script = format!(
            "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 1 -subj /CN=git \
                -addext subjectAltName=IP:{} -keyout both.pem -out cert.pem; cat cert.pem >>both.pem",
            lab.host_address()?
        );
        shell(&self.folder, &script)?;
        self.serve(lab, "https", &["both.pem", login])
    }

    fn serve(&mut self, lab: &Lab, scheme: &str, arguments: &[&str]) -> Result<()> {
        let (address, log) = (
            lab.host_address()?,
            self.folder.join(format!("{scheme}.log")),
        );
        let mut python = Command::new("/usr/bin/python3");
        python
            .current_dir(&self.folder)
            .args(["-c", include_str!("git_http.py")]);
        python
            .arg(&self.folder)
            .arg(address.to_string())
            .args(arguments);
        self.servers.push(Server::start(python, &log)?);
        wait_for("the Git server listens", LIMIT, || {
            let port: u16 = std::fs::read_to_string(&log)?.trim().parse()?;
            self.url = format!("{scheme}://{address}:{port}/shop.git");
            Ok(true)
        })
    }

    /// Returns the number of requests for the branches over plain HTTP. Each poll makes one.
    pub fn polls(&self) -> Result<usize> {
        let log = std::fs::read_to_string(self.folder.join("http.log"))?;
        Ok(log.matches("/info/refs").count())
    }

    /// Runs a script in the clone, and pushes what it has changed. Returns the commit's id.
    pub fn push(&self, subject: &str, script: &str) -> Result<String> {
        let script = format!(
            "{script}
            git add -A; git -c user.name=Developer -c user.email=dev@example.test commit -q --allow-empty -m '{subject}'
            git push -qf ../shop.git main; git rev-parse HEAD"
        );
        shell(&self.folder.join("shop"), &script)
    }
}

fn shell(folder: &Path, script: &str) -> Result<String> {
    let mut command = Command::new("sh");
    command
        .current_dir(folder)
        .env("GIT_CONFIG_GLOBAL", "/dev/null")
        .args(["-ec", script]);
    Ok(run::with_timeout(&mut command, &[], LIMIT)?
        .checked()?
        .stdout
        .trim()
        .into())
}
