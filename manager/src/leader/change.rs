//! Reads and changes of the replicated state, on which all calls and jobs are built.

use super::{Leader, actor};
use crate::quorum::Quorum;
use crate::statuses::propose_status;
use api::model::{RecordContent, Timestamp};
use api::state::{ErrorKind, Op, State, Transaction};
use futures_util::FutureExt;
use planner::refusal::Refusal;
use raft_store::ProposeError;
use rpc::auth::Principal;
use rpc::{blocking, now};
use tonic::{Code, Status};

/// Maximum number of attempts while the state keeps changing.
const ATTEMPTS: usize = 16;

/// Proposal, and the answer to return after it is committed. An empty `ops` proposes nothing.
pub(crate) struct Change<T> {
    pub ops: Vec<Op>,
    pub answer: T,
}

impl Change<()> {
    pub fn of(ops: Vec<Op>) -> Self {
        Self { ops, answer: () }
    }
}

type Build<'a> = dyn FnMut(&State, Timestamp) -> Result<Vec<Op>, Refusal> + Send + 'a;

/// Number of tasks above which a read runs as blocking work.
const FEW: usize = 2_000;

impl Leader {
    /// Reads the state with all writes acknowledged so far.
    pub async fn read<T>(&self, look: impl FnOnce(&State) -> T) -> Result<T, Status> {
        self.ask().boxed().await?;
        Ok(self.read_own(look))
    }

    /// Reads this manager's own state, which may be stale.
    pub fn read_own<T>(&self, look: impl FnOnce(&State) -> T) -> T {
        // Reads a copy, so that a slow read blocks nothing.
        let state = self.local.handle.read(State::clone);
        match state.tasks().len() {
            ..=FEW => look(&state),
            _ => blocking(|| look(&state)),
        }
    }

    /// Makes a change that has no answer and can't be refused, as the cluster's own work.
    pub async fn commit(
        &self,
        ops: impl Fn(&State, Timestamp) -> Vec<Op> + Sync,
    ) -> Result<(), Status> {
        let build = |state: &State, now| Ok(Change::of(ops(state, now)));
        self.change_by(None, build).await
    }

    /// Edits a record, as the cluster's own work. Writes nothing if the record is gone or stays the same.
    pub async fn update_record<T: RecordContent + Clone + PartialEq>(
        &self,
        name: &str,
        edit: impl Fn(&State, &mut T, Timestamp) + Sync,
    ) -> Result<(), Status> {
        let op = |state: &State, now| {
            let old = state.record::<T>(name)?.content;
            let mut new = old.clone();
            edit(state, &mut new, now);
            (new != *old).then(|| state.put_record(name, new))
        };
        self.commit(|state, now| Vec::from_iter(op(state, now)))
            .await
    }

    /// Reads the state, computes a change and proposes it, and repeats this while the state keeps changing. Changes run
    /// concurrently, since most don't affect each other and each waits for disks and networks. Those that allocate
    /// addresses wait for each other. A user's transaction ends with the operation that names the user.
    ///
    /// A leader with a current state proposes without asking a quorum first: the write itself needs the quorum. Answers
    /// without a write (refusals, and requests that change nothing) are computed again after a quorum has answered.
    pub async fn change_by<T: Send>(
        &self,
        user: Option<&Principal>,
        mut build: impl FnMut(&State, Timestamp) -> Result<Change<T>, Refusal> + Send,
    ) -> Result<T, Status> {
        let mut answer = None;
        self.propose(user, &mut |state, now| {
            let change = build(state, now)?;
            answer = Some(change.answer);
            Ok(change.ops)
        })
        .boxed()
        .await?;
        Ok(answer.expect("the last attempt has built a change"))
    }

    /// Does the work of [`Self::change_by`]. It isn't generic, so it is compiled once.
    async fn propose(&self, user: Option<&Principal>, build: &mut Build<'_>) -> Result<(), Status> {
        self.within().await?;
        let mut term = self.local.handle.confirmed_leader_term();
        if term.is_none() {
            self.ask().await?;
        }
        let mut turn = None;
        let mut refusals = 0;
        loop {
            let at = now();
            // Works on a copy, so that entries can be applied meanwhile.
            let state = self.local.handle.read(State::clone);
            let built = build(&state, at);
            let actor = user.and_then(|user| actor::op(&state, user));
            drop(state);
            let mut ops = match built {
                Ok(ops) if !ops.is_empty() => ops,
                told if term.take().is_none() => return Ok(told.map(drop)?),
                _ => {
                    self.ask().await?;
                    continue;
                }
            };
            if turn.is_none() && (refusals > 0 || ops.iter().any(chooses)) {
                turn = Some(self.turn.lock().await);
                continue;
            }
            ops.extend(actor);
            let transaction = Transaction { at, ops };
            let written = match &term {
                Some(term) => self.local.handle.propose_in(term, &transaction).await,
                None => self.local.handle.propose(transaction).await,
            };
            match written {
                Ok(_) => return Ok(()),
                // The state changed between reading and writing. The next attempt decides whether the request is still
                // valid.
                Err(ProposeError::Refused(refused))
                    if refusals + 1 < ATTEMPTS && refused.kind != ErrorKind::Invalid =>
                {
                    refusals += 1;
                }
                // The term is over. Nothing was written in it.
                Err(ProposeError::NotLeader { .. }) if term.take().is_some() => self.ask().await?,
                Err(error) => return Err(self.unsure(error).await),
            }
        }
    }

    /// Returns the status for a write with an unknown result. Without a majority, it says what to do.
    async fn unsure(&self, error: ProposeError) -> Status {
        let status = propose_status(error, true);
        if status.code() != Code::Unavailable {
            return status;
        }
        let quorum = Quorum::of(&self.local).await;
        if !quorum.is_lost() {
            return status;
        }
        let way_out = quorum.explain(self.local.handle.read(State::revision), vec![]);
        rpc::messages::refusal(
            Code::Unavailable,
            way_out.after(format_args!("{}; ", status.message())),
        )
    }

    /// Refuses calls if this manager was removed. It may still lead by itself, and would wait for the others in vain.
    async fn within(&self) -> Result<(), Status> {
        if self.local.fence.outside().is_none() {
            return Ok(());
        }
        let quorum = Quorum::of(&self.local).await;
        let why = quorum.explain(self.local.handle.read(State::revision), vec![]);
        Err(rpc::messages::refusal(Code::Unavailable, why))
    }

    /// Asks a quorum whether this manager leads, and waits until its state is current.
    async fn ask(&self) -> Result<(), Status> {
        self.within().await?;
        let asked = self.local.handle.linearizable().await;
        asked.map(drop).map_err(|e| propose_status(e, false))
    }
}

/// Returns whether an operation contains allocated values that must be unique: subnet and VNI, virtual addresses,
/// or published ports.
fn chooses(op: &Op) -> bool {
    match op {
        Op::CreateNetwork(_) | Op::SetContainers { .. } => true,
        Op::CreateService(service) => {
            !service.vips.is_empty() || service.spec.published().next().is_some()
        }
        Op::UpdateService { spec, vips, .. } => {
            !vips.is_empty() || spec.published().next().is_some()
        }
        _ => false,
    }
}
