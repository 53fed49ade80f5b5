//! Calls to the nodes that work with repositories.
//!
//! Invariant: the secrets of a repository leave the managers only inside a call to the node that does the work.

use super::{Leader, address, failed_on};
use crate::lookup;
use crate::refusal::Refusal;
use api::convert::id_bytes;
use api::model::{CopyId, LEVEL_0_2, LEVEL_0_3, LEVEL_0_5, Node, NodeId, NodeState, Repository};
use api::proto::repositories_client::RepositoriesClient;
use api::proto::{Done, FolderLoan, RepositoryAccess, RepositoryReport, VolumeSnapshot};
use api::state::State;
use api::text::printable;
use api::{Streaming, message};
use std::sync::Arc;
use tonic::Status;
use tonic::transport::Channel;

/// Maximum size of a node's reply, bytes. It holds about 100,000 snapshots.
const REPLY_BYTES_MAX: usize = 32 << 20;

/// Finds a repository by its name.
pub(crate) fn find(state: &State, name: &str) -> Result<Arc<Repository>, Refusal> {
    let all = state.repositories();
    all.get(name).cloned().ok_or_else(|| {
        Refusal::not_found(match lookup::nearest(name, all.keys().map(|it| &**it)) {
            Some(similar) => message!("no repository {name:?}"; "did you mean {similar:?}?"),
            None => message!("no repository {name:?}"; "see {command}" => repository_ls()),
        })
    })
}

/// Returns the name of this cluster in snapshots.
pub fn cluster_of(state: &State) -> String {
    let id = state.cluster().map(|cluster| cluster.id.to_string());
    id.unwrap_or_default()
}

/// Returns the end of the names of this cluster's series.
pub fn series_suffix(state: &State) -> String {
    let cluster = state.cluster();
    cluster.map_or_else(String::new, |it| it.recovery.series_suffix())
}

/// Returns the number of restores before the cluster that has saved a snapshot, if that is this one or a predecessor.
pub fn generation(state: &State, snapshot: &VolumeSnapshot) -> Option<usize> {
    let cluster = state
        .cluster()
        .filter(|it| it.id.to_string() == snapshot.cluster)?;
    cluster.recovery.generation(snapshot.restored_at)
}

/// Returns a node that can work with repositories now.
pub fn able_node(state: &State, id: NodeId) -> Result<Arc<Node>, Refusal> {
    let node = state.nodes().get(&id);
    let node = node.ok_or_else(|| Refusal::first("the node was removed"))?;
    let problem = match node.status.state {
        NodeState::Down => "is down; start it first",
        _ if node.description.level < LEVEL_0_2 => {
            "runs an earlier version; upgrade clusterd there"
        }
        _ => return Ok(node.clone()),
    };
    let name = lookup::name(node);
    Err(Refusal::first(format!("node {name} {problem}")))
}

/// Refuses a call that needs this release on a node, and on all managers.
pub fn check_release(state: &State, node: NodeId) -> Result<(), Refusal> {
    let node = able_node(state, node)?;
    let old = match node.description.level < LEVEL_0_3 {
        true => format!("node {}", lookup::name(&node)),
        false if state.level() < LEVEL_0_3 => "a manager".into(),
        false => return Ok(()),
    };
    Err(Refusal::first(format!(
        "{old} runs an earlier version; upgrade clusterd there"
    )))
}

/// Refuses work with an archive that involves a node of an earlier release. That node would ignore the log.
pub fn check_archives(
    state: &State,
    nodes: impl IntoIterator<Item = NodeId>,
) -> Result<(), Refusal> {
    let mut nodes = nodes.into_iter().filter_map(|id| state.nodes().get(&id));
    nodes.find(|node| node.description.level < LEVEL_0_5).map_or(Ok(()), |node| {
        Err(Refusal::first(message!("node {} runs a version without point_in_time", lookup::name(node); "upgrade clusterd there")))
    })
}

