//! Parts of the node that the endpoints use.

use crate::protocol::credentials;
use api::proto::{control_client::ControlClient, daemon_client::DaemonClient};
use rpc::auth::{Principal, Via};
use std::ops::Deref;
use std::path::PathBuf;
use std::sync::Arc;
use tonic::Status;
use tonic::service::{Interceptor, interceptor::InterceptedService};
use tonic::transport::Channel;

/// Largest accepted reply of a manager, in bytes.
const MESSAGE_LIMIT: usize = 64 << 20;

/// Parts of the node that the endpoints use.
pub struct Parts {
    pub builder: builder::Builder,
    pub buildkit: crate::BuildKit,
    pub engine: engine::Engine,
    pub images: images::Store,
    pub fetcher: distribution::Fetcher,
    /// Channel to clusterd's own socket.
    pub daemon: Channel,
    pub hostname: String,
    pub state_dir: PathBuf,
}

/// The node as one principal uses it.
pub(crate) struct Api {
    pub parts: Arc<Parts>,
    pub principal: Principal,
}

impl Deref for Api {
    type Target = Parts;

    fn deref(&self) -> &Parts {
        &self.parts
    }
}

/// Names a principal in each call.
#[derive(Clone)]
pub(crate) struct OnBehalf(Principal);

impl Interceptor for OnBehalf {
    fn call(&mut self, call: tonic::Request<()>) -> Result<tonic::Request<()>, Status> {
        self.0.sign(call)
    }
}

/// Channel to clusterd's own socket for one principal.
pub(crate) type Signed = InterceptedService<Channel, OnBehalf>;

impl Api {
    /// Returns an image of this node, or else of another node or its registry. `renew` pulls it in any case.
    /// `registry_config` is the header `X-Registry-Config`, or empty.
    pub(crate) async fn image(
        &self,
        name: &str,
        registry_config: &str,
        renew: bool,
        progress: &images::ProgressFn,
    ) -> distribution::Result<images::Image> {
        let auth = credentials::for_image(registry_config, name)
            .map(distribution::auth_of)
            .unwrap_or_default();
        if renew {
            self.fetcher
                .pull(&name.parse()?, &auth, self.fetcher.options(), progress)
                .await?;
        }
        self.fetcher.get(name, &auth, progress).await
    }

    /// Returns a client for the cluster, with the rights that both this node and the principal have.
    pub(crate) fn control(&self) -> ControlClient {
        ControlClient::new(self.signed()).max_decoding_message_size(MESSAGE_LIMIT)
    }

    /// Returns a client for this node's membership.
    pub(crate) fn daemon(&self) -> DaemonClient {
        DaemonClient::new(self.signed())
    }

    fn signed(&self) -> Signed {
        let principal = self.principal.clone().through(Via::DockerApi);
        InterceptedService::new(self.parts.daemon.clone(), OnBehalf(principal))
    }
}
