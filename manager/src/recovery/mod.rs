//! Recovery of a cluster with a single manager, after its majority is lost for good. The other managers are given up.
//!
//! Managers that are given up are fenced: their ids are never used again, and each manager of the continued cluster
//! refuses their calls, though their certificates are still valid. Tasks of exclusive services that they may still run
//! keep their slots until the leases are over, as on any node that is down. Then [`crate::garbage_collection`] removes
//! the nodes.

pub(crate) mod disaster;
mod rehearsal;
mod restore;

pub use rehearsal::LeftOut;
pub use restore::{Host, Restored};

use crate::backup;
use crate::ca::CaError;
use crate::fence::{self, Answer};
use api::message;
use api::model::{
    Availability, Former, Node, NodeId, NodeSpec, NodeState, NodeStatus, Role, Timestamp,
};
use api::state::{ApplyError, Op, State, Transaction};
use futures_util::future::{BoxFuture, join_all};
use raft_store::recover::{self, NewStore};
use raft_store::{DataKey, OpenError, Peer};
use rpc::certificate::GRACE_MS;
use rpc::dialer::{DialError, DialFault, Dialer, root_cause};
use rpc::identity::{Identity, Material};
use rpc::tls::{Tls, TlsError};
use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::time::timeout;

/// Timeout of the call to another manager.
const PROBE_BOUND: Duration = Duration::from_millis(1_500);
/// Number of attempts to reach a machine that doesn't answer.
const PROBES: usize = 2;

