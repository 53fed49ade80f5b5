//! Calls to the nodes that work with repositories.
//!
//! Invariant: the secrets of a repository leave the managers only inside a call to the node that does the work.

use super::{Leader, address, failed_on};
use api::Streaming;
use api::convert::id_bytes;
use api::model::{CopyId, Node, NodeId, Repository};
use api::proto::repositories_client::RepositoriesClient;
use api::proto::{Done, FolderLoan, RepositoryAccess, RepositoryReport};
use api::state::State;
use api::text::printable;
use planner::refusal::Refusal;
use planner::repositories::{able_node, holder};
use std::sync::Arc;
use tonic::Status;

/// Maximum size of a node's reply, bytes. It holds about 100,000 snapshots.
const REPLY_BYTES_MAX: usize = 32 << 20;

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
