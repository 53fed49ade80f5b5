use super::table::{PACKAGE, TABLE};
use super::*;
use api::model::ClusterId;
use std::collections::BTreeSet;

const CLUSTER: ClusterId = ClusterId(1);

pub(super) struct Facts {
    role: Role,
    worker_exec: bool,
    strict_workers: bool,
    demoted: Option<NodeId>,
    gone: Option<NodeId>,
}

impl Policy for Facts {
    fn me(&self) -> Option<Identity> {
        Some(Identity {
            cluster: CLUSTER,
            node: NodeId(1),
            role: self.role,
        })
    }
    fn worker_exec(&self) -> bool {
        self.worker_exec
    }
    fn strict_workers(&self) -> bool {
        self.strict_workers
    }
    fn is_demoted(&self, node: NodeId) -> bool {
        self.demoted == Some(node)
    }
    fn managers(&self) -> String {
        "node1 192.0.2.1".into()
    }
    fn is_gone(&self, node: NodeId) -> bool {
        self.gone == Some(node)
    }
}

pub(super) const MANAGER: Facts = Facts {
    role: Role::Manager,
    worker_exec: true,
    strict_workers: false,
    demoted: None,
    gone: None,
};

pub(super) fn peer(role: Role) -> Caller {
    Caller::Peer(
        Identity {
            cluster: CLUSTER,
            node: NodeId(2),
            role,
        },
        None,
    )
}

/// Returns each `rpc` of each service in the protobuf files.
pub(super) fn all_methods() -> BTreeSet<String> {
    let dir = concat!(env!("CARGO_MANIFEST_DIR"), "/../proto/clusterd/v1");
    let mut methods = BTreeSet::new();
    for entry in std::fs::read_dir(dir).unwrap() {
        let text = std::fs::read_to_string(entry.unwrap().path()).unwrap();
        let mut service = String::new();
        for line in text.lines().map(str::trim) {
            if let Some(rest) = line.strip_prefix("service ") {
                service = rest.split_whitespace().next().unwrap().to_owned();
            } else if let Some(rest) = line.strip_prefix("rpc ") {
                let method = rest.split('(').next().unwrap();
                methods.insert(format!("/clusterd.v1.{service}/{method}"));
            }
        }
    }
    methods
}

#[test]
fn the_table_holds_every_method_and_no_other() {
    let known: BTreeSet<_> = TABLE
        .iter()
        .map(|row| format!("{PACKAGE}{}", row.0))
        .collect();
    assert_eq!(known, all_methods());
    assert_eq!(known.len(), TABLE.len(), "a path stands twice");
}

/// Returns whether a call is allowed for: outside client, worker, manager, a worker's socket, a manager's socket.
fn expected(path: &str) -> [bool; 5] {
    let (service, method) = path
        .trim_start_matches("/clusterd.v1.")
        .split_once('/')
        .unwrap();
    match (service, method) {
        ("Images", "Find" | "Resolve") => [false, false, true, false, false],
        ("Images", _) | ("Control", "LocateImage") => [false, true, true, false, false],
        ("Data", "SendVolume" | "SendStandby")
        | ("Control", "ReadFiles" | "ListNeeded" | "AnnounceStop") => {
            [false, true, true, false, false]
        }
        ("Repositories", "UseFolder") => [false, true, true, false, false],
        ("Repositories", _) => [false, false, true, false, false],
        ("Control", "GetRestore" | "CompareReleases") => [false, true, true, true, true],
        (
            "Control",
            "ListSnapshots" | "ListOutdatedImages" | "ListUsers" | "ListAlerts" | "ListDnsZones"
            | "ListSources",
        ) => [false, false, true, true, true],
        ("Ca", "Renew") => [false, true, true, false, false],
        ("Ca", _) => [true, true, true, false, false],
        ("Dispatch", _) => [false, true, true, false, false],
        ("Agent" | "Machine" | "Data" | "Raft", _) => [false, false, true, false, false],
        ("Daemon", _) => [false, false, false, true, true],
        ("Control", "GetStatus" | "InspectCluster" | "GetCa" | "Events" | "Logs" | "Exec") => {
            [false, true, true, true, true]
        }
        (
            "Control",
            "ClaimAddresses" | "PlanDrain" | "GetMove" | "GetHistory" | "GetRouteStats"
            | "MeasureDisks",
        ) => [false, true, true, true, true],
        ("Control", method) if method.starts_with("List") => [false, true, true, true, true],
        ("Control", _) => [false, false, true, true, true],
        _ => panic!("{path} has no rule"),
    }
}

