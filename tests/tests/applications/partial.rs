//! `deploy --only`, and the result of a deploy in JSON.

use anyhow::{Result, ensure};
use cluster_tests::shell::{Shell, in_lab};
use serde::Deserialize;

#[derive(Debug, Deserialize)]
struct Outcome {
    release: u32,
    result: String,
    returned_to: Option<u32>,
    updated: Vec<String>,
    error: Option<String>,
}

fn write_version(node: Shell<'_>, version: u32, further: &str) -> Result<()> {
    node.write(&format!(
        "services:
  web: {{<<: *idle, environment: [V={version}], depends_on: {{migrate: {{condition: service_completed_successfully}}}}}}
  migrate: {{<<: *idle, command: echo {version}}}
  worker: {{<<: *idle, environment: [V={version}], command: '${{WORKER:-sleep 999}}'}}
  {further}"
    ))
}

fn deploy_only(node: Shell<'_>, variables: &str, service: &str) -> Result<Outcome> {
    let output = node.run(&format!(
        "{variables} clusterctl deploy --format json --only {service} s 2>/dev/null"
    ))?;
    let outcome: Outcome = serde_json::from_str(&output.stdout)?;
    ensure!(output.success() == outcome.error.is_none(), "{output:?}");
    Ok(outcome)
}

#[test]
fn a_partial_deploy_is_a_release_that_leaves_the_other_services_alone() {
    in_lab(1, |[node]| {
        write_version(
            node,
            1,
            "db: {<<: *idle, volumes: ['data:/data']}\nvolumes: {data: }",
        )?;
        node.ok("c deploy s; c exec s_db touch /data/row")?;
        node.fails(
            "sed -i s/db:/store:/ compose.yml; c deploy --only store s",
            "would both write to volume s_data",
        )?;

        write_version(
            node,
            2,
            "db: {<<: *idle, volumes: ['other:/data']}\nvolumes: {other: }",
        )?;
        node.prints(
            "c deploy --plan --format json s 2>/dev/null",
            r#""id": "leave-data:s_data""#,
        )?;

        write_version(
            node,
            2,
            "cache: {<<: *idle}\n  front: {<<: *idle, depends_on: [cache]}",
        )?;
        node.fails("c deploy --only wbe s", "has no service \"wbe\"")?;
        node.fails("c deploy --only front s", "add --only s_cache")?;
        node.prints(
            "c deploy --plan --only web s",
            "0 created, 2 changed, 0 removed",
        )?;
        let good = deploy_only(node, "", "web")?;
        ensure!(
            good.release == 2
                && good.result == "succeeded"
                && good.updated == ["s_migrate", "s_web"],
            "{good:?}"
        );
        node.prints("c exec s_worker env", "V=1")?;

        let bad = deploy_only(node, "WORKER=false", "worker")?;
        ensure!(
            bad.result == "failed" && bad.returned_to == Some(2),
            "{bad:?}"
        );
        node.prints("c exec s_web env", "V=2")?;
        node.prints("c stack rollback --to 1 s; c exec s_web env", "V=1")?;
        node.prints("c exec s_db ls /data", "row")
    });
}
