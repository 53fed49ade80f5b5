//! Receives the archive of a stack that takes uploads, and stores it as project files, where a new leader finds it too.

use super::caller::unless_revoked;
use super::{Change, Control, volumes};
use crate::sources::upload::{self, Archive};
use api::Streaming;
use api::model::SourceUpload;
use api::proto::{DataChunk, UploadSourceReply};
use api::text::printable_within;
use planner::sources::upload_rate::UploadRate;
use planner::sources::uploads::{accept, open_source};
use rpc::auth::User;
use rpc::{chunks, now};
use std::sync::{MutexGuard, PoisonError};
use tonic::Status;

const SUBJECT_CHARS_MAX: usize = 200;

pub async fn upload(
    control: &Control,
    input: Streaming<DataChunk>,
) -> Result<UploadSourceReply, Status> {
    unless_revoked(control, receive(control, input)).await
}

async fn receive(
    control: &Control,
    mut input: Streaming<DataChunk>,
) -> Result<UploadSourceReply, Status> {
    let User::Account(user) = &control.principal.user else {
        return Err(Status::permission_denied("an upload needs a deploy token"));
    };
    let header = input.message().await?.unwrap_or_default();
    let stack = &header.place.unwrap_or_default().name;
    control.require_stack(stack)?;
    control
        .read(|state| open_source(state, stack).map(drop))
        .await??;
    rate(control).begin(stack, now())?;

    let Archive {
        mut file,
        bytes,
        digest,
        git_commit,
    } = upload::receive(&control.sources, input).await?;
    rate(control).store(stack, &digest, bytes, now())?;
    let content = chunks::produce(move |output| {
        output.buffered(|output| std::io::copy(&mut file, output).map(drop))
    });
    volumes::files::store(control, &digest, content).await?;

    let upload = SourceUpload {
        number: 0,
        digest,
        user: user.clone(),
        subject: subject(git_commit, &header.message),
    };
    let change = control.change(|state, _| {
        let mut source = open_source(state, stack)?.clone();
        let answer = accept(state, stack, &mut source, upload.clone());
        let mut ops = Vec::new();
        if !answer.is_repeated {
            ops.push(state.put_record(stack, source));
        }
        Ok(Change { ops, answer })
    });
    change.await
}

fn subject(git_commit: Option<String>, message: &str) -> String {
    let message = printable_within(message.trim(), SUBJECT_CHARS_MAX);
    match git_commit {
        Some(id) if message.is_empty() => format!("commit {id:.8}"),
        Some(id) => format!("commit {id:.8}: {message}"),
        None => message,
    }
}

fn rate(control: &Control) -> MutexGuard<'_, UploadRate> {
    control
        .upload_rate
        .lock()
        .unwrap_or_else(PoisonError::into_inner)
}
