//! Routes while volumes move and nodes come and go.

use super::{
    SHOP, clients, deploy, each_post_arrived_once, next_proxy, no_proxy, without_a_failure,
};
use anyhow::{Result, ensure};
use cluster_tests::shell::{LIMIT, Shell, in_lab};
use cluster_tests::{Lab, lab::Programs, machines::files, paths, sockets::open_on, wait_for};
use nix::sys::socket::{self, AddressFamily, SockFlag, SockProtocol, SockType};
use std::os::fd::AsRawFd;

const WITH_VOLUME: &str = "
services:
  web:
    <<: *server
    environment: {NAME: web}
    volumes: ['/usr:/usr:ro', 'data:/data']
    x-routes: ['https://shop.test -> 8000']
volumes: {data: {}}";
const GLOBAL: &str = "
services:
  web:
    <<: *server
    environment: {NAME: web}
    deploy: {mode: global}
    x-routes: ['https://shop.test -> 8000']";
const TWO_NETWORKS: &str = "
services:
  web:
    <<: *server
    environment: {NAME: web}
    networks: [open, private]
    deploy: &on_node2 {placement: {constraints: [node.hostname==node2]}}
    x-routes: ['https://shop.test -> 8000']
  plain:
    <<: *server
    environment: {NAME: plain}
    networks: [open]
    deploy: *on_node2
    x-routes: ['https://shop.test/plain -> 8000']
networks: {open: {}, private: {driver_opts: {encrypted: ''}}}";

#[test]
#[ignore = "long: make test-long"]
fn a_single_replica_moves_with_its_volume_without_a_failed_request() {
    in_lab(1, |nodes @ [manager, _, _]| {
        manager.ok("c volume create --node node2 s_data")?;
        deploy(manager, WITH_VOLUME)?;
        let sent = without_a_failure(&clients(manager, nodes)?, |load| {
            manager.ok("c volume move s_data node3")?;
            manager.runs_on("s_web", "node3")?;
            load.advance(25)?;
            manager.ok("c node drain node3 --move-volumes --to node1")?;
            manager.runs_on("s_web", "node1")
        })?;
        each_post_arrived_once(manager, sent)
    });
}

#[test]
#[ignore = "long: make test-long"]
fn requests_to_a_service_on_an_encrypted_network_are_encrypted_between_nodes() {
    in_lab(1, |[manager, worker]| {
        deploy(manager, TWO_NETWORKS)?;
        let [client] = clients(manager, [manager])?;
        client.wait_for("https://shop.test/plain", 200)?;
        // Receives the packets of all links of the node. Only those of eth0 count.
        let capture = open_on(worker.0, || {
            let (flags, all) = (SockFlag::SOCK_NONBLOCK, SockProtocol::EthAll);
            let made = socket::socket(AddressFamily::Packet, SockType::Raw, flags, all);
            Ok(made?)
        })?;
        let eth0: i32 = worker
            .ok("ip -j link show eth0 | jq '.[0].ifindex'")?
            .parse()?;
        client.get("https://shop.test/marker-1")?.with_status(200)?;
        client.get("https://shop.test/plain/marker-2")?;

        let (mut seen, mut buffer) = (String::new(), vec![0; 1 << 16]);
        wait_for("the request on the open network is seen", LIMIT, || {
            let fd = capture.as_raw_fd();
            while let Ok((length, from)) = socket::recvfrom::<socket::LinkAddr>(fd, &mut buffer) {
                if from.is_some_and(|link| i32::try_from(link.ifindex()) == Ok(eth0)) {
                    seen += &String::from_utf8_lossy(&buffer[..length]);
                }
            }
            Ok(seen.contains("marker-2"))
        })?;
        ensure!(!seen.contains("marker-1"), "a request was not encrypted");
        Ok(())
    });
}

