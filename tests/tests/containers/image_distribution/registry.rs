//! Debian's docker-registry on a node, with its own CA and the account `me`.

use super::{LIMIT, User};
use anyhow::Result;
use cluster_tests::wait_for;
use std::fs::{self, File};
use std::path::PathBuf;
use std::process::{Child, Stdio};

pub const PASSWORD: &str = "secret";
const HTPASSWD: &str = "me:$2b$05$e0MYzXyjpJS7Pd0RVvHwHeflys03QYWOgk2EVomcECqax/ZgGUdXC\n";

/// Running registry. Dropping it ends the process.
pub struct Registry {
    pub host: String,
    log: PathBuf,
    process: Child,
}

impl Registry {
    /// Starts the registry, and leaves `ca.crt` in the user's folder.
    pub fn start(user: &User<'_>) -> Result<Self> {
        let address = user.node.address();
        let new = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes";
        user.ok(&format!("{new} -subj /CN=ca -keyout ca.key -out ca.crt"))?;
        user.ok(&format!(
            "{new} -subj /CN=registry -keyout tls.key -out tls.crt -CA ca.crt -CAkey ca.key \
             -addext basicConstraints=CA:FALSE -addext subjectAltName=IP:{address}"
        ))?;
        let (host, file) = (format!("{address}:5000"), |name| user.dir.join(name));
        let config = serde_json::json!({
            "version": "0.1",
            "storage": {"filesystem": {"rootdirectory": file("data")}},
            "http": {"addr": "0.0.0.0:5000", "tls": {"certificate": file("tls.crt"), "key": file("tls.key")}},
            "auth": {"htpasswd": {"realm": "test", "path": file("htpasswd")}},
        });
        fs::write(file("htpasswd"), HTPASSWD)?;
        fs::write(file("registry.yml"), config.to_string())?;
        let log = file("access.log");
        let mut command = user.node.command(["docker-registry", "serve"])?;
        command
            .arg(file("registry.yml"))
            .env("OTEL_TRACES_EXPORTER", "none");
        let process = command
            .stdout(File::create(&log)?)
            .stderr(Stdio::null())
            .spawn()?;
        let registry = Self { host, log, process };
        wait_for("the registry listens", LIMIT, || {
            Ok(!user.ok("ss -Hltn 'sport = :5000'")?.is_empty())
        })?;
        Ok(registry)
    }

    /// Returns the number of downloads of blobs that are too large for a config.
    pub fn layer_downloads(&self) -> Result<usize> {
        let log = fs::read_to_string(&self.log)?;
        let reads = log
            .lines()
            .filter(|line| line.contains("\"GET ") && line.contains("/blobs/"));
        let sizes = reads.filter_map(|line| line.split(' ').nth(9)?.parse::<u64>().ok());
        Ok(sizes.filter(|size| *size > 100_000).count())
    }
}

impl Drop for Registry {
    fn drop(&mut self) {
        // Both fail only if the process has ended.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