/// Returns the node that has a repository's folder, or `None` if all nodes reach the location.
pub fn holder(state: &State, repository: &Repository) -> Result<Option<Arc<Node>>, Refusal> {
    let Some(id) = repository.node else {
        return Ok(None);
    };
    let Repository { name, hostname, .. } = repository;
    let found = able_node(state, id).map_err(|refusal| {
        Refusal::first(match state.nodes().contains_key(&id) {
            true => refusal.text.after(format_args!(
                "repository {name} is a folder of node {hostname}: "
            )),
            false => message!(
                "repository {name} is a folder of node {hostname}, which was removed";
                "name the node that has the folder now with {command}" => repository_move(&name)
            ),
        })
    });
    found.map(Some)
}

/// Connection to a node that works with a repository.
pub(crate) struct Session {
    pub node: Arc<Node>,
    pub client: RepositoriesClient,
    pub access: Option<RepositoryAccess>,
    /// Keeps the folder of another node open for this one.
    loan: Option<Streaming<Done>>,
}

impl Session {
    /// Connects to a node that reaches the repository by itself, for work without local files.
    pub async fn nearest(leader: &Leader, repository: &Repository) -> Result<Self, Status> {
        Self::on(
            leader,
            repository,
            repository.node.unwrap_or(leader.local.id),
        )
        .await
    }

    /// Connects to a node for work with its own files.
    pub fn without_repository(leader: &Leader, id: NodeId) -> Result<Self, Status> {
        let node = leader.local.handle.read(|state| able_node(state, id));
        let node = node.map_err(|refusal| Refusal::changed(refusal.text))?;
        Ok(Self {
            client: client(leader, &node),
            node,
            access: None,
            loan: None,
        })
    }

    /// Connects to a node, and lends it the repository's folder if another node has that.
    pub async fn on(leader: &Leader, repository: &Repository, id: NodeId) -> Result<Self, Status> {
        let nodes =
            |state: &State| Ok::<_, Refusal>((holder(state, repository)?, able_node(state, id)?));
        // Not `FailedPrecondition`, since the node may return.
        let nodes = leader.local.handle.read(nodes);
        let (holder, node) = nodes.map_err(|refusal| Refusal::changed(refusal.text))?;
        let mut sent = repository.clone();
        // The passphrase would open the backups of the cluster's state.
        if id != leader.local.id && !sent.secrets.key.is_empty() {
            sent.secrets.passphrase.clear();
        }
        let mut access = RepositoryAccess {
            repository: Some((&sent).into()),
            loan: None,
        };
        let mut open_loan = None;
        if let Some(lender) = holder.filter(|holder| holder.id != id) {
            let loan = FolderLoan {
                id: CopyId::random().to_string(),
                location: repository.location.clone(),
                lender: id_bytes(lender.id.0),
                addr: address(&lender),
                borrower: id_bytes(id.0),
            };
            let lent = client(leader, &lender).lend_folder(loan.clone()).await;
            let mut lent = lent.map_err(failed_on(&lender))?.into_inner();
            lent.message().await.map_err(failed_on(&lender))?;
            (access.loan, open_loan) = (Some(loan), Some(lent));
        }
        Ok(Self {
            client: client(leader, &node),
            node,
            access: Some(access),
            loan: open_loan,
        })
    }

    /// Returns when the node with the repository's folder has ended its loan.
    pub async fn loan_ended(&mut self) {
        match &mut self.loan {
            Some(loan) => drop(loan.message().await),
            None => std::future::pending().await,
        }
    }

    /// Passes the progress of a call to `show`, and returns its last report.
    pub async fn follow(
        &self,
        call: Result<tonic::Response<Streaming<RepositoryReport>>, Status>,
        mut show: impl FnMut(RepositoryReport),
    ) -> Result<RepositoryReport, Status> {
        let failed = failed_on(&self.node);
        let mut reports = call.map_err(&failed)?.into_inner();
        while let Some(mut report) = reports.message().await.map_err(&failed)? {
            report.activity = printable(&report.activity);
            match report.is_done {
                true => return Ok(report),
                false => show(report),
            }
        }
        Err(failed(Status::aborted("its work was interrupted")))
    }
}

pub fn client(leader: &Leader, node: &Node) -> RepositoriesClient {
    RepositoriesClient::new(leader.local.dialer.unshared(&address(node), node.id))
        .max_decoding_message_size(REPLY_BYTES_MAX)
}
