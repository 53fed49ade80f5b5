//! `status`, its exit code and `doctor` follow the problems of services and nodes.

use anyhow::{Result, ensure};
use api::model::{Finding, FindingKind as Kind, Severity, SubjectKind};
use cluster_tests::shell::{LIMIT, Shell, contains, in_lab};
use cluster_tests::wait_for;
use serde::Deserialize;
use std::collections::BTreeSet;

const HEALTHY: &str = "services:
  web: {<<: *idle}
  off: {<<: *idle, deploy: {replicas: 0}}
  once: {image: 'busybox:1', command: 'true', deploy: {mode: replicated-job}}";
const BROKEN: &str = "services:
  web: {<<: *idle, deploy: {placement: {constraints: [node.labels.disk==ssd]}}}
  nowhere: {<<: *idle, deploy: {placement: {constraints: [node.labels.disk==ssd]}}}
  crash: {image: 'busybox:1', command: sh -c 'sleep 1; exit 3'}";

#[derive(Deserialize)]
struct Report {
    findings: Vec<Finding>,
}

/// Returns the findings of a command, without those about the disk of the machine that runs the tests.
fn findings(node: Shell<'_>, command: &str, fails: fn(&Finding) -> bool) -> Result<Vec<Finding>> {
    let output = node.run(&format!("c {command} --format json 2>/dev/null"))?;
    let Report { mut findings } = serde_json::from_str(&output.stdout)?;
    ensure!(
        output.code() == i32::from(findings.iter().any(fails)),
        "{output:?}"
    );
    // The phase of a release changes with time.
    findings.retain(|it| (it.severity, it.object.kind) != (Severity::Note, SubjectKind::Stack));
    findings.retain(|found| {
        !matches!(
            found.kind,
            Kind::DiskFull | Kind::DiskSlow | Kind::Overloaded | Kind::Cgroups
        )
    });
    Ok(findings)
}

fn status(node: Shell<'_>) -> Result<Vec<Finding>> {
    findings(node, "status --check", Finding::needs_attention)
}

/// Returns each finding as "SEVERITY KIND STACK/NAME".
fn names(findings: &[Finding]) -> Vec<String> {
    let name = |found: &Finding| {
        let (severity, kind, object) =
            (found.severity.as_str(), found.kind.as_str(), &found.object);
        format!("{severity} {kind} {}/{}", object.stack, object.name)
    };
    findings.iter().map(name).collect()
}

fn wait_for_findings(node: Shell<'_>, expected: &[&str]) -> Result<()> {
    wait_for(format!("the findings are {expected:?}"), LIMIT, || {
        let found = status(node)?;
        ensure!(names(&found) == expected, "{found:#?}");
        Ok(true)
    })
}

fn services(node: Shell<'_>) -> Result<()> {
    node.deploy(HEALTHY)?;
    wait_for_findings(node, &[])?;

    node.write(BROKEN)?;
    node.ok("c deploy -d s")?;
    let expected = [
        "fault tasks_missing s/s_crash",
        "fault tasks_missing s/s_nowhere",
        "warning update s/s_web",
    ];
    wait_for_findings(node, &expected)?;
    // Without --check, a cluster that answers gives the exit code 0.
    contains(
        &node.ok("c status")?,
        &[
            "Fault: service s_nowhere runs 0 of 1 task: no suitable node",
            "Warning: the update of service s_web waits",
        ],
    )?;

    // The crash loop is one finding, both while its task runs and while it doesn't.
    let (mut keys, mut phases) = (BTreeSet::new(), BTreeSet::new());
    let mut gaps = Vec::new();
    wait_for("both phases of the crash loop", LIMIT, || {
        let found = status(node)?;
        let is_crash = |found: &&Finding| found.object.name == "s_crash" && found.needs_attention();
        match found.iter().find(is_crash) {
            Some(crash) if crash.cause.contains("code 3") => {
                keys.insert(crash.key());
                phases.insert(crash.cause.contains("runs 0 of 1"));
            }
            _ => gaps.push(found.clone()),
        }
        // After the first restart, a task that runs gives only a warning.
        let has_looped = |found: &Finding| found.cause.contains("keeps restarting");
        Ok(phases.len() == 2 && found.iter().any(has_looped))
    })?;
    ensure!(keys.len() == 1 && gaps.is_empty(), "{keys:#?} {gaps:#?}");

    let mut diagnosed = findings(node, "doctor", |found| found.severity == Severity::Fault)?;
    diagnosed.retain(|found| found.kind != Kind::UnprotectedData);
    let with_note = [&expected[..], &["note backup /"]].concat();
    ensure!(names(&diagnosed) == with_note, "{diagnosed:#?}");

    node.ok("c service scale -d s_crash=0; c node update --label-add disk=ssd node1")?;
    wait_for_findings(node, &[])
}

fn managers([first, second, third]: [Shell<'_>; 3]) -> Result<()> {
    third.0.kill()?;
    let expected = [
        "fault node_down /node3",
        "warning quorum /",
        "warning manager_unreachable /node3",
    ];
    wait_for_findings(second, &expected)?;
    let below = ["\n  If one more manager fails", "Fault: node node3"];
    contains(&second.ok("c status")?, &below)?;
    second.fails("c doctor", "\n  If one more manager fails")?;
    third.fails("c status --check", "clusterd")?;

    second.0.kill()?;
    first.fails("c status --check --stale", "reaches 1 of 3 managers")
}

#[test]
fn findings_begin_and_end_with_their_problems() {
    in_lab(3, |nodes: [Shell<'_>; 3]| {
        wait_for_findings(nodes[0], &[])?;
        services(nodes[0])?;
        managers(nodes)
    });
}
