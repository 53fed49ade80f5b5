//! The members of a replicated program find each other, and are updated one at a time.

use anyhow::{Result, ensure};
use cluster_tests::shell::{Shell, contains, in_lab};

/// The replicas of `db` are healthy once they reach each other. `one` and `two` are members that are separate services.
const STACK: &str = r"
x-web: &web
  <<: *idle
  command: httpd -f -h /etc
  environment: {VERSION: '${VERSION:-1}'}
services:
  db:
    <<: *web
    hostname: 'db-{{.Task.Slot}}'
    healthcheck: {test: 'wget -qO- db-1/hostname && wget -qO- db-2/hostname', interval: 1s, retries: 90}
    volumes: ['data:/data']
    deploy: {replicas: 2, update_config: {monitor: 1s}}
  one:
    <<: *web
    healthcheck: {test: 'sleep 1', interval: 1s}
    networks: {default: {ipv4_address: 10.77.9.11}}
    deploy: {update_config: {monitor: 1s}}
  two:
    <<: *web
    depends_on: {one: {condition: service_healthy}}
    deploy: {update_config: {monitor: 1s}}
  many:
    <<: *idle
    networks: {default: {ipv4_address: 10.77.9.12}}
    deploy: {replicas: 2}
networks: {default: {ipam: {config: [{subnet: 10.77.9.0/24}]}}}
volumes: {data: {name: 'data{{.Task.Slot}}'}}";

fn scenario([manager, _]: [Shell<'_>; 2]) -> Result<()> {
    let said = manager.deploy(STACK)?;
    contains(
        &said,
        &["service s_many: ipv4_address 10.77.9.12 leads to its containers"],
    )?;
    ensure!(
        !said.contains("x-standby") && !said.contains("10.77.9.11"),
        "{said}"
    );
    manager.ok("id=$(c exec s_two hostname); test $(c exec s_one wget -qO- $id/hostname) = $id")?;
    manager.prints(
        "c exec s_one nslookup $(c exec s_db.2 hostname -i)",
        "name = db-2",
    )?;

    manager.ok("VERSION=2 c deploy s")?;
    manager.prints("c exec s_one ip address", "inet 10.77.9.11/")?;
    manager.prints("c exec s_two wget -qO- 10.77.9.11/hosts", "10.77.9.11")?;
    let ends = r#"c events --format json | jq -rs 'flatten | map(select(.type == "task" and (.name | test("s_one|s_two")) and (.event | test("^(running|shutdown)"))) | .name + " " + .event)[-4:] | join(", ")'"#;
    manager.prints(
        ends,
        "s_one.1 shutdown, s_one.1 running, s_two.1 shutdown, s_two.1 running",
    )?;

    manager.prints("c node drain node2", "is drained")?;
    manager.prints(
        "c node drain --plan node1",
        "stopping another one could cost the quorum",
    )?;
    manager.ok("VERSION=3 c deploy --detach s")?;
    manager.prints_soon(
        "c status",
        "the update of service s_db waits for other replicas",
    )?;
    manager
        .ok("c node update --availability active node2; VERSION=3 c deploy s")
        .map(drop)
}

#[test]
fn members_find_each_other_and_are_stopped_one_at_a_time() {
    in_lab(1, scenario);
}
