//! Alerts reach a webhook of the test: once when a finding has lasted, and once when it has ended.

use anyhow::{Result, ensure};
use cluster_tests::shell::{LIMIT, Shell, contains};
use cluster_tests::webhook::{self, SECRET, Webhook};
use cluster_tests::{Lab, paths, wait_for, web};
use std::fs;

fn in_lab(nodes: usize, managers: usize, scenario: fn(&Lab, &Webhook) -> Result<()>) {
    let lab = Lab::builder().nodes(nodes).managers(managers).up();
    let lab = lab.expect("a lab");
    lab.passes(Webhook::start(&lab).and_then(|hook| scenario(&lab, &hook)));
}

fn load_image(shell: Shell<'_>) -> Result<()> {
    let image = paths::image("busybox")?;
    let load = format!("c image load -i '{}'", image.display());
    shell.ok(&load).map(drop)
}

#[test]
fn a_lost_node_and_its_services_are_one_message_for_each_receiver() {
    in_lab(2, 1, |lab, hook| {
        let one = Shell(lab.node(1));
        load_image(one)?;
        one.deploy(
            "services:
  a: &pinned {<<: *idle, deploy: {placement: {constraints: [node.hostname==node2]}}}
  b: *pinned",
        )?;
        let url = hook.url("json");
        one.ok(&format!(r"printf '{url}\r\n' | c alert add --after 3s"))?;
        one.fails(&format!("c alert add {url}"), "alert json has this URL")?;
        one.fails("c alert add </dev/null", "no URL")?;
        one.fails("c alert add ftp://localhost/x", "https:// or http://")?;
        one.fails("c alert test nope", "no such alert")?;
        one.prints("c alert test json", "has accepted the test")?;
        assert_eq!(hook.summary("json", 1)?, "test");
        for (name, options) in [
            ("mute", "--after 0s"),
            ("busy", "--after 3s --type slack"),
            ("ntfy", "--after 3s --type ntfy --severity fault"),
            ("ping", "--every 1s"),
        ] {
            let url = hook.url(name);
            one.ok(&format!("c alert add --name {name} {options} {url}"))?;
        }
        ensure!(hook.request("ping", 2)?.head.starts_with("get /ping/"));

        lab.node(2).stop()?;
        assert_eq!(
            hook.summary("json", 2)?,
            "firing node_down:node2 tasks_missing:s_a<node2 tasks_missing:s_b<node2"
        );
        contains(&hook.request("busy", 2)?.body, &["plain_text", "s_a"])?;
        let ntfy = hook.request("ntfy", 1)?;
        contains(&ntfy.head, &["priority: high", "1 fault"])?;
        contains(&ntfy.body, &["Fault: ", "node2"])?;
        hook.request("mute", 1)?;
        one.ok("c alert rm mute")?;
        one.prints_soon("c alert ls --format json | jq -c 'map(.open)'", "[3,3,3,0]")?;

        // The record has what was reported.
        lab.node(1).kill()?;
        lab.node(1).start()?;
        lab.node(2).start()?;
        let end = hook.summary("json", 3)?;
        ensure!(end.starts_with("resolved "), "{end}");
        contains(&end, &["node_down:node2", ":s_a", ":s_b"])?;

        let url = hook.url("moved");
        one.ok(&format!("c alert add --name moved --every 1s {url}"))?;
        one.fails("c alert test moved", "redirects are not followed")?;
        assert_eq!(hook.summary("json", 4)?, "firing alert:moved");
        ensure!(hook.requests("elsewhere").is_empty());

        let shown = one.ok("c alert ls; c alert ls --format json; c events; c status")?;
        contains(&shown, &["307 Temporary", "alert removed mute by root"])?;
        let log = fs::read_to_string(lab.node(1).log_path()?)?;
        ensure!(!shown.contains(SECRET) && !log.contains(SECRET));
        Ok(())
    });
}

#[test]
fn a_route_with_a_wrong_port_fails_its_deploy_and_is_reported_until_it_changes() {
    in_lab(1, 1, |lab, hook| {
        let one = Shell(lab.node(1));
        load_image(one)?;
        let stack = |port: u16| {
            one.write(&format!(
                "services:
  web:
    <<: *idle
    command: sh -c 'sleep 3; echo up >/index.html; httpd -p 127.0.0.1:82; exec httpd -f -p 80'
    x-routes: [{{url: 'http://web.test', port: {port}, wait_timeout: 0s}}]"
            ))
        };
        let client = web::Client::new(lab.node(1).address());
        stack(80)?;
        one.ok("c deploy s")?;
        client.get("http://web.test/")?.with_status(200)?;

        let local = "c service update --timeout 3 --route-add 'http://web.test -> 82' s_web";
        one.fails(local, "listen at 0.0.0.0")?;
        stack(81)?;
        let refusal = "answer: task s_web.1 listens on port 80, not on 81";
        contains(
            &one.ok("! c deploy s")?,
            &["failed before it changed any service", refusal],
        )?;
        one.fails("c service update --timeout 3 --route-add 'url=http://web.test,port=81,wait_timeout=0s' s_web", refusal)?;

        let url = hook.url("json");
        one.ok(&format!("c alert add --after 1s --severity fault {url}"))?;
        wait_for("an alert has arrived", LIMIT, || {
            client.get("http://web.test/")?.with_status(502)?;
            Ok(!hook.requests("json").is_empty())
        })?;
        assert_eq!(hook.summary("json", 1)?, "firing route:http://web.test");
        one.fails("c status --check", "s_web accepts no connection on port 81")?;
        stack(80)?;
        one.ok("c deploy s")?;
        assert_eq!(hook.summary("json", 2)?, "resolved route:http://web.test");
        Ok(())
    });
}

