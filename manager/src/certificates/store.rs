//! Access of a job to its records. A job belongs to one CA, and writes nothing after the settings name another.

use crate::leader::{Change, Leader};
use api::model::{Certificate, Issuer, RouteSettings, Timestamp};
use api::state::{Op, State};
use planner::certificates::backoff::Setback;
use planner::certificates::plan;
use planner::refusal::Refusal;
use tonic::Status;

/// Reason why a job ends early.
#[derive(Debug)]
pub(super) enum Stop {
    /// A failure to record.
    Failed(Setback),
    /// The state can't be read or written, or the job is out of date.
    Interrupted(Status),
}

impl From<Setback> for Stop {
    fn from(setback: Setback) -> Self {
        Self::Failed(setback)
    }
}

impl From<planner::certificates::Problem> for Stop {
    fn from(problem: planner::certificates::Problem) -> Self {
        Self::Failed(Setback::obstacle(problem))
    }
}

impl From<Status> for Stop {
    fn from(status: Status) -> Self {
        Self::Interrupted(status)
    }
}

pub(super) struct Store<'a> {
    pub leader: &'a Leader,
    pub settings: RouteSettings,
}

impl<'a> Store<'a> {
    pub fn of(leader: &'a Leader, state: &State) -> Self {
        let settings = state.route_settings().clone();
        Self { leader, settings }
    }

    pub fn read<T>(&self, look: impl FnOnce(&State) -> T) -> T {
        self.leader.local.handle.read(look)
    }

    pub fn account(&self) -> Issuer {
        let directory = self.settings.directory();
        let stored = self.read(|state| Some(state.record::<Issuer>(directory)?.content.clone()));
        stored.unwrap_or_default()
    }

    /// Changes the account's record.
    pub async fn update_account(
        &self,
        edit: impl Fn(&State, &mut Issuer, Timestamp) + Sync,
    ) -> Result<(), Status> {
        self.write(|state, now| {
            let mut account = plan::account(state).cloned().unwrap_or_default();
            edit(state, &mut account, now);
            state.put_record(self.settings.directory(), account)
        })
        .await
    }

    /// Changes a host's record.
    pub async fn update(
        &self,
        host: &str,
        edit: impl Fn(&State, &mut Certificate, Timestamp) + Sync,
    ) -> Result<(), Status> {
        self.write(|state, now| {
            let mut certificate = plan::certificate(state, host).clone();
            edit(state, &mut certificate, now);
            state.put_record(host, certificate)
        })
        .await
    }

    async fn write(&self, build: impl Fn(&State, Timestamp) -> Op + Sync) -> Result<(), Status> {
        let change = |state: &State, now| match state.route_settings().directory()
            == self.settings.directory()
        {
            true => Ok(Change::of(vec![build(state, now)])),
            false => Err(Refusal::changed("the CA has changed")),
        };
        self.leader.change_by(None, change).await
    }
}
