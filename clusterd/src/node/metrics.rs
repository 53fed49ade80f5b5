//! The parts of this node that have metrics.

use super::Node;
use crate::metrics::Sources;
use futures_util::FutureExt;

impl Node {
    /// Returns the parts that run now. Waits for no lock: `init`, `join` and `leave` hold one for long.
    pub fn metric_sources(&self) -> Sources {
        let (member, waiting) = (self.member.try_read(), self.waiting.try_lock());
        let member = member.as_deref().ok().and_then(Option::as_ref);
        let waiting = waiting.as_deref().ok().and_then(Option::as_ref);
        let agent = member.map(|it| it.agent()).or(waiting.map(|it| it.agent()));
        Sources {
            info: self.info(),
            volumes: self.local.engine.volumes().clone(),
            tasks: agent.map(|agent| agent.task_meters()),
            proxy: agent.map(|agent| agent.proxy_metrics().boxed()),
            manager: member.and_then(|member| member.manager_metrics()),
        }
    }
}