mod long {
    use super::*;

    /// Returns the summaries of the messages that have this finding.
    fn about(hook: &Webhook, finding: &str) -> Result<Vec<String>> {
        let requests = hook.requests("json");
        let mut all: Vec<_> = Result::from_iter(requests.iter().map(webhook::summary))?;
        all.retain(|summary| summary.split(' ').any(|word| word == finding));
        Ok(all)
    }

    fn wait_for_messages(hook: &Webhook, finding: &str, count: usize) -> Result<Vec<String>> {
        wait_for(format!("{count} messages have {finding}"), LIMIT, || {
            Ok(about(hook, finding)?.len() >= count)
        })?;
        about(hook, finding)
    }

    /// Waits until a manager has stored that it reported a lost quorum, which it does after the receiver's answer.
    fn wait_until_remembered(lab: &Lab) -> Result<()> {
        wait_for("the report is stored", LIMIT, || {
            Ok((1..=2).any(|number| has_reported(lab, number)))
        })
    }

    fn has_reported(lab: &Lab, number: usize) -> bool {
        Shell(lab.node(number))
            .ok("test -s /var/lib/clusterd/raft/quorum-alerts")
            .is_ok()
    }

    #[test]
    #[ignore = "long: make test-long"]
    fn a_new_leader_repeats_no_message_and_sends_the_end() {
        in_lab(3, 3, |lab, hook| {
            let (one, two) = (Shell(lab.node(1)), Shell(lab.node(2)));
            load_image(one)?;
            one.ok(&format!("c alert add --after 2s {}", hook.url("json")))?;
            one.write(
                "services: {a: {<<: *idle, deploy: {placement: {constraints: [node.labels.x==y]}}}}",
            )?;
            one.ok("c deploy -d s")?;
            wait_for_messages(hook, "tasks_missing:s_a", 1)?;
            one.prints_soon("c alert ls --format json | jq '.[0].open > 0'", "true")?;
            let first: serde_json::Value = serde_json::from_str(&hook.request("json", 1)?.body)?;
            let leader = lab.nodes().find(|node| first["manager"] == node.name());
            let leader = leader.expect("the sender is a manager");
            let other = if leader.name() == "node2" { one } else { two };
            leader.kill()?;
            wait_for_messages(hook, &format!("node_down:{}", leader.name()), 1)?;
            other.ok("c service rm s_a")?;
            let sent = wait_for_messages(hook, "tasks_missing:s_a", 2)?;
            ensure!(
                sent.len() == 2 && sent[1].starts_with("resolved"),
                "{sent:?}"
            );
            Ok(())
        });
    }

    #[test]
    #[ignore = "long: make test-long"]
    fn one_survivor_reports_a_lost_quorum_and_its_end_while_pings_pause() {
        in_lab(4, 4, |lab, hook| {
            let one = Shell(lab.node(1));
            let url = hook.url("json");
            one.ok(&format!("c alert add --after 2s --severity fault {url}"))?;
            one.ok(&format!("c alert add --every 1s {}", hook.url("ping")))?;
            hook.request("ping", 1)?;
            Shell(lab.node(2)).prints_soon("c --stale alert ls", "ping")?;
            lab.node(3).kill()?;
            lab.node(4).kill()?;
            wait_for_messages(hook, "quorum:", 1)?;
            let pings = hook.requests("ping").len();
            // The one that has reported it remembers that, and the other one waits for it.
            let first = &hook.requests("json")[0];
            contains(&first.body, &["reaches 2 of 4 managers", "node3", "node4"])?;
            wait_until_remembered(lab)?;
            // The other one would take over if it outlived the reporter.
            let reporter_last = if has_reported(lab, 1) { [2, 1] } else { [1, 2] };
            for number in reporter_last {
                lab.node(number).kill()?;
            }
            for number in [1, 2] {
                lab.node(number).start()?;
            }
            assert_eq!(hook.requests("ping").len(), pings);
            lab.node(3).start()?;
            hook.request("ping", pings + 1)?;
            let sent = wait_for_messages(hook, "quorum:", 2)?;
            assert_eq!(sent, ["firing quorum:", "resolved quorum:"]);

            // The end is also reported if the cluster continues with one manager, and the events stay.
            lab.node(2).kill()?;
            lab.node(3).kill()?;
            wait_for_messages(hook, "quorum:", 3)?;
            wait_until_remembered(lab)?;
            one.ok("c init --force-new-cluster")?;
            assert_eq!(wait_for_messages(hook, "quorum:", 4)?[2..], sent);
            one.prints("c events", "alert created ping by root")
        });
    }
}