#[test]
#[ignore = "long: make test-long"]
fn nodes_join_reboot_drain_and_leave() {
    in_lab(1, |nodes @ [manager, second, late]| {
        late.ok("c leave")?;
        deploy(manager, GLOBAL)?;
        let [first, _] = clients(manager, [manager, second])?;
        no_proxy(late)?;
        let token = manager.ok("c join-token -q worker")?;
        let join = format!("c join --token {token} {}", manager.0.address());
        late.ok(&join)?;
        let all = clients(manager, nodes)?;

        let certificate = first.get(SHOP)?.certificate;
        for (node, client) in [(second, &all[1]), (manager, &first)] {
            node.0.reboot()?;
            ensure!(client.wait_for(SHOP, 200)?.certificate == certificate);
            next_proxy(node, None)?;
        }
        all_tasks_answer(manager, nodes)?;

        // A drained node keeps serving, because names in the DNS still lead to it.
        without_a_failure(&all, |_| manager.ok("c node drain node3").map(drop))?;
        without_a_failure(&all[..2], |_| {
            late.ok("c leave")?;
            no_proxy(late)
        })?;
        late.ok(&join)?;
        all_tasks_answer(manager, nodes)
    });
}

/// Waits until each node's proxy has reached the task of each node.
fn all_tasks_answer<const N: usize>(manager: Shell<'_>, nodes: [Shell<'_>; N]) -> Result<()> {
    let ready = "c route ls --format json | jq '.[0].ready_tasks'";
    manager.prints_soon(ready, &N.to_string())?;
    for client in clients(manager, nodes)? {
        let mut tasks = std::collections::BTreeSet::new();
        wait_for("all tasks have answered", LIMIT, || {
            let page = client.get(SHOP)?.with_status(200)?;
            tasks.extend(page.body.lines().nth(1).map(str::to_owned));
            Ok(tasks.len() >= N)
        })?;
    }
    Ok(())
}

#[test]
#[ignore = "long: make test-long"]
fn no_idempotent_request_fails_when_the_leader_and_its_task_are_lost() {
    in_lab(3, |nodes @ [leader, second, _]| {
        deploy(leader, GLOBAL)?;
        all_tasks_answer(leader, nodes)?;
        let [_, others @ ..] = clients(leader, nodes)?;
        let load = cluster_tests::web::Load::start(others, "GET", SHOP, super::PAUSE);
        load.advance(25)?;
        leader.0.power_off()?;
        second.prints_soon("c route ls --format json | jq '.[0].ready_tasks'", "2")?;
        load.advance(25)?;
        leader.0.reboot()?;
        all_tasks_answer(second, nodes)?;
        load.stop().check()
    });
}

#[test]
#[ignore = "long: make test-long"]
fn a_worker_of_8d19223_runs_routed_tasks_and_serves_after_its_upgrade() -> Result<()> {
    let programs = Programs::of(&files::release("8d19223")?)?;
    let lab = Lab::builder().bin_dir(programs.dir().to_owned()).up()?;
    let nodes @ [manager, old] = [1, 2].map(|number| Shell(lab.node(number)));
    let scenario = || {
        let image = paths::image("busybox")?;
        manager.ok(&format!("c image load -i '{}'", image.display()))?;
        programs.upgrade()?;
        manager.0.stop()?;
        manager.0.start()?;
        let on_old = "{placement: {constraints: [node.hostname==node2]}}";
        let stack = GLOBAL.replace("{mode: global}", on_old);
        wait_for("the leader accepts routes", LIMIT, || {
            deploy(manager, &stack).map(|_| true)
        })?;
        let first = clients(manager, [manager])?;
        no_proxy(old)?;
        let serving = "c route ls --format json | jq -c '.[0].nodes'";
        manager.prints(serving, r#"["node1"]"#)?;
        manager.prints("c route logs", "shop.test")?;

        without_a_failure(&first, |_| {
            manager.ok("c service update --env-add NAME=next s_web")?;
            old.0.stop()?;
            old.0.start()?;
            clients(manager, nodes).map(drop)
        })
        .map(drop)
    };
    lab.passes(scenario());
    Ok(())
}
