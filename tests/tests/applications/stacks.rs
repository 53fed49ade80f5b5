//! Plans and logs of a stack.

use anyhow::ensure;
use cluster_tests::shell::{contains, in_lab};

/// Returns a stack whose services print their names and the release.
fn stack(services: &[&str], release: u32) -> String {
    let service = |name| {
        format!("\n  {name}: {{<<: *idle, command: sh -c 'echo {name} {release}; sleep 100000'}}")
    };
    format!(
        "services:{}",
        services.iter().map(service).collect::<String>()
    )
}

#[test]
fn a_stacks_log_follows_new_services_and_outlasts_the_records_of_tasks() {
    in_lab(1, |[node]| {
        node.deploy(&stack(&["web"], 1))?;
        node.ok("timeout 300 clusterctl stack logs -f s >followed 2>&1 &")?;
        node.prints_soon("cat followed", "s_web.1@node1 | web 1")?;
        node.deploy(&stack(&["web", "db"], 2))?;
        node.prints_soon("cat followed", "s_db.1@node1 | db 2")?;

        node.ok("c service scale s_web=0")?;
        node.prints_soon("c service ps --format json s_web", "[]")?;
        let log = node.ok("c service logs --since 2020-01-02 s_web")?;
        ensure!(
            log == "s_web.1@node1 | web 1\ns_web.1@node1 | web 2",
            "{log}"
        );
        contains(
            &node.ok("c stack logs --raw s")?,
            &["web 1\n", "web 2", "db 2"],
        )?;
        ensure!(node.ok("c stack logs --until 2020-01-02 s")?.is_empty());
        node.fails("c stack logs t", "no stack \"t\"")
    });
}

#[test]
fn plans_and_lists_hide_the_old_and_the_new_value_of_a_variable() {
    in_lab(1, |[node]| {
        node.write(
            "services:
  web:
    <<: *idle
    environment: [TOKEN, 'LEVEL=${UNSET:-low}']
    labels: {auth: $TOKEN}
    healthcheck: {test: 'true $TOKEN'}",
        )?;
        node.prints("TOKEN=planted1 clusterctl deploy -d", "Stack name: srv")?;
        let plan = |options: &str| {
            node.ok(&format!("sed s/low/high/ compose.yml | TOKEN=planted2 clusterctl deploy -c - --plan {options}"))
        };
        for text in [plan("")?, plan("--format json")?] {
            contains(&text, &["environment.TOKEN", "(hidden)", "low", "high"])?;
            ensure!(!text.contains("planted"), "{text}");
        }
        contains(&plan("--show-values")?, &["planted1", "planted2"])?;

        node.ok("TOKEN=planted2 clusterctl deploy -d")?;
        for list in ["service ls", "stack services srv"] {
            let text = node.ok(&format!("c {list} --format json"))?;
            contains(&text, &["TOKEN=(hidden)", "LEVEL=low", "busybox"])?;
            ensure!(!text.contains("planted"), "{text}");
            node.prints(
                &format!("c {list} --format json --show-values"),
                "TOKEN=planted2",
            )?;
        }
        Ok(())
    });
}
