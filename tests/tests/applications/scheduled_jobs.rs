//! Scheduled jobs, from the file to their logs.

use anyhow::{Result, ensure};
use cluster_tests::shell::{Shell, contains, in_lab};

const STACK: &str = r#"
services:
  tick:
    image: busybox:1
    command: echo tick
    deploy: {x-schedule: "*/2 * * * * *"}
  yearly:
    image: busybox:1
    command: sh -c 'echo result $$CODE; exit $$CODE'
    environment: [CODE=3]
    deploy:
      x-schedule: {cron: "0 3 29 2 *", time_zone: Europe/Berlin, timeout: 1m}
"#;

/// Returns a script that prints a part of a service's JSON.
fn field(service: &str, filter: &str) -> String {
    format!("c service inspect {service} | jq -c '.[0] | {filter}'")
}

fn by_hand(node: Shell<'_>) -> Result<()> {
    node.prints(&field("s_yearly", "[.runs.count, .wanted]"), "[0,0]")?;
    node.fails("c service run s_yearly", "run 1 of job s_yearly failed")?;
    node.prints(
        "c status",
        "Fault: run 1 of job s_yearly failed: task s_yearly.1",
    )?;
    contains(
        &node.ok("c service ls")?,
        &["NEXT RUN", "failed ", "-02-29T02:00:00Z"],
    )?;
    node.ok("timeout 60 docker service update --env-add CODE=0 s_yearly")?;
    node.ok("c service update --schedule-overlap queue s_yearly")?;
    let kept = "[.runs.count, .spec.schedule.time_zone, .spec.schedule.overlap, .spec.template.restart.condition]";
    node.prints(
        &field("s_yearly", kept),
        r#"[1,"Europe/Berlin","queue","none"]"#,
    )?;
    node.prints("c service run s_yearly", "Run 2 of job s_yearly succeeded")?;
    contains(
        &node.ok("c service logs s_yearly")?,
        &["result 3", "result 0"],
    )?;
    contains(&node.ok("c service ps s_yearly")?, &["(run 1)", "(run 2)"])?;
    ensure!(!node.ok("c status")?.contains("s_yearly"));
    node.fails(
        "c service restart s_yearly",
        "clusterctl service run s_yearly",
    )?;
    node.prints(
        "c service create --name slow --mode global --schedule @yearly --schedule-timeout 1s --stop-signal KILL busybox:1 sleep 100",
        "job slow has the schedule @yearly (UTC); next run: ",
    )?;
    node.fails("c service run slow", "the time limit was reached")
}

#[test]
fn jobs_run_on_their_schedule_and_on_request() {
    in_lab(1, |[node]| {
        contains(
            &node.deploy(STACK)?,
            &["job s_yearly has the schedule 0 3 29 2 * (Europe/Berlin); next run: "],
        )?;
        by_hand(node)?;
        node.0.kill()?;
        node.0.start()?;
        node.prints_soon(
            &field(
                "s_tick",
                r#".last_run | .number >= 3 and .state == "succeeded""#,
            ),
            "true",
        )?;
        node.prints("c service scale s_tick=0", "next run: suspended")?;
        node.prints(
            &field("s_tick", "[.runs.list[].due] | length == (unique | length)"),
            "true",
        )?;
        node.prints(
            "c service ps --format json s_tick | jq '[.[].run] | length == (unique | length)'",
            "true",
        )?;
        node.prints("c service logs s_yearly", "result 3")?;
        node.ok("c stack rm s").map(drop)
    });
}
