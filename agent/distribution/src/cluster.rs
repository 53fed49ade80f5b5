//! Asks the leader where an image is.

use crate::peer::Peer;
use crate::wire::received_auth;
use api::Streaming;
use api::model::PinnedImage;
use api::proto::{ImageLocation, LocateImageRequest, control_client::ControlClient};
use images::Auth;
use rpc::dialer::Dialer;
use rpc::proxy::Upstream;
use std::sync::Arc;
use std::time::Duration;
use tonic::Status;

/// Time after which a node continues without a leader.
const LEADER_BOUND: Duration = Duration::from_secs(5);

/// Connections of a member to its cluster.
pub struct Cluster {
    /// Destination of calls to the leader.
    pub upstream: Arc<dyn Upstream>,
    /// Opens connections to other nodes.
    pub dialer: Dialer,
}

/// Answer of the leader. The default stands for no answer.
#[derive(Default)]
pub(crate) struct Location {
    pub image: Option<PinnedImage>,
    pub peers: Vec<Peer>,
    pub auth: Auth,
    /// A node that has not answered in time, or the leader, may know more.
    pub is_partial: bool,
    /// Keeps other nodes from pulling the image while this one does.
    _turn: Option<std::sync::Mutex<Streaming<ImageLocation>>>,
}

impl Location {
    pub fn unknown() -> Self {
        Self {
            is_partial: true,
            ..Self::default()
        }
    }
}

impl Cluster {
    pub(crate) async fn locate(&self, request: LocateImageRequest) -> Result<Location, Status> {
        let mut leader = ControlClient::new(rpc::proxy::control(self.upstream.clone()));
        let accepted = tokio::time::timeout(LEADER_BOUND, leader.locate_image(request)).await;
        let mut stream = accepted
            .map_err(|_| Status::unavailable("no leader answers"))??
            .into_inner();
        let found = stream.message().await?.unwrap_or_default();
        Ok(Location {
            image: found.image.and_then(|image| image.try_into().ok()),
            peers: found
                .holders
                .into_iter()
                .filter_map(|holder| Peer::new(&self.dialer, holder))
                .collect(),
            auth: received_auth(found.auth),
            is_partial: found.is_partial,
            _turn: Some(stream.into()),
        })
    }
}
