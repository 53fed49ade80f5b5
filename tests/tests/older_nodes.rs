//! A cluster in the middle of an upgrade from 8d19223. The first run builds that release.

use crate::shell::Shell;
use anyhow::Result;
use cluster_tests::machines::files;
use cluster_tests::{Lab, paths};
use std::path::Path;

const WEB: &str = "services:
  web: {<<: *idle, deploy: {mode: global}}";
const GELF: &str = "services:
  logged:
    <<: *idle
    logging: {driver: gelf, options: {gelf-address: 'udp://127.0.0.1:12201'}}
    deploy: {placement: {constraints: [node.hostname==node3]}}";
const TOO_EARLY: &str = "a manager runs an earlier release";

/// Lets the lab start this program from now on.
fn link(bin: &Path, release: &Path, name: &str) -> Result<()> {
    let next = bin.join("next");
    std::os::unix::fs::symlink(release.join(name), &next)?;
    Ok(std::fs::rename(next, bin.join(name))?)
}

fn upgrade(node: Shell<'_>) -> Result<()> {
    node.0.stop()?;
    node.0.start()
}

fn scenario(lab: &Lab, bin: &Path) -> Result<()> {
    let [manager, new, old] = [1, 2, 3].map(|number| Shell(lab.node(number)));
    let image = paths::image("busybox")?;
    manager.ok(&format!("c image load -i '{}'", image.display()))?;
    manager.deploy(WEB)?;
    let tasks = "c service ps --format json s_web | jq -r '.[].id' | sort";
    let before = manager.ok(tasks)?;
    for name in ["clusterd", "clusterctl"] {
        link(bin, &paths::bin_dir()?, name)?;
    }

    // The leader, which is the first manager, would drop these settings without an error.
    upgrade(new)?;
    new.prints_soon("docker service ls", "3/3")?;
    new.write(GELF)?;
    new.fails("c deploy logs", TOO_EARLY)?;
    let job = "docker service create -d --no-resolve-image --mode replicated-job --replicas 4 --max-concurrent 2 busybox:1 true";
    new.fails(job, TOO_EARLY)?;
    new.fails("docker swarm update --cert-expiry 48h", TOO_EARLY)?;
    new.ok("docker swarm update --task-history-limit 7")?;

    // A leader of an earlier release sends no findings.
    new.ok("c service create -d --name nowhere --constraint node.labels.disk==ssd busybox:1 true")?;
    new.fails(
        "c status --check",
        "Warning: service nowhere runs 0 of 1 task",
    )?;
    new.ok("c service rm nowhere")?;

    upgrade(manager)?;
    new.prints_soon("c deploy -d logs", "logs_logged")?;
    new.waits("logs_logged", "fluentd and gelf")?;
    manager.prints(tasks, &before)?;
    for (node, id) in [manager, new, old].map(|node| (node, node.ok("docker ps -q"))) {
        node.prints(&format!("docker exec {} echo reached", id?), "reached")?;
    }
    for id in before.lines() {
        manager.prints(&format!("c exec {id} echo reached"), "reached")?;
    }
    manager.prints("c ps --node node3", "s_web")?;

    upgrade(old)?;
    manager.runs_on("logs_logged", "node3")?;
    manager.prints(tasks, &before)
}

mod long {
    use super::*;

    #[test]
    #[ignore = "long: make test-long"]
    fn new_settings_wait_for_the_upgrade_and_tasks_stay() -> Result<()> {
        let (earlier, built) = (files::release("8d19223")?, paths::bin_dir()?);
        let bin = tempfile::tempdir_in(&built)?;
        link(bin.path(), &built, "lab")?;
        for name in ["clusterd", "clusterctl"] {
            link(bin.path(), &earlier, name)?;
        }
        let builder = Lab::builder().nodes(3).managers(2);
        let lab = builder.bin_dir(bin.path().to_owned()).up()?;
        lab.passes(scenario(&lab, bin.path()));
        Ok(())
    }
}
