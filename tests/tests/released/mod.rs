//! Command lines of released versions: programs that call `clusterctl` keep working.
//!
//! `tests/released/VERSION.json` has the exit code and the JSON fields of each command, as that version gave them. Later
//! versions may add fields, but keep those. `tests/record-release` records a version.

mod manager;
mod node;

use anyhow::{Context, Result};
use cluster_tests::{Lab, Node, paths};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

/// All recorded releases, oldest first. None is ever dropped, because an upgrade may skip any number of them.
const RELEASES: &[&str] = &[
    "0.1.0", "8d19223", "0.2.0", "0.3.0", "0.4.0", "0.5.0", "0.6.0", "0.7.0",
];

/// Recordings of each release `@`, from the root of the repository. The tests of other crates read all that they find.
const RECORDINGS: &[&str] = &[
    "api/tests/wire/@",
    "manager/tests/fixtures/@.backup",
    "raft-store/tests/fixtures/@/manager.tar.gz",
    "tests/tests/released/@.json",
    "tests/tests/released/@.tar.gz",
];

const COMPOSE: &str = r"services:
  web:
    image: busybox:1
    command: [sleep, '1000']
    environment: {LEVEL: info}
    secrets: [password]
    configs: [motd]
    stop_grace_period: 1s
    ports: ['8080:80']
    volumes: ['data:/data']
    networks: [front]
    labels: {tier: front}
    deploy:
      replicas: 1
      restart_policy: {condition: any, delay: 1s}
secrets:
  password: {file: ./password}
configs:
  motd: {content: hello}
volumes: {data: {}}
networks: {front: {}}
";

/// Commands in order, as `node: words`. `@TOKEN` is the output of the last `join-token`, `@ADDRESS` is node1's address and
/// `@IMAGE` a test image. Add new commands at the end: recordings identify a command by its position.
const COMMANDS: &[&str] = &[
    "1: status",
    "1: node ls",
    "1: no-such-command",
    "1: init --advertise-addr @ADDRESS",
    "1: init",
    "1: join-token -q worker",
    "2: join --token nonsense @ADDRESS",
    "2: join --token @TOKEN @ADDRESS",
    "1: join-token manager --format json",
    "1: status --format json",
    "2: status --format json",
    "1: node ls --format json",
    "2: node ls -q",
    "1: node inspect node2",
    "1: node update --label-add disk=ssd node2",
    "1: node ps node1 --format json",
    "1: cluster inspect",
    "1: cluster update --task-history 3",
    "1: ca show --format json",
    "1: image load -i @IMAGE",
    "2: image load -i @IMAGE",
    "1: image ls --format json",
    "1: network create -d overlay back",
    "1: network ls --format json",
    "2: network inspect back",
    "1: secret create key /etc/hostname",
    "1: secret ls --format json",
    "1: secret inspect key",
    "1: config create hosts /etc/hosts",
    "1: config ls --format json",
    "1: config inspect hosts",
    "1: deploy -c /srv/stack.yml shop",
    "1: deploy -c /srv/missing.yml shop",
    "1: stack ls --format json",
    "1: stack ps shop --format json",
    "1: stack services shop --format json",
    "1: service ls --format json",
    "1: service ps shop_web --format json",
    "1: service ps -q shop_web",
    "1: service inspect shop_web",
    "1: service logs shop_web",
    "1: service scale shop_web=2",
    "2: exec shop_web true",
    "1: exec shop_web sh -c 'exit 7'",
    "1: service inspect nothing",
    "1: network rm shop_front",
    "1: backup ls --format json",
    "1: service rm shop_web",
    "1: stack rm shop",
    "1: secret rm key",
    "1: config rm hosts",
    "1: network rm back",
    "2: leave",
    "1: node ls --format json",
    "1: node rm node1",
    "1: node rm nothing",
    "2: join --token @TOKEN @ADDRESS",
    "1: node rm node2",
    "1: node rm --force node2",
    "1: deploy --check --format json -c /srv/stack.yml blog",
    "1: deploy --plan --format json -c /srv/stack.yml blog",
    "1: deploy -c /srv/stack.yml blog",
    "1: volume ls --format json",
    "1: volume ls -q -f dangling=true",
    "1: volume inspect blog_data",
    "1: volume inspect nothing",
    "1: volume rm blog_data",
    "1: service update --env-add LEVEL=debug blog_web",
    "1: deploy --plan --format json -c /srv/stack.yml blog",
    "1: service restart blog_web",
    "1: service inspect blog_web",
    "1: service create --name idle --replicas 0 busybox:1 sleep 1000",
    "1: service update --env-add A=1 idle",
    "1: service rollback idle",
    "1: service rm idle",
    "1: stack rm blog",
    "1: volume rm --node node1 blog_data",
    "1: volume rm blog_data",
    "1: volume rm -f blog_data",
    "1: run -d --name solo -v notes:/notes busybox:1 sleep 1000",
    "1: run --rm busybox:1 sh -c 'exit 7'",
    "1: ps --format json",
    "1: inspect solo",
    "1: logs solo",
    "1: top solo",
    "1: cp /srv/password solo:/notes",
    "1: volume rm notes",
    "1: rm solo",
    "1: stop -t 0 solo",
    "1: start solo",
    "1: rm -f solo",
    "1: volume prune -f",
    "1: tag busybox:1 copy:1",
    "1: images --format json",
    "1: image inspect copy:1",
    "1: image history copy:1 --format json",
    "1: save -o /srv/copy.tar copy:1",
    "1: rmi copy:1",
    "1: load -i /srv/copy.tar",
    "1: image prune -f",
    "1: deploy -c /srv/stack.yml wiki",
    "1: stack history --format json wiki",
    "1: stack rm wiki",
    "1: volume rm wiki_data",
    "1: volume ls --bin --format json",
    "1: stack history nothing",
    "1: deploy -c /srv/stack.yml news",
    "1: image outdated --format json nothing",
    "1: stack stop news",
    "1: stack ls --format json",
    "1: service inspect news_web",
    "1: stack start news",
    "1: stop news_web",
    "1: start news_web",
    "1: stack stop nothing",
];

