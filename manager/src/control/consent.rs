//! Passes the changes of a request to [`admit`], with the consent of its caller.

use super::Control;
use api::model::{Command, Node, NodeState, ServiceSpec, Timestamp};
use api::proto::machine_client::MachineClient;
use api::proto::{ConsentQuestion, ContainerWriter, FindWritersRequest};
use api::state::{Op, State};
use futures_util::future::join_all;
use planner::admit::{Caller, admit, review};
use planner::consent::{Consent, Effect, Review, writers};
use planner::refusal::Refusal;
use rpc::auth::Via;
use std::time::Duration;
use tonic::Request;

/// Timeout of a node's list of the containers that write to some folders.
const ANSWER_BOUND: Duration = Duration::from_secs(5);

/// The facts of a request that decide on consent.
#[derive(Clone, Default)]
pub(super) struct Given {
    /// Ids of the effects that the request accepts. They only count for an administrator.
    accepted: Vec<String>,
    /// See [`Consent::Administrator`].
    pub names_each_setting: bool,
    /// Stack whose source deploys a commit with this request.
    pub commit_of: Option<String>,
    /// The command with which an administrator makes the same change.
    command: Option<Command>,
    /// See [`Caller::observed`].
    observed: Vec<Effect>,
}

impl Given {
    pub fn of<T>(request: &Request<T>) -> Self {
        Self {
            accepted: api::consent::accepted(request.metadata()),
            ..Self::default()
        }
    }
}

impl Control {
    fn caller(&self) -> Caller<'_> {
        let given = &self.consent;
        let consent = if let Some(stack) = &given.commit_of {
            Consent::Commit { stack }
        } else if !self.principal.may_call("DeployStack") {
            Consent::Withheld {
                command: given.command.as_ref(),
            }
        } else if self.principal.via == Via::DockerApi {
            Consent::Unasked
        } else {
            Consent::Administrator {
                accepted: &given.accepted,
                names_each_setting: given.names_each_setting,
            }
        };
        Caller {
            stacks: &self.principal.stacks,
            may_run_jobs: self.principal.may_call("RunJob"),
            consent,
            observed: &given.observed,
        }
    }

    /// Checks and completes a transaction with [`admit`], and keeps the remarks for the reply.
    pub(super) fn admit_change(
        &self,
        state: &State,
        ops: &mut Vec<Op>,
        now: Timestamp,
    ) -> Result<(), Refusal> {
        let remarks = admit(state, ops, self.caller(), now)?;
        self.remarks().extend(remarks);
        Ok(())
    }

    /// Checks a transaction that is not proposed.
    pub(super) fn review(&self, state: &State, mut ops: Vec<Op>) -> Result<Review, Refusal> {
        review(state, &mut ops, self.caller(), rpc::now())
    }

    /// Checks the transaction of a dry run, and keeps the remarks for the reply. Returns the effects that would need consent.
    pub(super) fn preview(
        &self,
        state: &State,
        ops: Vec<Op>,
    ) -> Result<Option<ConsentQuestion>, Refusal> {
        let review = self.review(state, ops)?;
        let question = review.question();
        self.remarks().extend(review.remarks);
        Ok(question)
    }

    /// Returns a copy whose refusals give an operator or a token this command for an administrator.
    pub(super) fn with_command(&self, command: Command) -> Self {
        let mut control = self.clone();
        control.consent.command = Some(command);
        control
    }

    /// Returns a copy that has asked the nodes for other containers that write to the data of these services.
    pub(super) async fn with_other_writers(&self, specs: &[&ServiceSpec]) -> Self {
        let mut control = self.clone();
        let state = self.local.handle.read(State::clone);
        let sources = writers::to_examine(&state, specs);
        if sources.is_empty() {
            return control;
        }
        let nodes: Vec<_> = state.nodes().values().collect();
        let calls = nodes.iter().map(|node| self.find_writers(node, &sources));
        for (node, found) in nodes.iter().zip(join_all(calls).await) {
            let effects = found
                .iter()
                .filter_map(|writer| writers::of_container(&state, specs, node, writer));
            control.consent.observed.extend(effects);
        }
        control
    }

    /// Returns nothing without an answer, so that one unreachable node stops no deploy to the others.
    async fn find_writers(&self, node: &Node, sources: &[String]) -> Vec<ContainerWriter> {
        if node.status.state != NodeState::Ready {
            return Vec::new();
        }
        let addr = format!("{}:{}", node.addr, node.port);
        let mut client = MachineClient::new(self.local.dialer.node(&addr, node.id));
        let request = FindWritersRequest {
            sources: sources.to_vec(),
        };
        match tokio::time::timeout(ANSWER_BOUND, client.find_writers(request)).await {
            Ok(Ok(reply)) => reply.into_inner().writers,
            _ => Vec::new(),
        }
    }
}
