//! Makes an uploaded archive the head of its source. The next poll deploys it like a commit. Pure.

use super::{plan, results};
use crate::refusal::Refusal;
use api::message;
use api::model::{Account, Message, RunResult, SourceRun, SourceUpload, StackSource};
use api::proto::UploadSourceReply;
use api::state::{Op, State};

/// Returns the source of a stack.
///
/// # Errors
/// If it takes no uploads, or is paused.
pub fn open_source<'a>(state: &'a State, stack: &str) -> Result<&'a StackSource, Refusal> {
    let Some(stored) = state.record::<StackSource>(stack) else {
        return Err(Refusal::first(message!(
            "stack {stack} takes no uploads";
            "ask an administrator to run {command}" => stack_link_uploads(&stack)
        )));
    };
    if !stored.content.settings.uploads {
        return Err(Refusal::first(message!(
            "stack {stack} follows a Git repository, so a token can't change it";
            "push a commit instead"
        )));
    }
    if stored.content.is_paused {
        return Err(Refusal::first(message!(
            "stack {stack} is paused, so a token can't change it";
            "ask an administrator to run {command}" => stack_resume(&stack)
        )));
    }
    Ok(stored.content)
}

/// Gives an upload its number and makes it the head, unless it repeats a request.
pub fn accept(
    state: &State,
    stack: &str,
    source: &mut StackSource,
    mut upload: SourceUpload,
) -> UploadSourceReply {
    if let Some(number) = repeated(state, stack, source, &upload) {
        return UploadSourceReply {
            number,
            is_repeated: true,
        };
    }
    end_used_permissions(source, &upload.digest);
    source.requested += 1;
    source.is_forced = true;
    upload.number = source.requested;
    source.upload = Some(upload);
    UploadSourceReply {
        number: source.requested,
        is_repeated: false,
    }
}

/// Returns the number of an equal upload whose result is still to come, or still describes the stack.
fn repeated(
    state: &State,
    stack: &str,
    source: &StackSource,
    upload: &SourceUpload,
) -> Option<u64> {
    let head = source.upload.as_ref()?;
    let newest = source.runs.first().filter(|run| run.upload == head.number);
    let is_open = newest.is_none_or(|run| run.result == RunResult::Running);
    if head.digest == upload.digest && head.subject == upload.subject {
        let holds = is_open
            || newest
                .is_some_and(|run| !run.is_cancelled && results::is_last_change(state, stack, run));
        return holds.then_some(head.number);
    }
    if !is_open {
        return None;
    }
    // The retry of a replaced upload must not cancel its successor.
    let before = source.runs.iter().find(|run| run.upload != head.number)?;
    let was_unfinished = before.is_cancelled || before.result == RunResult::Running;
    (was_unfinished && has_files_of(before, upload)).then_some(before.upload)
}

fn has_files_of(run: &SourceRun, upload: &SourceUpload) -> bool {
    run.commit == upload.digest && run.subject == upload.subject
}

/// Ends `--allow commit:ID`, unless it is for these files and has led to no release yet. A token could send them again much later.
fn end_used_permissions(source: &mut StackSource, digest: &str) {
    let is_used = source
        .runs
        .iter()
        .any(|run| run.commit == digest && run.release > 0);
    source.settings.allowed.retain(|allowed| {
        let id = allowed.strip_prefix("commit:");
        id.is_none_or(|id| !is_used && digest.starts_with(id))
    });
}

/// Returns true if a rollback or a deploy by hand has come after the last upload. New settings must not bring that back.
#[must_use]
pub fn is_overtaken(state: &State, stack: &str, source: &StackSource) -> bool {
    !source.is_forced
        && source
            .runs
            .first()
            .is_some_and(|run| run.is_upload() && !results::is_last_change(state, stack, run))
}

/// Returns the changes that drop the upload of a revoked token, unless the stack runs it.
#[must_use]
pub fn withdraw(state: &State, user: &str) -> Vec<Op> {
    let mut ops = Vec::new();
    for stored in state.records::<StackSource>() {
        let mut source = stored.content.clone();
        let has_worked = source
            .runs
            .first()
            .is_some_and(|run| run.result == RunResult::Succeeded);
        if has_worked && !source.is_forced && !is_overtaken(state, stored.name, &source) {
            continue;
        }
        if source
            .upload
            .take_if(|upload| upload.user == user)
            .is_none()
        {
            continue;
        }
        if !plan::awaits_tasks(state, stored.name, &source) {
            plan::cancel(
                state,
                &mut source,
                &format!("the token of {user} was revoked"),
            );
        }
        source.is_forced = false;
        ops.push(state.put_record(stored.name, source));
    }
    ops
}

/// Returns a remark for each token that outlasts its stack's link.
#[must_use]
pub fn remaining_tokens(state: &State, stack: &str) -> Vec<Message> {
    let users = state
        .records::<Account>()
        .filter(|user| user.content.token.is_some() && user.content.stacks == [stack]);
    let remarks = users.map(|user| {
        message!(
            "The token of {} stays valid for a stack of this name.", user.name;
            "To revoke it: {command}" => user_rm(&user.name)
        )
    });
    remarks.collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::cluster_state;
    use api::model::Timestamp;

    /// Sends an archive, and lets the leader poll. Returns the number of the upload.
    fn send(source: &mut StackSource, digest: &str, subject: &str) -> u64 {
        let state = cluster_state();
        let upload = SourceUpload {
            digest: digest.into(),
            subject: subject.into(),
            ..SourceUpload::default()
        };
        let number = accept(&state, "shop", source, upload).number;
        let head = Ok(plan::Head::of_upload(source.upload.as_ref().unwrap()));
        plan::polled(
            &state,
            "shop",
            source,
            source.requested,
            &head,
            Timestamp(1),
        );
        number
    }

    #[test]
    fn a_retry_joins_its_run_and_cancels_no_later_one() {
        let source = &mut StackSource::default();
        assert_eq!(send(source, "a", ""), 1);
        assert_eq!(send(source, "a", ""), 1);
        assert_eq!(send(source, "b", ""), 2);
        assert_eq!(send(source, "a", ""), 1);
        assert_eq!(source.running().unwrap().commit, "b");

        source.runs[0].result = RunResult::Failed;
        assert_eq!(send(source, "b", ""), 2);
        assert_eq!(source.runs.len(), 2);
        assert_eq!(send(source, "b", "second attempt"), 3);
        assert_eq!(send(source, "a", ""), 4);
    }

    #[test]
    fn the_permission_for_an_upload_serves_one_release() {
        let source = &mut StackSource::default();
        source.settings.allowed = vec!["host:shop.test".into(), "commit:a".into()];
        send(source, "a", "");
        assert_eq!(source.settings.allowed.len(), 2);
        source.runs[0].release = 1;
        send(source, "a", "again");
        assert_eq!(source.settings.allowed, ["host:shop.test"]);
    }
}
