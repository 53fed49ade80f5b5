//! With `failure_action: pause`, a failed task returns unless it has written to its volume, whatever an unchanged service writes there.

use cluster_tests::shell::in_lab;

fn stack(command: &str) -> String {
    format!(
        "x-app: &app {{<<: *idle, volumes: ['data:/data'], deploy: {{update_config: {{monitor: 3s, failure_action: pause}}}}}}
services:
  web: {{<<: *app, command: {command}}}
  worker: {{<<: *app, command: sh -c 'while sleep 0.02; do date >>/data/log; done'}}
volumes: {{data: {{}}}}"
    )
}

#[test]
fn only_the_writes_of_the_failed_task_keep_the_old_version_away() {
    in_lab(1, |[node]| {
        node.deploy(&stack("sleep 1000"))?;
        for (command, replicas) in [
            (
                "sh -c 'mkdir -p /data/a/b; cat /data/log; sleep 1; false'",
                "1/1",
            ),
            ("no-such-command", "1/1"),
            ("sh -c 'echo new >>/data/log; false'", "0/1"),
        ] {
            node.write(&stack(command))?;
            node.fails("c deploy s", "s_web")?;
            node.prints_soon("sleep 4; c service ls | grep s_web", replicas)?;
        }
        Ok(())
    });
}
