//! Diagnosis of this machine alone, for nodes that can't ask the others: workers, locked managers, and machines outside a
//! cluster.

use super::Node;
use crate::checks::{self, Ports};
use crate::identity::Who;
use anyhow::Result;
use api::advice;
use api::model::Severity::Fault;
use api::model::{Diagnosis, Finding, FindingKind as Kind, Subject};
use api::proto::control_client::ControlClient;
use api::proto::{ListNodesRequest, NodeRow, PortUse};
use planner::findings;
use rpc::auth::Origin;
use std::time::Duration;
use tokio::time::timeout;

/// Timeout of the call to the managers. It is above the time for which a call waits for a leader.
const ASK_BOUND: Duration = Duration::from_secs(20);
/// Time that a node gets for opening its session, once a leader has answered.
const SESSION_BOUND: Duration = Duration::from_secs(5);

impl Node {
    /// Checks this machine and its contact with the managers.
    ///
    /// # Errors
    /// If the machine's state can't be read.
    pub async fn diagnose(&self) -> Result<Diagnosis> {
        let who = self
            .shown
            .borrow()
            .as_ref()
            .map(|shown| shown.shared_identity.load().who.clone());
        let object = match &who {
            Some(who) => Subject::node(who.node, &self.local.hostname),
            None => Subject::machine(&self.local.hostname),
        };
        // The lock is taken while `init`, `join` or `leave` runs.
        let ports = match self.member.try_read().as_deref() {
            Ok(Some(member)) => Ports::Member(member.agent().path_tester()),
            Ok(None) if who.is_none() => Ports::Unused(self.cli.listen_addr.port()),
            _ => Ports::Unknown,
        };
        let is_changing = matches!(ports, Ports::Unknown);
        let mut facts = checks::facts(self.local.paths.state.clone(), ports).await?;
        if who.is_some() {
            // Only the managers have the networks, and with them the reason for WireGuard on that port.
            facts
                .used_ports
                .retain(|used| used.purpose() != PortUse::Encrypted);
        }
        let mut found = findings::of_machine(&object, &facts);
        let address_problem = self.address_problem.borrow().clone();
        if self.check_unlocked().is_err() {
            found.push(api::findings::cures::locked(&object));
        } else if let Some(why) = address_problem {
            found.push(api::findings::cures::no_address(&object, &why));
        } else if is_changing {
            found.push(object.not_checked(
                "its ports and its session were not checked, because it is starting, joining or leaving",
                advice!("repeat this command"; "if this persists, see {command}" => daemon_log()),
            ));
        } else if let Some(who) = &who {
            found.extend(self.contact(who, &object).await);
        }
        Ok(findings::diagnosis(vec![object.name], 0, found))
    }

    /// Returns the finding about this node's session, or about its clock as the leader measures it.
    async fn contact(&self, who: &Who, object: &Subject) -> Option<Finding> {
        let row = match self.own_row(who).await {
            Ok(row) => row,
            Err(why) => {
                // The rest is advice for a lost quorum, which a manager's diagnosis gives too.
                let why = why.lines().next().unwrap_or_default();
                let cure = advice!(
                    "check that this machine reaches the managers' control port, by default 2377/tcp, and run {command} on a \
                     manager" => doctor()
                );
                return Some(object.finding(Fault, Kind::NoSession, why, cure));
            }
        };
        let mut session = self.shown.borrow().as_ref()?.manager.clone();
        if timeout(SESSION_BOUND, session.wait_for(Option::is_some))
            .await
            .is_err()
        {
            return Some(object.finding(
                Fault,
                Kind::NoSession,
                "it reaches the leader, but has no session with it, so it receives no tasks",
                advice!("to see the reason, log in to it and run {command}" => daemon_log().sudo()),
            ));
        }
        findings::of_clock(object, row?.clock_ahead_ms, "the leader")
    }

    /// Asks the leader about this node, which strict workers may do too.
    async fn own_row(&self, who: &Who) -> Result<Option<NodeRow>, String> {
        let nodes = vec![who.node.to_string()];
        let mut call = tonic::Request::new(ListNodesRequest { nodes });
        call.extensions_mut().insert(Origin::worker(who.node));
        let mut client = ControlClient::new(rpc::proxy::control(self.local.control.upstream()));
        match timeout(ASK_BOUND, client.list_nodes(call)).await {
            Ok(Ok(reply)) => Ok(reply.into_inner().nodes.pop()),
            Ok(Err(status)) => Err(status.message().to_owned()),
            Err(_) => Err(format!(
                "no manager answers within {} s",
                ASK_BOUND.as_secs()
            )),
        }
    }
}
