//! `logs --grep`, for services and single containers.

use super::*;
use anyhow::ensure;
use std::fs::File;
use std::process::Stdio;

const STACK: &str = "services:
  t:
    <<: *idle
    command: sh -c 'seq 100; exec sleep 100000'
    deploy: {placement: {constraints: [node.hostname==node2]}}";

fn equals(node: Shell<'_>, script: &str, lines: &str) -> Result<()> {
    let printed = node.ok(script)?.replace('\r', "").replace('\n', " ");
    ensure!(
        printed == lines,
        "{script} printed {printed:?}, not {lines:?}"
    );
    Ok(())
}

fn prepare(manager: Shell<'_>, worker: Shell<'_>) -> Result<()> {
    load_busybox(manager)?;
    manager.deploy(STACK)?;
    worker.ok("docker run --name plain busybox:1 seq 100; docker run -t --name terminal busybox:1 seq 100")?;
    manager.prints_soon("c service logs s_t", "100")
}

/// Checks the results that are the same with every release of the nodes.
fn check(manager: Shell<'_>) -> Result<()> {
    for logs in [
        "c service logs --raw s_t",
        "c logs s_t.1",
        "c logs --node node2 plain",
        "c logs --node node2 terminal",
    ] {
        equals(manager, &format!("{logs} --grep '^[1-3]7$'"), "17 27 37")?;
        equals(
            manager,
            &format!("{logs} --grep '^[1-3]7$' --tail 2"),
            "27 37",
        )?;
        equals(
            manager,
            &format!("{logs} --grep 7 --tail 0; {logs} --grep none"),
            "",
        )?;
    }
    Ok(())
}

/// Follows the log while both daemons restart.
fn follow(manager: Shell<'_>, worker: Shell<'_>, word: &str) -> Result<()> {
    let file = tempfile::NamedTempFile::new_in(paths::labs()?)?;
    let pattern = format!("^[1-3]7$|{word}");
    let mut command =
        manager
            .0
            .command(["clusterctl", "logs", "-f", "-n1", "--grep", &pattern, "s_t"])?;
    let mut follower = command
        .stdin(Stdio::null())
        .stdout(File::create(file.path())?)
        .spawn()?;
    let has = |lines: String| {
        cluster_tests::wait_for(&lines, cluster_tests::shell::LIMIT, || {
            let printed = std::fs::read_to_string(file.path())?;
            ensure!(printed == lines, "it has {printed:?}");
            Ok(true)
        })
    };
    let followed = (|| {
        let mut lines = String::from("37\n");
        for (number, node) in [worker, manager].into_iter().enumerate() {
            has(lines.clone())?;
            node.0.stop()?;
            node.0.start()?;
            let write = format!("(echo other; echo {word}{number}) >/proc/1/fd/1");
            worker.prints_soon(&format!("docker exec $(docker ps -q) sh -c '{write}'"), "")?;
            lines += &format!("{word}{number}\n");
        }
        has(lines)
    })();
    follower.kill()?;
    follower.wait()?;
    followed
}

fn scenario(manager: Shell<'_>, worker: Shell<'_>) -> Result<()> {
    prepare(manager, worker)?;
    check(manager)?;
    manager.fails("c service logs --grep 'a(' s_t", "unclosed group")?;
    manager.fails("c logs --grep '(a{999}){999}' s_t", "too complex")?;
    // The node itself filters.
    let url = "http://node/containers/terminal/logs?stdout=1&tail=1&grep=7";
    equals(
        worker,
        &format!("curl -sS --unix-socket /run/clusterd/docker.sock '{url}'"),
        "97",
    )?;
    follow(manager, worker, "new")
}

#[test]
fn a_tail_counts_matching_lines_and_following_survives_restarts() -> Result<()> {
    let lab = Lab::builder().nodes(2).managers(1).up()?;
    lab.passes(scenario(Shell(lab.node(1)), Shell(lab.node(2))));
    Ok(())
}

mod long {
    use super::*;
    use cluster_tests::{lab::Programs, machines::files};

    fn scenario(lab: &Lab, programs: &Programs) -> Result<()> {
        let [manager, worker] = [1, 2].map(|number| Shell(lab.node(number)));
        prepare(manager, worker)?;
        programs.link(&paths::bin_dir()?, "clusterctl")?;
        check(manager)?;
        follow(manager, worker, "first")?;

        programs.link(&paths::bin_dir()?, "clusterd")?;
        manager.0.stop()?;
        manager.0.start()?;
        manager.prints_soon("c service logs s_t", "100")?;
        check(manager)?;
        let history = super::super::history::get(manager, "", 60)?;
        ensure!(history.missing == ["node2"], "{history:?}");
        // The worker is upgraded in the middle.
        follow(manager, worker, "second")
    }

    #[test]
    #[ignore = "long: make test-long"]
    fn an_earlier_leader_or_node_gives_the_same_lines() -> Result<()> {
        let programs = Programs::of(&files::release("8d19223")?)?;
        let builder = Lab::builder().nodes(2).managers(1);
        let lab = builder.bin_dir(programs.dir().to_owned()).up()?;
        lab.passes(scenario(&lab, &programs));
        Ok(())
    }
}
