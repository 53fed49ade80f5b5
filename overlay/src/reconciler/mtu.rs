//! Follows the MTU of this node's link, and the smallest one of the cluster.

use super::{context::Context, problems::Topic, state::State};
use crate::{Result, linux::uplink_mtu, plan::NodeParams};
use std::sync::Arc;

impl State {
    /// Takes the view's MTU and encryption over. The next reconciliation changes the links.
    pub async fn follow_data_path(&mut self) -> Result<()> {
        let old = self.context.params;
        let smallest = self.view.data_path.mtu.unwrap_or(old.uplink_mtu);
        let new = NodeParams {
            underlay_mtu: smallest.min(old.uplink_mtu),
            encrypts_all: self.view.data_path.encrypted,
            ..old
        };
        if new != old {
            self.set_params(new);
            self.encryption.set_mtu(new.tunnel_mtu()).await?;
        }
        let networks = self.view.networks.values();
        let warnings = networks.filter_map(|network| new.fragments_warning(network));
        self.problems.set(Topic::Fragments, warnings);
        Ok(())
    }

    /// Reads the MTU of this node's link again, and reports a change.
    pub async fn read_uplink(&mut self) -> Result<()> {
        let params = self.context.params;
        let read = self
            .context
            .thread
            .run(move || uplink_mtu(params.local_addr));
        if let Some(uplink_mtu) = read.await?.filter(|mtu| *mtu != params.uplink_mtu) {
            self.set_params(NodeParams {
                uplink_mtu,
                ..params
            });
            self.report
                .send_modify(|report| report.uplink_mtu = uplink_mtu);
        }
        Ok(())
    }

    fn set_params(&mut self, params: NodeParams) {
        self.context = Arc::new(Context {
            params,
            ..Context::clone(&self.context)
        });
        self.ingress.check_link();
    }
}
