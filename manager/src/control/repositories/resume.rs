//! Starts the restores of the data that a cluster lacks after its own restore from a repository.

use super::snapshots;
use crate::control::{Change, Control};
use api::proto::{RemainingRestores, ResumeRestoreRequest};
use api::state::State;
use planner::restore::notes;
use planner::restore::resume::{Listings, plan};
use tonic::Status;

pub async fn resume(
    control: &Control,
    request: ResumeRestoreRequest,
) -> Result<RemainingRestores, Status> {
    let needed = |state: &State| {
        let mut awaited = state.volumes().values().flat_map(|it| it.awaited_copies());
        let is_needed = awaited.next().is_some();
        Vec::from_iter(state.repositories().values().filter(|_| is_needed).cloned())
    };
    let mut listings = Listings::new();
    for repository in control.read(needed).await? {
        let listed = snapshots::read(control, &repository, "").await;
        let listed = listed.map_err(|status| status.message().to_owned());
        listings.insert(repository.name.clone(), listed);
    }
    let change = |state: &State, _| {
        let (ops, answer) = plan(state, &request, &listings, &mut rand::random)?;
        control.remarks().extend(notes::of_resume(state, &ops));
        Ok(Change { ops, answer })
    };
    control.change(change).await
}