/// Result of a command: its exit code, and each field of its JSON output with the types of its values.
#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
struct Outcome {
    code: i32,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    fields: BTreeMap<String, BTreeSet<String>>,
}

type Outcomes = BTreeMap<String, Outcome>;

/// Adds the fields of a value. Elements of lists share one path, and so do the entries of maps whose keys are ids.
fn add_fields(path: &str, value: &Value, fields: &mut BTreeMap<String, BTreeSet<String>>) {
    let kind = match value {
        Value::Null => "null",
        Value::Bool(_) => "bool",
        Value::Number(_) => "number",
        Value::String(_) => "string",
        Value::Array(_) => "list",
        Value::Object(_) => "object",
    };
    fields.entry(path.into()).or_default().insert(kind.into());
    match value {
        Value::Array(items) => {
            for item in items {
                add_fields(&format!("{path}[]"), item, fields);
            }
        }
        Value::Object(entries) => {
            for (key, entry) in entries {
                let is_id = key.len() == 25 && key.bytes().all(|b| b.is_ascii_alphanumeric());
                let key = if is_id { "*" } else { key };
                add_fields(&format!("{path}.{key}"), entry, fields);
            }
        }
        _ => {}
    }
}

fn run(node: &Node<'_>, words: &str) -> Result<(Outcome, String)> {
    let output = node.run(["sh", "-c", &format!("clusterctl {words}")])?;
    let mut outcome = Outcome {
        code: output.code(),
        ..Outcome::default()
    };
    if let Ok(value @ (Value::Array(_) | Value::Object(_))) = serde_json::from_str(&output.stdout) {
        add_fields("", &value, &mut outcome.fields);
    }
    Ok((outcome, output.stdout))
}

/// Runs all commands in a lab of two nodes.
fn run_all() -> Result<Outcomes> {
    let lab = Lab::builder().nodes(2).init(false).up()?;
    let (first, image) = (lab.node(1), paths::image("busybox")?);
    let write = "cat >/srv/stack.yml <<'END'\n".to_owned() + COMPOSE + "END\n";
    first.run_ok(["sh", "-c", &write])?;
    first.run_ok(["sh", "-c", "echo sesame >/srv/password"])?;
    let (mut token, mut outcomes) = (String::new(), Outcomes::new());
    for (number, command) in COMMANDS.iter().enumerate() {
        let (node, words) = command.split_once(": ").context("no node")?;
        let words = words
            // The releases up to 0.7.0 were recorded with open workers, which was their default.
            .replace(
                "init --advertise-addr",
                "init --workers open --advertise-addr",
            )
            // They also gave a second replica its own copy of a volume without consent.
            .replace(
                "scale shop_web=2",
                "scale shop_web=2 --accept split-data:shop_data",
            )
            .replace("@TOKEN", &token)
            .replace("@ADDRESS", &first.address().to_string())
            .replace("@IMAGE", &image.display().to_string());
        // The removal is refused only once the node is up.
        if words == "node rm node2" {
            lab.wait_ready()?;
        }
        let (outcome, stdout) = run(&lab.node(node.parse()?), &words)?;
        if words.starts_with("join-token -q") {
            token = stdout.trim().to_owned();
        }
        outcomes.insert(format!("{number:02} {command}"), outcome);
    }
    Ok(outcomes)
}

