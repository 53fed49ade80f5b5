//! A lab with one server and one other machine, in which a case runs.

use std::fs::{self, File};
use std::path::Path;
use std::process::Stdio;

use anyhow::{Context, Result, ensure};
use cluster_lab::{Lab, Node, paths};

use crate::answers::Answers;
use crate::case::{Case, ROOT, SCRIPT, SCRIPT_AFTER_REBOOT};
use crate::dockerd::{self, Dockerd};

/// Time limit of a script, in seconds.
const SCRIPT_LIMIT: &str = "240";

/// File on the server to which the scripts append their answers.
const ANSWERS: &str = "/opt/answers";

/// Script that copies a case to the server. The files get the same owner and modes from every checkout.
const COPY: &str = r#"cp -R "$1" /srv/ && chmod -R u=rwX,go=rX /srv && : >"$2""#;

/// The container engine of a server.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Engine {
    Docker,
    Clusterd,
}

impl Engine {
    /// Returns the name of the engine's logs and of its file in `shell/`.
    fn name(self) -> &'static str {
        match self {
            Self::Docker => "docker",
            Self::Clusterd => "clusterd",
        }
    }
}

pub struct Server<'a> {
    case: &'a Case,
    engine: Engine,
    lab: Lab,
    dockerd: Option<Dockerd>,
    script_log: File,
    daemon_log: File,
}

impl<'a> Server<'a> {
    /// Starts a server that has the case's files in `/srv`, and its images.
    pub fn start(case: &'a Case, engine: Engine, bin_dir: &Path, log_dir: &Path) -> Result<Self> {
        fs::create_dir_all(log_dir)?;
        let logs = format!("{}.{}", case.name, engine.name());
        let has_second_node = engine == Engine::Clusterd && case.needs_second_node()?;
        let mut server = Self {
            case,
            engine,
            script_log: File::create(log_dir.join(format!("{logs}.txt")))?,
            daemon_log: File::create(log_dir.join(format!("{logs}.daemon.txt")))?,
            dockerd: None,
            lab: Lab::builder()
                .nodes(if has_second_node { 2 } else { 1 })
                .neighbour()
                .start(engine == Engine::Clusterd)
                .bin_dir(bin_dir.to_owned())
                .up()?,
        };
        server.open_docker_socket()?;
        let dir = case.dir.to_string_lossy();
        server
            .node()
            .run_ok(["sh", "-c", COPY, "sh", &dir, ANSWERS])?;
        for image in case.images()? {
            server.load(&image)?;
        }
        Ok(server)
    }

    pub fn node(&self) -> Node<'_> {
        self.lab.node(1)
    }

    /// Runs the case's scripts. After an error, [`Self::answers`] returns the answers so far.
    pub fn observe(&mut self) -> Result<()> {
        self.run_script(SCRIPT)?;
        if self.case.dir.join(SCRIPT_AFTER_REBOOT).exists() {
            self.reboot()?;
            self.run_script(SCRIPT_AFTER_REBOOT)?;
        }
        Ok(())
    }

    pub fn answers(&self) -> Result<Answers> {
        Answers::parse(&self.node().run_ok(["cat", ANSWERS])?)
    }

    /// Copies clusterd's log out of the lab, which is removed with the server.
    pub fn save_clusterd_log(&mut self) -> Result<()> {
        let mut log = File::open(self.node().log_path()?)?;
        std::io::copy(&mut log, &mut self.daemon_log)?;
        Ok(())
    }

    /// Makes the engine serve `/var/run/docker.sock`. Needed after each boot.
    fn open_docker_socket(&mut self) -> Result<()> {
        match self.engine {
            Engine::Docker => self.dockerd = Some(Dockerd::start(self.node(), &self.daemon_log)?),
            // clusterd creates this link only on a machine without Docker.
            Engine::Clusterd => {
                self.node()
                    .run_ok(["ln", "-s", "clusterd/docker.sock", "/run/docker.sock"])?;
            }
        }
        Ok(())
    }

    fn load(&self, image: &str) -> Result<()> {
        let archive = paths::image(image)?;
        let client: &[&str] = match self.engine {
            Engine::Docker => &["docker", "--host=unix:///run/docker.sock"],
            Engine::Clusterd => &["clusterctl"],
        };
        let arguments = ["image", "load", "-i", &archive.to_string_lossy()];
        for node in self.lab.nodes() {
            node.run_ok([client, &arguments].concat())?;
        }
        Ok(())
    }

    fn reboot(&mut self) -> Result<()> {
        let node = self.lab.node(1);
        match &mut self.dockerd {
            Some(dockerd) => dockerd.stop(node)?,
            None => node.shutdown()?,
        }
        node.reboot()?;
        self.open_docker_socket()
    }

    fn run_script(&self, script: &str) -> Result<()> {
        let neighbour = self.lab.neighbour()?;
        let mut command = self.node().command([
            "timeout",
            SCRIPT_LIMIT,
            &format!("{ROOT}/shell/run"),
            self.engine.name(),
            &format!("/srv/{}/{script}", self.case.name),
        ])?;
        // The caller's variables would reach Compose files, and its proxy settings would reach curl.
        for (name, _) in std::env::vars_os().filter(|(name, _)| name != "PATH") {
            command.env_remove(name);
        }
        if self.engine == Engine::Docker {
            command.env("COMPOSE", dockerd::compose()?);
        }
        let status = command
            .env("HOME", "/home")
            .env("DOCKER_HOST", "unix:///run/docker.sock")
            .env("ANSWERS", ANSWERS)
            .env("SERVER", self.node().address().to_string())
            .env("OUTSIDE", neighbour.address().to_string())
            .env("OUTSIDE_PID", neighbour.holder_pid()?.to_string())
            .stdin(Stdio::null())
            .stdout(self.script_log.try_clone()?)
            .stderr(self.script_log.try_clone()?)
            .status()
            .with_context(|| format!("cannot run {script}"))?;
        ensure!(
            status.success(),
            "{script} ended early ({status}): see {}.{}.txt",
            self.case.name,
            self.engine.name()
        );
        Ok(())
    }
}
