//! Routing of calls from the local socket.

use api::message;
use api::model::{Message, NodeId};
use arc_swap::ArcSwapOption;
use futures_util::future::BoxFuture;
use rpc::auth::{Calls, Policy, guard};
use rpc::messages::refusal;
use rpc::proxy::{Failure, Switch, Target, Upstream};
use std::sync::Arc;
use tonic::service::Routes;
use tonic::{Code, Status};

/// Refusal of each call to a locked manager, except `unlock`.
pub fn locked() -> Message {
    message!("this manager is locked:"; "run {command} on it" => unlock())
}

/// Connection of the local socket to the managers. It outlives each membership.
#[derive(Clone, Default)]
pub struct Control {
    upstream: Arc<Switch>,
    policy: Arc<LocalPolicy>,
}

impl Control {
    /// Returns the services of the socket: this node's own, and those of the cluster, which managers serve.
    pub fn routes(&self, own: Routes) -> Calls {
        guard(
            rpc::proxy::forward(own, self.upstream.clone()),
            self.policy.clone(),
        )
    }

    /// Sends calls to this upstream from now on. Without one they are refused.
    pub fn set(&self, member: Option<(Arc<dyn Upstream>, Arc<dyn Policy>)>) {
        let (upstream, policy) = member.unzip();
        self.policy.0.store(policy.map(Arc::new));
        self.upstream.set(upstream);
    }

    /// Returns the current destination of calls. It follows later changes.
    pub fn upstream(&self) -> Arc<dyn Upstream> {
        self.upstream.clone()
    }

    /// Refuses calls until the next [`Control::set`], because this manager is locked.
    pub fn lock(&self) {
        self.policy.0.store(None);
        let status = refusal(Code::FailedPrecondition, locked());
        self.upstream.set(Some(Arc::new(Refusing(status))));
    }

    /// Refuses calls with this reason until the next [`Control::set`].
    pub fn refuse(&self, why: &str) {
        self.policy.0.store(None);
        let status = Status::unavailable(why);
        self.upstream.set(Some(Arc::new(Refusing(status))));
    }

    /// Refuses all calls with this reason from now on.
    pub fn close(&self, why: &str) {
        self.upstream.close(why);
    }
}

/// Access rules of the local socket. They follow the membership, if there is one.
#[derive(Default)]
struct LocalPolicy(ArcSwapOption<Arc<dyn Policy>>);

impl Policy for LocalPolicy {
    fn me(&self) -> Option<rpc::identity::Identity> {
        self.0.load().as_ref().and_then(|policy| policy.me())
    }

    fn worker_exec(&self) -> bool {
        self.0
            .load()
            .as_ref()
            .is_none_or(|policy| policy.worker_exec())
    }

    fn strict_workers(&self) -> bool {
        self.0
            .load()
            .as_ref()
            .is_some_and(|policy| policy.strict_workers())
    }

    fn managers(&self) -> String {
        self.0
            .load()
            .as_ref()
            .map(|policy| policy.managers())
            .unwrap_or_default()
    }

    fn is_gone(&self, _: NodeId) -> bool {
        false
    }
}

/// Upstream that refuses each call.
struct Refusing(Status);

impl Upstream for Refusing {
    fn pick(&self, _: &[Failure]) -> Target {
        Target::Refuse(self.0.clone())
    }

    fn changed(&self) -> BoxFuture<'static, ()> {
        Box::pin(std::future::pending())
    }

    fn explain(&self, _: Vec<Failure>) -> BoxFuture<'static, Message> {
        Box::pin(std::future::ready(rpc::messages::of_status(&self.0)))
    }
}
