//! A deploy shows why a task isn't ready while it waits, and not only in its verdict.

use anyhow::ensure;
use cluster_tests::shell::in_lab;

/// No task fails within the test's time, so the release gets no verdict.
const STACK: &str = "
x-check: &check {test: 'seq 500; echo $$((400 + 4))-not-found; exit 1', start_period: 20m}
services:
  slow: {<<: *idle, command: sh -c 'echo step-$$((6 + 1)); sleep 9999', healthcheck: *check}
  greedy: {<<: *idle, command: sh -c 'dd if=/dev/zero of=/dev/null bs=200M count=1; sleep 9999', mem_limit: 64m, healthcheck: *check}
  deaf: {image: 'busybox:1', command: sleep 2222}
  busy: {<<: *idle}";
const BEFORE: &str = r#"
services:
  deaf: {image: 'busybox:1', command: sleep 1111, stop_grace_period: 20m}
  busy: {image: 'busybox:1', command: sh -c 'trap "" TERM; sleep 1111', init: true, stop_grace_period: 20m}"#;

#[test]
fn a_pipe_gets_each_reason_and_the_last_output_once() {
    in_lab(1, |[node]| {
        node.deploy(BEFORE)?;
        node.write(STACK)?;
        node.ok("clusterctl deploy s >said 2>&1 </dev/null &")?;
        let parts = [
            "s_slow.1 | step-7",
            "s_greedy.1 on node1 starting: a process was killed: out of memory (limit 64 MiB)",
            "s_deaf is slow to stop: its program runs as process 1 and ignores SIGTERM",
            "s_busy: it is still running after SIGTERM",
        ];
        for part in parts {
            node.prints_soon("cat said", part)?;
        }
        node.prints_soon("grep s_slow.1 said", "500, 404-not-found")?;
        node.prints("c service logs s_slow", "step-7")?;
        let said = node.ok("cat said")?;
        ensure!(
            parts.iter().all(|part| said.matches(part).count() == 1),
            "{said}"
        );
        Ok(())
    });
}

#[test]
#[ignore = "long: make test-long"]
fn each_of_ten_mistakes_is_named() {
    let programs = cluster_tests::paths::bin_dir().expect("the programs");
    let named = cluster_tests::mistakes::make_all(&programs).expect("each cause");
    assert_eq!(named.len(), 10);
}

#[test]
#[ignore = "long: make test-long"]
fn a_new_service_that_keeps_crashing_before_it_listens_fails_its_release() {
    in_lab(1, |[node]| {
        node.write("services: {web: {<<: *idle, command: sh -c 'echo loading; sleep 9; exit 3', x-routes: ['http://a.test -> 80']}}")?;
        node.ok("clusterctl deploy s >said 2>&1 </dev/null &")?;
        node.prints_soon("cat said", "s_web.1 | loading")?;
        node.prints_soon("grep 'release 1 has failed' said", "exit code 3")
    });
}

#[test]
fn a_task_that_ignores_its_signal_is_awaited_only_for_its_data_and_its_clients() {
    in_lab(1, |[node]| {
        node.deploy("x-deaf: &deaf {image: 'busybox:1', command: httpd -f, environment: [V]}
services:
  unused: *deaf
  visited: *deaf
  writer: {<<: *deaf, volumes: [/data]}
  client: {<<: *idle, command: sh -c 'while :; do sleep 50 | nc visited 80; done', depends_on: [visited]}")?;
        node.prints_soon("c exec s_visited netstat -tn", "ESTABLISHED")?;
        let said = node.ok("V=2 c deploy s")?;
        let is_slow = ["unused", "visited", "writer"]
            .map(|name| said.contains(&format!("s_{name} is slow to stop")));
        ensure!(
            is_slow == [false, true, true] && said.contains("The new tasks are running."),
            "{said}"
        );
        Ok(())
    });
}
