//! A cluster of 0.6.0 is upgraded node by node. The first run builds that release.

use anyhow::{Result, ensure};
use api::model::LEVEL;
use cluster_tests::machines::files;
use cluster_tests::shell::{Shell, in_lab_of};
use cluster_tests::{Lab, lab::Programs};

const RELEASE_0_6: &str = "86c3083e";

/// A site with a task on each node, and two services that each write to a single file of the project.
/// `notes` mounts the file itself, and `drafts` a copy on another node.
const SHOP: &str = "services:
  site:
    <<: *idle
    command: [sh, -c, 'echo version $V >/tmp/index.html; test $V != bad && exec httpd -f -h /tmp']
    x-routes: ['http://site.test -> 80']
    deploy: {replicas: 3, update_config: {monitor: 2s}}
  notes:
    <<: *idle
    environment: [N]
    volumes: ['./notes.txt:/notes.txt']
    deploy: {update_config: {monitor: 1s}, placement: {constraints: [node.hostname == node1]}}
  drafts:
    <<: *idle
    environment: [N]
    volumes: ['./drafts.txt:/drafts.txt']
    deploy: {update_config: {monitor: 1s}, placement: {constraints: [node.hostname == node2]}}";

const PAGE: &str = "curl -fsS --noproxy '*' -H 'Host: site.test' 127.0.0.1";
const READ_FILES: &str = "c exec s_notes cat /notes.txt; c exec s_drafts cat /drafts.txt";
const WRITTEN: &str = "first note\nwritten\nfirst draft\nwritten";
const HISTORY: &str = "c stack history --format json s | jq -c '[.[].result]'";

/// Returns the ids of all tasks, also of those that have ended.
fn tasks(manager: Shell<'_>) -> Result<String> {
    manager.ok("c stack ps --format json s | jq -r '.[].id' | sort")
}

/// Returns the start time of each container on the nodes.
fn starts(nodes: [Shell<'_>; 3]) -> Result<Vec<String>> {
    let script = "docker ps -q | sort | xargs docker inspect -f '{{.Id}} {{.State.StartedAt}}'";
    nodes.iter().map(|node| node.ok(script)).collect()
}

fn scenario(programs: &Programs, nodes: [Shell<'_>; 3]) -> Result<()> {
    let manager = nodes[0];
    manager.write(SHOP)?;
    manager.ok("echo first note >notes.txt; echo first draft >drafts.txt; V=1 N=1 c deploy s")?;
    manager.fails("V=bad N=1 c deploy s", "stack s is back on release 1")?;
    manager.prints_soon("docker service ls", "3/3")?;
    // Write only now, because a rollback by 0.6.0 gives a task its file's first content.
    manager.ok("c exec s_notes sh -c 'echo written >>/notes.txt'")?;
    manager.ok("c exec s_drafts sh -c 'echo written >>/drafts.txt'")?;
    manager.prints(READ_FILES, WRITTEN)?;
    manager.ok("c cluster update --dead-after 30s")?;
    let tasks_before = tasks(manager)?;
    let starts_before = starts(nodes)?;
    let history = manager.ok(HISTORY)?;

    programs.upgrade()?;
    for upgraded in nodes {
        upgraded.0.stop()?;
        upgraded.0.start()?;
        upgraded.prints_soon("c status", "3 of 3 nodes and 3 of 3 services are up")?;
        for node in nodes {
            node.prints(PAGE, "version 1")?;
        }
        manager.prints_soon(READ_FILES, WRITTEN)?;
    }
    manager.prints_soon("c status --format json | jq .level", &LEVEL.to_string())?;
    manager.prints(HISTORY, &history)?;
    manager.prints("c status", "release 2 of stack s has failed")?;

    manager.ok("V=1 N=1 c deploy s")?;
    ensure!(tasks(manager)? == tasks_before, "a task was replaced");
    ensure!(starts(nodes)? == starts_before, "a container was restarted");

    manager.fails("V=bad N=1 c deploy s", "is back on release")?;
    manager.ok("V=2 N=2 c deploy s")?;
    manager.prints(PAGE, "version 2")?;
    manager.prints(READ_FILES, WRITTEN)?;
    manager.ok("c stack rollback --to 1 s")?;
    manager.prints(PAGE, "version 1")?;
    manager.prints(READ_FILES, WRITTEN)
}

#[test]
#[ignore = "long: make test-long"]
fn tasks_a_route_a_data_file_and_a_failed_release_outlast_the_upgrade() -> Result<()> {
    let programs = Programs::of(&files::release(RELEASE_0_6)?)?;
    let builder = Lab::builder().bin_dir(programs.dir().to_owned());
    in_lab_of(builder.managers(3), |nodes| scenario(&programs, nodes));
    Ok(())
}