/// Returns what a program that relies on the released version would miss.
fn broken(released: &Outcomes, now: &Outcomes) -> Vec<String> {
    let mut broken = Vec::new();
    for (command, then) in released {
        let Some(now) = now.get(command) else {
            broken.push(format!("{command}: not run"));
            continue;
        };
        if then.code != now.code {
            broken.push(format!(
                "{command}: exit code {} was {}",
                now.code, then.code
            ));
        }
        for (field, kinds) in &then.fields {
            match now.fields.get(field) {
                None => broken.push(format!("{command}: field {field} is missing")),
                Some(found)
                    if found.is_disjoint(kinds)
                        && !found.contains("null")
                        && !kinds.contains("null") =>
                {
                    broken.push(format!(
                        "{command}: field {field} is {found:?} and was {kinds:?}"
                    ));
                }
                Some(_) => {}
            }
        }
    }
    broken
}

fn folder() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/released")
}

/// Returns the name of the release that is being recorded.
fn release() -> String {
    std::env::var("RELEASE").expect("RELEASE")
}

#[test]
fn released_command_lines_keep_their_exit_codes_and_fields() {
    let now = run_all().expect("the lab works");
    for release in RELEASES {
        let path = folder().join(format!("{release}.json"));
        let text = fs::read_to_string(&path).expect("readable");
        let released: Outcomes = serde_json::from_str(&text).expect("a recording");
        let broken = broken(&released, &now);
        assert!(
            broken.is_empty(),
            "{}:\n{}",
            path.display(),
            broken.join("\n")
        );
    }
}

#[test]
fn each_release_in_the_changelog_has_all_recordings() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let changelog = fs::read_to_string(root.join("CHANGELOG.md")).expect("readable");
    let headings = changelog.lines().rev();
    let mut listed: Vec<&str> = headings
        .filter_map(|line| line.strip_prefix("## ")?.split(' ').next())
        .collect();
    // The version in progress gets its number and its recordings at its release.
    listed.pop_if(|last| *last == "Unreleased");
    listed.pop_if(|last| *last == env!("CARGO_PKG_VERSION") && !RELEASES.contains(last));
    assert_eq!(
        listed, RELEASES,
        "run tests/record-release, and add the release to RELEASES"
    );
    for release in RELEASES {
        for recording in RECORDINGS {
            let path = recording.replace('@', release);
            assert!(root.join(&path).is_file(), "{path} is missing");
        }
    }
}

#[test]
fn a_missing_field_and_another_exit_code_are_found() {
    let outcome = |code, json: &str| {
        let mut fields = BTreeMap::new();
        add_fields("", &serde_json::from_str(json).expect("JSON"), &mut fields);
        BTreeMap::from([("ls".to_owned(), Outcome { code, fields })])
    };
    let released = outcome(0, r#"[{"id": "a", "addr": null}]"#);
    assert_eq!(
        broken(
            &released,
            &outcome(0, r#"[{"id": "b", "addr": "x", "new": 1}]"#)
        ),
        [""; 0]
    );
    assert_eq!(
        broken(&released, &outcome(1, r#"[{"id": "b", "addr": "x"}]"#)).len(),
        1
    );
    assert_eq!(broken(&released, &outcome(0, r#"[{"id": 5}]"#)).len(), 2);
}

#[test]
#[ignore = "writes tests/released"]
fn record_release() {
    let outcomes = run_all().expect("the lab works");
    let text = serde_json::to_string_pretty(&outcomes).expect("JSON");
    let path = folder().join(release() + ".json");
    fs::write(path, text + "\n").expect("written");
}
