//! An update waits neither for each node's copy of its image, nor for the disk.

use anyhow::ensure;
use cluster_tests::shell::{Shell, in_lab};
use cluster_tests::wait_for;
use std::time::Duration;

#[test]
fn all_nodes_get_the_image_while_the_first_task_starts() {
    // The spare copy of a built image reaches only one further node, and so does the first task.
    in_lab(1, |nodes: [Shell<'_>; 4]| {
        let one = nodes[0];
        one.deploy("services: {web: {<<: *idle, healthcheck: {test: 'test ! -e /slow', start_period: 1h}, deploy: {replicas: 4}}}")?;
        one.prints("c exec s_web.1 grep ' / overlay' /proc/mounts", "volatile")?;
        let id = one.ok("mkdir image; printf 'FROM busybox:1\\nRUN touch /slow' | c build -q -t slow -f - image")?;
        one.ok("c service update --detach --image slow s_web")?;
        nodes
            .iter()
            .try_for_each(|node| node.prints_soon("docker images -aq --no-trunc", &id))
    });
}

#[test]
fn a_task_waits_for_a_holder_of_its_image_that_accepts_no_connection() {
    in_lab(1, |[one, _, three]: [Shell<'_>; 3]| {
        // Asks the leader, so that only the copy needs a new connection.
        three.fails("docker run --pull never absent", "absent")?;
        three.ok("nft 'add table ip busy; add chain ip busy out { type filter hook output priority 0; }; add rule ip busy out tcp dport 2377 tcp flags syn drop'")?;
        one.ok("c service create --detach --name web --constraint node.hostname==node3 busybox:1 sleep 1000")?;
        wait_for("the copy fails repeatedly", Duration::from_secs(60), || {
            let log = three.0.log_tail(1_000);
            Ok(log.matches("copying an image failed").count() >= 3)
        })?;
        three.ok("nft delete table ip busy")?;
        one.runs_on("web", "node3")?;
        let tasks = one.ok("c service ps --format json web | jq length")?;
        ensure!(tasks == "1", "{}", one.ok("c service ps web")?);
        Ok(())
    });
}
