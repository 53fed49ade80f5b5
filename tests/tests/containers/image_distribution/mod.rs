//! Images between nodes and registries. Each name has a registry on the loopback or in the lab.

mod between_nodes;
mod private_registry;
mod registry;

use anyhow::{Result, ensure};
use cluster_tests::{Node, Output, paths, wait_for};
use std::path::Path;
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(90);

/// User on a node, with Docker settings of their own, who works in the test's folder.
struct User<'a> {
    node: Node<'a>,
    dir: &'a Path,
}

impl User<'_> {
    fn run(&self, script: &str) -> Result<Output> {
        let (dir, name) = (self.dir.display(), self.node.name());
        let settings =
            format!(r#"DOCKER_CONFIG="$PWD/{name}" DOCKER_BUILDKIT=0 PATH="$PWD:$PATH""#);
        self.node.run([
            "sh",
            "-ec",
            &format!("cd '{dir}'; export {settings}; {script}"),
        ])
    }

    fn ok(&self, script: &str) -> Result<String> {
        Ok(self.run(script)?.checked()?.stdout.trim().to_owned())
    }

    fn prints(&self, script: &str, part: &str) -> Result<()> {
        let text = self.ok(script)?;
        ensure!(text.contains(part), "{script}: no {part:?} in {text}");
        Ok(())
    }

    /// Repeats a script until it prints `part`. On a busy machine, a node may answer the leader too late.
    fn prints_soon(&self, script: &str, part: &str) -> Result<()> {
        wait_for(script, LIMIT, || self.prints(script, part).map(|()| true))
    }

    fn fails(&self, script: &str, part: &str) -> Result<()> {
        let output = self.run(script)?;
        ensure!(
            !output.success() && output.stderr.contains(part),
            "{script}: no {part:?} in {output:?}"
        );
        Ok(())
    }

    fn id_of(&self, image: &str) -> Result<String> {
        self.ok(&format!("docker image inspect -f '{{{{.Id}}}}' {image}"))
    }

    fn load_busybox(&self, name: &str) -> Result<String> {
        let archive = paths::image("busybox")?;
        self.ok(&format!(
            "docker load -i '{}'; docker tag busybox:1 {name}; docker rmi busybox:1",
            archive.display()
        ))?;
        self.id_of(name)
    }

    /// Builds an image whose containers print `version-VERSION`, and returns its id.
    fn build(&self, base: &str, name: &str, version: u32) -> Result<String> {
        let context = self.dir.join("context");
        std::fs::create_dir_all(&context)?;
        std::fs::write(context.join("version"), format!("version-{version}\n"))?;
        let file = format!(
            "FROM {base}\nCOPY version /\nSTOPSIGNAL SIGKILL\nCMD cat /version; sleep 3600\n"
        );
        std::fs::write(context.join("Dockerfile"), file)?;
        self.prints_soon(
            &format!("docker build -t {name} context"),
            "Successfully built",
        )?;
        self.id_of(name)
    }

    /// Waits until this number of a service's tasks have printed a version.
    fn sees_version(&self, service: &str, version: u32, tasks: usize) -> Result<()> {
        wait_for(
            format!("{tasks} tasks of {service} run version {version}"),
            LIMIT,
            || {
                let logs = self.ok(&format!("clusterctl service logs {service}"))?;
                Ok(logs.matches(&format!("version-{version}")).count() >= tasks)
            },
        )
    }
}