#[test]
fn every_caller_may_what_its_rule_says() {
    let worker = Facts {
        role: Role::Worker,
        ..MANAGER
    };
    for path in all_methods() {
        let may = |caller: &Caller, facts: &Facts| decide(&path, caller, None, facts).is_ok();
        let found = [
            may(&Caller::Unknown(None), &MANAGER),
            may(&peer(Role::Worker), &MANAGER),
            may(&peer(Role::Manager), &MANAGER),
            may(&Caller::Local, &worker),
            may(&Caller::Local, &MANAGER),
        ];
        assert_eq!(found, expected(&path), "{path}");
    }
}

#[test]
fn a_strict_worker_keeps_only_the_calls_that_concern_itself() {
    let strict = Facts {
        strict_workers: true,
        ..MANAGER
    };
    let kept = [
        "Ca/GetRoot",
        "Ca/CheckJoin",
        "Ca/ProbeJoin",
        "Ca/Issue",
        "Ca/Renew",
        "Control/AnnounceStop",
        "Control/ClaimAddresses",
        "Control/Exec",
        "Control/ListNeeded",
        "Control/ListNetworks",
        "Control/ListNodes",
        "Control/ListTasks",
        "Control/ListVolumes",
        "Control/LocateImage",
        "Control/Logs",
        "Control/PlanDrain",
        "Control/ReadFiles",
        "Data/SendStandby",
        "Data/SendVolume",
        "Dispatch/Session",
        "Images/Describe",
        "Images/ReadLayer",
        "Repositories/UseFolder",
    ];
    let forwarded = Origin::worker(NodeId(9)).to_string();
    for path in all_methods() {
        let may = |role, claim, facts: &Facts| decide(&path, &peer(role), claim, facts).is_ok();
        let is_kept = kept.contains(&path.trim_start_matches("/clusterd.v1."));
        assert_eq!(may(Role::Worker, None, &strict), is_kept, "{path}");
        if crate::proxy::is_leaders(&path) && !path.contains(".Raft/") {
            let passed_on = may(Role::Manager, Some(forwarded.as_str()), &strict);
            assert_eq!(passed_on, is_kept, "{path} through a follower");
        }
        assert_eq!(
            may(Role::Manager, None, &strict),
            may(Role::Manager, None, &MANAGER),
            "{path} by a manager"
        );
    }
}

#[test]
fn a_demoted_manager_is_a_worker_also_through_a_follower() {
    let facts = Facts {
        demoted: Some(NodeId(8)),
        ..MANAGER
    };
    let claim = Origin::operator(Some(NodeId(8))).to_string();
    let exec = "/clusterd.v1.Control/Exec";
    let origin = decide(exec, &peer(Role::Manager), Some(&claim), &facts);
    assert_eq!(origin, Ok(Origin::worker(NodeId(8))));
}

#[test]
fn unknown_methods_are_denied_to_everybody() {
    for path in [
        "/clusterd.v1.Control/Destroy",
        "/",
        "",
        "/clusterd.v1.Control/GetStatus/",
        "/grpc.health",
    ] {
        for caller in [Caller::Local, peer(Role::Manager), Caller::Unknown(None)] {
            let denied = decide(path, &caller, None, &MANAGER);
            assert!(
                matches!(denied, Err(Denied::NoSuchCall(_))),
                "{path} {caller:?}"
            );
        }
    }
}

#[test]
fn a_claim_is_believed_from_a_manager_only() {
    let deploy = "/clusterd.v1.Control/DeployStack";
    let by_worker = Origin::worker(NodeId(9)).to_string();
    let by_operator = Origin::operator(Some(NodeId(8))).to_string();

    let passed_on = decide(deploy, &peer(Role::Manager), Some(&by_worker), &MANAGER);
    assert_eq!(passed_on, Err(Denied::Worker("node1 192.0.2.1".into())));
    assert_eq!(
        passed_on.unwrap_err().to_string(),
        "this node is a worker: run it on a manager (node1 192.0.2.1)"
    );
    let passed_on = decide(deploy, &peer(Role::Manager), Some(&by_operator), &MANAGER);
    assert_eq!(passed_on, Ok(Origin::operator(Some(NodeId(8)))));
    let forged = decide(deploy, &peer(Role::Worker), Some(&by_operator), &MANAGER);
    assert!(matches!(forged, Err(Denied::Worker(_))));
    let forged = decide(
        "/clusterd.v1.Raft/Vote",
        &peer(Role::Worker),
        Some(&by_operator),
        &MANAGER,
    );
    assert!(matches!(forged, Err(Denied::ManagersOnly(_))));
}