/// Reason that a cluster can't be recovered.
#[derive(Debug, thiserror::Error)]
pub enum RecoverError {
    /// This manager's store can't be read.
    #[error("this manager's state can't be read")]
    Store(#[source] OpenError),
    /// The new store can't be written.
    #[error("the new state can't be written")]
    Disk(#[from] io::Error),
    /// The backup file can't be opened.
    #[error(transparent)]
    File(#[from] backup::OpenError),
    /// The backup's content can't be used.
    #[error("its content can't be used: {0}")]
    Content(String),
    /// The state refuses the change.
    #[error("the state can't be restored: {0}")]
    Refused(#[from] ApplyError),
    /// The stacks can't return to the time that the user has named.
    #[error("{0}")]
    Time(String),
    /// The new certificate can't be issued.
    #[error(transparent)]
    Ca(#[from] CaError),
    /// The store contains no cluster.
    #[error(
        "this manager hasn't received the cluster's state yet, so it can't become the only manager"
    )]
    Empty,
}

/// Change that leaves a state with one manager.
pub struct Alone {
    /// Operations of the change.
    pub ops: Vec<Op>,
    /// Managers that are given up, as `name address`.
    pub dropped: Vec<String>,
    /// Remaining nodes, as `name address`.
    pub kept: Vec<String>,
}

/// Returns the change that gives up all managers but `own`: those in the state, and those in the consensus. `before`
/// are former nodes of this machine, which are given up, too. With `by_force`, the others are given up even if they
/// still work.
///
/// # Errors
/// If the state contains no cluster.
pub fn alone(
    state: &State,
    managers: &[Peer],
    own: NodeId,
    before: &[NodeId],
    at: Timestamp,
    by_force: bool,
) -> Result<Alone, RecoverError> {
    let cluster = state.cluster().ok_or(RecoverError::Empty)?;
    let by_role = state
        .nodes()
        .values()
        .filter(|node| node.spec.role == Role::Manager || before.contains(&node.id))
        .map(|node| (node.id, format!("{}:{}", node.addr, node.port)));
    let voting = managers
        .iter()
        .map(|peer| (peer.node_id, peer.addr.clone()));
    let gone: BTreeMap<NodeId, String> =
        by_role.chain(voting).filter(|(id, _)| *id != own).collect();
    let mut changed = (**cluster).clone();
    changed.recovery.fenced.extend(gone.keys());
    let until = at.plus_ms(cluster.spec.cert_expiry_ms).plus_ms(GRACE_MS);
    let former = gone.into_iter().map(|(id, addr)| {
        let restored_at = (!by_force).then_some(at);
        let former = Former {
            addr,
            until,
            restored_at,
        };
        (id, former)
    });
    changed.recovery.former.extend(former);
    // Includes managers that were given up earlier and may still hold leases.
    let gone = changed.recovery.fenced.clone();
    let mut alone = Alone {
        ops: vec![Op::UpdateCluster {
            at_revision: cluster.meta.revision,
            cluster: Box::new(changed),
        }],
        dropped: Vec::new(),
        kept: Vec::new(),
    };
    alone.ops.extend(scheduler::volumes::after_recovery(state));
    alone.ops.extend(logouts(state));
    for node in state.nodes().values().filter(|node| node.id != own) {
        let shown = format!("{} {}", node.description.hostname, node.addr);
        if gone.contains(&node.id) {
            alone.ops.extend(give_up(state, node, at));
            alone.dropped.push(shown);
        } else {
            alone.kept.push(shown);
        }
    }
    Ok(alone)
}

/// Returns the addresses, `host:port`, at which a manager of this cluster seems to answer, each with a remark if the
/// answer is unusual. A machine that accepts a connection without completing it may be a manager with another clock or
/// CA. Only if nothing accepts a connection is there surely none.
///
/// # Errors
/// If the certificates can't be used.
pub async fn who_answers(
    material: &Material,
    managers: &[String],
) -> Result<Vec<String>, TlsError> {
    let dialer = Dialer::new(Tls::new(material)?);
    let dialer = &dialer;
    let asked = managers.iter().map(|addr| async move {
        if !is_there(addr).await {
            return None;
        }
        match timeout(PROBE_BOUND, fence::answer(dialer.manager(addr))).await {
            Ok(Answer::Here | Answer::Refused(_)) => Some(addr.clone()),
            // The machine is a worker now, and has to join again.
            Ok(Answer::Silence(why)) if DialError::find(&why, DialFault::NoManager).is_some() => {
                None
            }
            Ok(Answer::Silence(why)) => Some(format!("{addr} ({})", root_cause(&why))),
            Err(_) => Some(format!("{addr} (it is slow)")),
        }
    });
    Ok(join_all(asked).await.into_iter().flatten().collect())
}

/// Returns whether a machine accepts connections there. Tried more than once, as a packet may be lost.
async fn is_there(addr: &str) -> bool {
    for _ in 0..PROBES {
        match timeout(PROBE_BOUND, TcpStream::connect(addr)).await {
            Ok(Ok(_)) => return true,
            Ok(Err(_)) => return false,
            Err(_) => {}
        }
    }
    false
}

/// Ends all sessions of the dashboard: the state may be from before a logout or the removal of a user.
fn logouts(state: &State) -> impl Iterator<Item = Op> {
    let accounts = state.records::<api::model::Account>();
    accounts
        .filter(|user| !user.content.logins.is_empty())
        .map(|user| {
            let mut account = user.content.clone();
            account.logins.clear();
            state.put_record(user.name, account)
        })
}

/// Returns the operations for a node that is given up: its removal, or, if it may run exclusive tasks, its state as
/// down.
fn give_up(state: &State, node: &Node, at: Timestamp) -> Vec<Op> {
    let tasks = state.tasks_of_node(node.id);
    let exclusive = tasks.filter_map(|task| Some((task.name(), state.exclusive_until_ms(task)?)));
    let (names, leases): (Vec<_>, Vec<_>) = exclusive.unzip();
    let Some(longest) = leases.into_iter().max() else {
        return vec![Op::RemoveNode(node.id)];
    };
    let end = match longest {
        // The task started before its service became exclusive.
        u64::MAX => {
            message!(
                "one of these tasks has no lease:";
                "make sure that the machine is off, then remove the node with {command}" => any_node_rm(true)
            )
        }
        _ => "it is removed when their lease is over".into(),
    };
    let spec = NodeSpec {
        role: Role::Worker,
        availability: Availability::Drain,
        ..node.spec.clone()
    };
    let update = (spec != node.spec).then_some(Op::UpdateNode {
        id: node.id,
        spec,
        at_revision: node.meta.revision,
    });
    let status = NodeStatus {
        state: NodeState::Down,
        message: format!(
            "the manager was given up and may still run {}, which must not run twice: {end}",
            names.join(", ")
        ),
        since: at,
        silent_ms: 0,
    };
    let set = Op::SetNodeStatus {
        id: node.id,
        status,
        description: None,
        addr: None,
    };
    update.into_iter().chain([set]).collect()
}

/// Writes a store in which this manager is the only one, beside the store of a manager that doesn't run.
/// [`raft_store::atomic_dir::finish`] puts it in place.
///
/// # Errors
/// See [`RecoverError`]. The old store is unchanged.
// Boxed, so that the store is compiled with this crate and not again with each program that awaits it.
pub fn force_new<'a>(
    dir: &'a Path,
    key: &'a DataKey,
    identity: Identity,
    addr: String,
    at: Timestamp,
) -> BoxFuture<'a, Result<Alone, RecoverError>> {
    Box::pin(write_alone(dir, key, identity, addr, at))
}

async fn write_alone(
    dir: &Path,
    key: &DataKey,
    identity: Identity,
    addr: String,
    at: Timestamp,
) -> Result<Alone, RecoverError> {
    let found = recover::read(dir, key).await.map_err(RecoverError::Store)?;
    let mut alone = alone(&found.state, &found.managers, identity.node, &[], at, true)?;
    let first = Transaction {
        at,
        ops: std::mem::take(&mut alone.ops),
    };
    let own = Peer {
        node_id: identity.node,
        addr,
    };
    let fresh = NewStore::new(
        found.state.tables(),
        found.index + 1,
        found.term + 1,
        own,
        first,
    )?;
    fresh.write(dir, key).await?;
    // The revisions continue, so these files stay valid. The recovery doesn't depend on them.
    for name in [crate::events::FILE, crate::alerts::QUORUM_FILE] {
        if let Err(error) = raft_store::atomic_dir::carry_over(dir, name) {
            tracing::warn!(%error, "the new state starts without the file {name}");
        }
    }
    Ok(alone)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bootstrap::Founding;
    use crate::testing::{self, apply, cluster_state, node, running};
    use api::model::{Disconnect, ServiceId};
    use planner::garbage_collection;
    use std::collections::BTreeSet;
    use tokio::net::TcpListener;

    const AT: Timestamp = Timestamp(5_000);

    fn manager(id: u128, hostname: &str) -> Op {
        let mut node: Node = node(id, hostname);
        node.spec.role = Role::Manager;
        Op::CreateNode(Box::new(node))
    }

    #[test]
    fn a_recovery_ends_all_sessions() {
        let mut state = testing::cluster_state();
        let mut account = api::model::Account::default();
        account.logins.push(api::model::AccountLogin {
            digest: "digest".into(),
            expires_at: Timestamp(9),
        });
        let put = state.put_record("ann", account);
        apply(&mut state, vec![put]);
        let ops = alone(&state, &[], NodeId(1), &[], Timestamp(1), false)
            .unwrap()
            .ops;
        apply(&mut state, ops);
        let ann = state.record::<api::model::Account>("ann").unwrap();
        assert!(ann.content.logins.is_empty());
    }

    #[test]
    fn all_other_managers_are_given_up_and_fenced_and_workers_stay() {
        let mut state = cluster_state();
        let worker = Op::CreateNode(Box::new(node(4, "worker")));
        apply(
            &mut state,
            vec![manager(1, "one"), manager(2, "two"), worker],
        );
        // Node 9 is in the consensus, but was removed from the state.
        let peers = [1, 2, 9].map(|id| Peer {
            node_id: NodeId(id),
            addr: format!("192.0.2.{id}:7"),
        });
        let made = alone(&state, &peers, NodeId(1), &[], AT, true).unwrap();
        assert_eq!(made.dropped, ["two 192.0.2.2"]);
        assert_eq!(made.kept, ["worker 192.0.2.4"]);
        apply(&mut state, made.ops);
        let left: Vec<_> = state.nodes().keys().copied().collect();
        assert_eq!(left, [NodeId(1), NodeId(4)]);
        let fenced = &state.cluster().unwrap().recovery.fenced;
        assert_eq!(*fenced, BTreeSet::from([NodeId(2), NodeId(9)]));
        // Addresses come from the consensus where they differ from the nodes'.
        let former = &state.cluster().unwrap().recovery.former;
        let addrs: Vec<_> = former.iter().map(|(id, f)| (id.0, &*f.addr)).collect();
        assert_eq!(addrs, [(2, "192.0.2.2:7"), (9, "192.0.2.9:7")]);
        // A second recovery keeps the fenced nodes.
        apply(&mut state, vec![manager(3, "three")]);
        let made = alone(&state, &[], NodeId(3), &[], AT, true).unwrap();
        apply(&mut state, made.ops);
        let fenced = &state.cluster().unwrap().recovery.fenced;
        assert_eq!(*fenced, BTreeSet::from([NodeId(1), NodeId(2), NodeId(9)]));
    }

    #[test]
    fn a_given_up_node_with_exclusive_tasks_is_removed_after_their_leases() {
        let mut service = testing::service(1, "db");
        service.spec.template.disconnect = Disconnect {
            stop_after_ms: Some(5_000),
            exclusive: true,
        };
        let mut state = cluster_state();
        let create = Op::CreateService(Box::new(service));
        let nodes = vec![manager(1, "one"), manager(2, "two"), manager(3, "three")];
        apply(&mut state, nodes);
        apply(
            &mut state,
            vec![
                create,
                Op::CreateService(Box::new(testing::service(2, "web"))),
            ],
        );
        running(&mut state, 1, 1, 1, 2);
        running(&mut state, 2, 2, 1, 3);
        let made = alone(&state, &[], NodeId(1), &[], AT, true).unwrap();
        assert_eq!(made.dropped, ["two 192.0.2.2", "three 192.0.2.3"]);
        apply(&mut state, made.ops);
        let left: Vec<_> = state.nodes().keys().copied().collect();
        assert_eq!(left, [NodeId(1), NodeId(2)]);
        let two = &state.nodes()[&NodeId(2)];
        assert_eq!(two.spec.role, Role::Worker);
        assert!(two.status.message.contains("db.1"), "{:?}", two.status);
        let task = state.tasks_of_node(NodeId(2)).next().unwrap().clone();
        assert!(state.may_still_run(&task));
        assert_eq!(garbage_collection::given_up(&state), []);
        // Without its service there is no lease to wait for.
        let mut without = state.clone();
        apply(&mut without, vec![Op::RemoveService(ServiceId(1))]);
        assert_eq!(
            garbage_collection::given_up(&without),
            [Op::RemoveNode(NodeId(2))]
        );
        // A second recovery within the lease restarts the wait.
        let again = alone(&state, &[], NodeId(1), &[], AT, true).unwrap();
        assert_eq!((again.dropped.len(), again.kept.len()), (1, 0));
        // The leader writes this for any node that is down.
        let mut status = two.status.clone();
        status.silent_ms = state.exclusive_until_ms(&task).unwrap();
        let over = Op::SetNodeStatus {
            id: NodeId(2),
            status,
            description: None,
            addr: None,
        };
        apply(&mut state, vec![over]);
        assert_eq!(
            garbage_collection::given_up(&state),
            [Op::RemoveNode(NodeId(2))]
        );
    }

    #[test]
    fn recovery_without_a_state_is_refused() {
        assert!(matches!(
            alone(&State::new(), &[], NodeId(1), &[], AT, true),
            Err(RecoverError::Empty)
        ));
    }

    #[tokio::test]
    async fn any_accepted_connection_counts_as_a_living_manager() {
        let here = std::net::Ipv4Addr::LOCALHOST;
        let founding = Founding::new(
            Default::default(),
            None,
            Default::default(),
            Default::default(),
            here,
            2377,
            rpc::now(),
        );
        // Behaves like a manager with another clock or CA.
        let odd = TcpListener::bind((here, 0)).await.unwrap();
        let gone = TcpListener::bind((here, 0)).await.unwrap();
        let places = [&odd, &gone].map(|at| at.local_addr().unwrap().to_string());
        drop(gone);
        let hang_up = async {
            while let Ok((connection, _)) = odd.accept().await {
                drop(connection);
            }
        };
        let material = founding.unwrap().material;
        let there = tokio::select! {
            there = who_answers(&material, &places) => there.unwrap(),
            () = hang_up => unreachable!(),
        };
        assert!(
            matches!(&there[..], [one] if one.starts_with(&format!("{} (", places[0]))),
            "{there:?}"
        );
    }
}
