//! Reports of wrong clocks.

use super::Hub;
use api::message;
use api::model::{Message, NodeId};
use api::proto::ManagerMessage;
use api::proto::manager_message::Message as ToAgent;
use std::collections::BTreeMap;

impl Hub {
    /// Reports clocks that have become wrong or right, to the node's log, this manager's log and the control API. `now`
    /// has the wrong clocks with the milliseconds they are ahead.
    pub(super) fn look_at_clocks(&self, now: BTreeMap<NodeId, i64>) {
        let before = self.overview.clocks(now.clone());
        for (node, ahead) in now.iter().filter(|(node, _)| !before.contains_key(node)) {
            let seconds = ahead.unsigned_abs() / 1_000;
            let way = if *ahead < 0 { "behind" } else { "ahead of" };
            let hostname = self.hostname(*node);
            tracing::warn!(
                %node,
                %hostname,
                "the clock of a node is {seconds} s {way} this manager's; correct the wrong one"
            );
            self.notice(*node, message!(
                "this node's clock is {seconds} s {way} the leader's";
                "certificates may be rejected: correct the wrong clock ({command})" => set_clock()
            ));
        }
        // Without a session, it is unknown whether a clock is right again.
        let right = before.keys().filter(|node| !now.contains_key(node));
        for node in right.filter(|node| self.sessions.contains_key(node)) {
            let hostname = self.hostname(*node);
            tracing::info!(%node, %hostname, "the clock of a node agrees with this manager's again");
            self.notice(
                *node,
                "this node's clock agrees with the leader's again".into(),
            );
        }
    }

    fn hostname(&self, node: NodeId) -> String {
        let of = |state: &api::state::State| {
            let node = state.nodes().get(&node)?;
            Some(node.description.hostname.clone())
        };
        self.handle.read(of).unwrap_or_default()
    }

    /// Sends a message to the node's log. With a full queue, only the managers' log has it.
    fn notice(&self, node: NodeId, text: Message) {
        if let Some(session) = self.sessions.get(&node) {
            let message = Some(ToAgent::Notice(text.to_string()));
            let _ = session.out.try_send(Ok(ManagerMessage { message }));
        }
    }
}