#[test]
fn exec_from_a_worker_is_the_clusters_choice() {
    let exec = "/clusterd.v1.Control/Exec";
    let closed = Facts {
        worker_exec: false,
        ..MANAGER
    };
    assert!(decide(exec, &peer(Role::Worker), None, &MANAGER).is_ok());
    assert!(matches!(
        decide(exec, &peer(Role::Worker), None, &closed),
        Err(Denied::WorkerExec(_))
    ));
    assert!(decide(exec, &peer(Role::Manager), None, &closed).is_ok());
}

#[test]
fn strangers_and_removed_nodes_are_denied() {
    let status = "/clusterd.v1.Control/GetStatus";
    let other = Caller::Peer(
        Identity {
            cluster: ClusterId(7),
            node: NodeId(2),
            role: Role::Manager,
        },
        None,
    );
    assert!(matches!(
        decide(status, &other, None, &MANAGER),
        Err(Denied::OtherCluster { .. })
    ));
    let gone = Facts {
        gone: Some(NodeId(2)),
        ..MANAGER
    };
    assert_eq!(
        decide(status, &peer(Role::Manager), None, &gone),
        Err(Denied::Gone {
            node: NodeId(2),
            for_good: false
        })
    );
    let strange = Caller::Strange("odd".into());
    assert!(decide("/clusterd.v1.Ca/GetRoot", &strange, None, &MANAGER).is_err());
}

fn reader() -> Principal {
    Principal {
        node: Some(NodeId(7)),
        rights: Rights::ReadOnly,
        ..Principal::of_uid(1000)
    }
}

#[test]
fn a_read_only_principal_only_reads_by_any_way_in() {
    let claim = reader().to_header();
    for caller in [Caller::Local, peer(Role::Manager), peer(Role::Worker)] {
        let is_allowed = |name: &&str| {
            identify(
                &format!("{PACKAGE}{name}"),
                &caller,
                Some(0),
                Some(&claim),
                &MANAGER,
            )
            .is_ok()
        };
        let paths = TABLE.iter().map(|row| row.0).filter(is_allowed);
        let verbs = [
            "Get",
            "List",
            "Inspect",
            "Compare",
            "Events",
            "Logs",
            "RouteLogs",
            "Diagnose",
            "MeasureDisks",
            "Issue",
            "CheckJoin",
            "ProbeJoin",
        ];
        let allowed: Vec<_> = paths.filter_map(|path| path.rsplit('/').next()).collect();
        for name in &allowed {
            assert!(verbs.iter().any(|verb| name.starts_with(verb)), "{name}");
        }
        assert!(allowed.contains(&"ListServices"));
        assert!(!allowed.contains(&"GetJoinTokens") && !allowed.contains(&"GetUnlockKey"));
    }
}

#[test]
fn only_root_and_managers_name_a_user_of_another_node() {
    let (path, claim) = ("/clusterd.v1.Control/ListNodes", reader().to_header());
    let found = |caller, uid| identify(path, &caller, uid, Some(&claim), &MANAGER).unwrap();
    assert_eq!(found(Caller::Local, Some(0)), reader());
    assert_eq!(found(peer(Role::Manager), None), reader());
    assert_eq!(found(peer(Role::Worker), None).node, Some(NodeId(2)));
    let member = found(Caller::Local, Some(1001));
    assert_eq!(
        (member.user, member.node),
        (User::Uid(1001), Some(NodeId(1)))
    );
    assert_eq!(found(Caller::Unknown(None), None), Principal::anonymous());
}

#[test]
fn an_older_node_keeps_its_rights_and_unknown_rights_are_refused() {
    let (path, caller) = ("/clusterd.v1.Control/Tunnel", peer(Role::Manager));
    let older = identify(path, &caller, None, None, &MANAGER);
    assert_eq!(older, Ok(Principal::of_node(Some(NodeId(2)))));
    let later = HeaderValue::from_static("auditor;;uid=0");
    let refused = identify(path, &caller, None, Some(&later), &MANAGER);
    assert_eq!(refused, Err(Denied::UnknownPrincipal));
}

#[test]
fn a_removed_node_learns_of_its_removal_however_old_its_certificate_is() {
    let der = crate::testing::certificate(NodeId(2), 2020);
    let old = crate::certificate::Certificate::from_der(&der).unwrap();
    let gone = Facts {
        gone: Some(NodeId(2)),
        ..MANAGER
    };
    assert!(layer::has_standing(&old, &gone) && !layer::has_standing(&old, &MANAGER));
    let caller = Caller::Ended(old.identity, None);
    let decision = decide("/clusterd.v1.Raft/Health", &caller, None, &gone);
    assert!(matches!(decision, Err(Denied::Gone { .. })), "{decision:?}");
}
