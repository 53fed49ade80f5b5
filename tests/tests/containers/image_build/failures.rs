//! Builds that fail or lose their client.

use super::project::Project;
use anyhow::{Result, ensure};
use cluster_tests::{Lab, wait_for};
use std::io::{BufRead, BufReader};
use std::process::Stdio;
use std::time::Duration;

pub fn errors_show_the_line(lab: &Lab) -> Result<()> {
    for (lines, expected) in [
        ("RUNN a", "Dockerfile: line 2: unknown instruction RUNN"),
        ("RUN exit 3", "non-zero code: 3\n    2 | RUN exit 3"),
        ("COPY missing /", "missing is not in the build context"),
        ("COPY absolute /", "absolute is not in the build context"),
        // The failure ends the other stage.
        (
            "RUN sleep 1000\nFROM scratch\nCOPY missing /\nCOPY --from=0 / /",
            "line 4",
        ),
    ] {
        let project = Project::new(lab, &format!("FROM busybox:1\n{lines}"))?;
        project.run("ln -s $PWD/Dockerfile absolute")?;
        project.fails("docker build .", expected)?;
        project.fails("clusterctl build .", expected)?;
    }
    Ok(())
}

pub fn a_disconnect_leaves_nothing(lab: &Lab) -> Result<()> {
    let project = Project::new(lab, "FROM busybox:1\nRUN echo started; sleep 1000")?;
    for client in ["docker", "clusterctl"] {
        let mut command = project
            .node
            .command(project.shell(&format!("exec {client} build -t never . 2>&1")))?;
        let mut child = command
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .spawn()?;
        let mut lines = BufReader::new(child.stdout.take().unwrap())
            .lines()
            .map_while(Result::ok);
        let has_started = lines.any(|line| line == "started");
        child.kill()?;
        child.wait()?;
        ensure!(has_started, "{client} ran no step");
        wait_for(
            "the build's files to be removed",
            Duration::from_secs(60),
            || Ok(project.run("ls /var/lib/clusterd/build/tmp")?.is_empty()),
        )?;
    }
    ensure!(
        project
            .run("docker images -q never; docker ps -aq")?
            .is_empty()
    );
    Ok(())
}
