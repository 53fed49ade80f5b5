//! Text that names the user behind a change in the cluster's events. Pure.

use api::model::LEVEL_0_2;
use api::state::{Op, State};
use planner::lookup;
use rpc::auth::{Principal, User, Via};

/// Longest name of a user or a node in the text, characters.
const NAME_MAX: usize = 80;

/// Returns the operation that names a user. Returns `None` for the cluster's own work, and while a manager couldn't read it.
pub fn op(state: &State, principal: &Principal) -> Option<Op> {
    let is_readable = state.level() >= LEVEL_0_2;
    is_readable.then(|| text(state, principal))?.map(Op::Actor)
}

/// Returns the text that names a user, or `None` for the cluster's own work.
pub fn text(state: &State, principal: &Principal) -> Option<String> {
    let printable = |name: &str| api::text::printable_within(name, NAME_MAX);
    let user = match (&principal.user, &principal.login) {
        (User::Node | User::Anonymous, _) => return None,
        (User::Account(name), _) if principal.via == Via::Token => {
            return Some(format!("{} (token)", printable(name)));
        }
        (User::Account(name), _) => return Some(format!("{} (dashboard user)", printable(name))),
        (User::Uid(_), Some(name)) | (User::Certificate(name), _) => printable(name),
        (User::Uid(uid), None) => format!("uid {uid}"),
    };
    let node = principal.node.and_then(|id| state.nodes().get(&id));
    let place = node.map(|node| format!(" on {}", printable(&lookup::name(node))));
    let via = match principal.via {
        Via::Socket => "clusterctl",
        Via::DockerApi => "Docker API",
        Via::Dashboard => "dashboard",
        Via::Token => "token",
    };
    Some(format!("{user}{} ({via})", place.unwrap_or_default()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{apply, node};
    use api::model::{AccountRole, NodeId};

    #[test]
    fn each_way_in_names_its_user_once_all_managers_can_read_that() {
        let mut state = State::new();
        let local = Principal {
            node: Some(NodeId(1)),
            ..Principal::of_uid(1234)
        };
        assert_eq!(op(&state, &local), None);
        let node = Op::CreateNode(Box::new(node(1, "node1")));
        apply(&mut state, vec![node, Op::RaiseLevel(LEVEL_0_2)]);
        let named = Principal {
            login: Some("ann".into()),
            ..local.clone()
        };
        let client = Principal {
            user: User::Certificate(format!("CN=\u{1b}{}", "é".repeat(5_000))),
            ..local.clone().through(Via::DockerApi)
        };
        let long = format!("CN= {} on node1 (Docker API)", "é".repeat(NAME_MAX - 4));
        let account = Principal::of_account("bob", AccountRole::Admin, &[]);
        for (principal, expected) in [
            (local, "uid 1234 on node1 (clusterctl)"),
            (named.through(Via::Dashboard), "ann on node1 (dashboard)"),
            (client, long.as_str()),
            (account, "bob (dashboard user)"),
        ] {
            assert_eq!(op(&state, &principal), Some(Op::Actor(expected.into())));
        }
        assert_eq!(op(&state, &Principal::of_node(Some(NodeId(1)))), None);
    }
}
