//! Restores a backup that an earlier version created.
//!
//! `tests/record-release` records a version: a lab of three nodes with two managers and a stack `shop`.

use api::model::{NodeDescription, NodeState, Role};
use manager::recovery::{Host, Restored};
use std::fs;
use std::path::Path;

/// Passphrase of the fixture: an invented cluster of three nodes and one stack.
const PASSPHRASE: &str = "fixture of a backup";

fn open(path: &Path, addr: [u8; 4], port: u16, hostname: &str) -> Restored {
    let host = Host {
        addr: addr.into(),
        port,
        description: NodeDescription {
            hostname: hostname.into(),
            ..NodeDescription::default()
        },
    };
    let file = fs::read(path).unwrap();
    let restored = Restored::open(&file, PASSPHRASE, host, rpc::now(), false);
    restored.unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

#[test]
fn a_backup_of_an_earlier_version_is_restored() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures");
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        let mut restored = open(&path, [192, 0, 2, 1], 2377, "new");
        assert_eq!(restored.identity.role, Role::Manager);
        restored.dropped.sort();
        let tables = &restored.fresh.tables;
        let worker = tables.nodes.iter().find(|node| node.addr.octets()[3] == 12);
        let worker = worker.expect("node3");
        // The lab of each recording had its own subnet.
        let (addr, port) = (worker.addr.octets(), worker.port);
        let named = |number: u8| format!("node{number} 192.168.{}.{}", addr[2], 9 + number);
        assert_eq!(restored.dropped, [named(1), named(2)]);
        assert_eq!(restored.kept, [named(3)]);
        let service = &tables.services[0];
        let (template, labels) = (&service.spec.template, &service.spec.labels);
        assert_eq!(
            (&*service.spec.name, &*labels["tier"]),
            ("shop_web", "front")
        );
        assert!(template.disconnect.exclusive && template.container.env == ["A=1"]);
        assert_eq!((tables.payloads.len(), tables.networks.len()), (2, 1));
        // The backup is restored on a former worker, whose old entry must not be waited for.
        let elsewhere = open(&path, addr, port, "new");
        assert_eq!(elsewhere.kept, [named(3)]);
        let on_worker = open(&path, addr, port, "node3");
        assert_eq!(on_worker.kept, [""; 0]);
        let own = on_worker.identity.node;
        let nodes = &on_worker.fresh.tables.nodes;
        let before = nodes.iter().find(|node| node.id != own);
        // The node had an exclusive task.
        assert_eq!(before.unwrap().status.state, NodeState::Down);
    }
}
