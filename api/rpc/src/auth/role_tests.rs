//! Every RPC with every role, against a list that is independent of the tables.

use super::tests::{MANAGER, all_methods, peer};
use super::*;
use api::model::AccountRole;

const OF_OWN_STACKS: &str = "Events GetHistory GetRouteStats GetStatus ListFindings ListNetworks ListNodes ListReleases ListRoutes \
    ListServices ListSources ListStacks ListTasks ListVolumes Logs";
const OF_THE_CLUSTER: &str = "GetCa GetMove GetRestore InspectCluster ListBackups ListBlobs \
    ListRepositories ListSnapshots MeasureDisks RouteLogs";
const OF_OPERATORS: &str =
    "RestartService RollbackService RollbackStack ScaleService StartServices StopServices";
const OF_DEPLOYERS: &str = "ReadSourceOutput RollbackStack RunCommand UploadSource";

#[test]
fn every_role_may_call_exactly_its_list() {
    let shop = ["shop".to_owned()];
    let roles: [(AccountRole, &[String], &[&str]); 7] = [
        (AccountRole::Deployer, &shop, &[OF_OWN_STACKS, OF_DEPLOYERS]),
        (AccountRole::Deployer, &[], &[]),
        (AccountRole::Viewer, &shop, &[OF_OWN_STACKS]),
        (AccountRole::Viewer, &[], &[OF_OWN_STACKS, OF_THE_CLUSTER]),
        (AccountRole::Operator, &shop, &[OF_OWN_STACKS, OF_OPERATORS]),
        (
            AccountRole::Operator,
            &[],
            &[OF_OWN_STACKS, OF_THE_CLUSTER, OF_OPERATORS],
        ),
        (AccountRole::Admin, &[], &[]),
    ];
    for (role, stacks, lists) in roles {
        let principal = Principal::of_account("ann", role, stacks);
        let claim = principal.to_header();
        let listed: Vec<_> = lists.iter().flat_map(|list| list.split(' ')).collect();
        // A join token authorises the calls that anyone may make.
        for path in all_methods()
            .iter()
            .filter(|path| access(path) != Some(Access::Anyone))
        {
            let method = path.strip_prefix("/clusterd.v1.Control/");
            let expected =
                role == AccountRole::Admin || method.is_some_and(|method| listed.contains(&method));
            for caller in [Caller::Local, peer(Role::Manager)] {
                let found = identify(path, &caller, Some(0), Some(&claim), &MANAGER);
                assert_eq!(found.is_ok(), expected, "{path} {role:?} {stacks:?}");
            }
            if let Some(method) = method {
                assert_eq!(principal.may_call(method), expected, "{method} {role:?}");
            }
        }
        assert!(!principal.may_call("Destroy"));
    }
}

#[test]
fn a_worker_names_no_account() {
    let claim = Principal::of_account("ann", AccountRole::Admin, &[]).to_header();
    for path in all_methods() {
        let found = identify(&path, &peer(Role::Worker), None, Some(&claim), &MANAGER);
        assert!(matches!(found, Err(Denied::Worker(_))), "{path}");
    }
}

#[test]
fn a_limited_user_sees_only_objects_of_its_stacks() {
    let seen = |stacks: &[String]| {
        let principal = Principal::of_account("ann", AccountRole::Viewer, stacks);
        [Some("shop"), Some("shop2"), Some(""), None].map(|stack| principal.sees(stack))
    };
    assert_eq!(seen(&["shop".to_owned()]), [true, false, false, false]);
    assert_eq!(seen(&[]), [true; 4]);
}

#[test]
fn a_change_carries_the_name_of_its_local_user() {
    let login = |method: &str| {
        let path = format!("/clusterd.v1.Control/{method}");
        let principal = identify(&path, &Caller::Local, Some(0), None, &MANAGER);
        principal.unwrap().login
    };
    assert_eq!(login("ScaleService").as_deref(), Some("root"));
    assert_eq!(login("ListServices"), None);
}
