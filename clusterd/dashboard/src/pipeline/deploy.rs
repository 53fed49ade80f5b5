//! `POST deploy`: passes an archive on to the leader, and waits for the result of its run.

use super::caller::Caller;
use crate::fields::Fields;
use crate::response::{self, Response};
use api::model::{Command, HIDDEN, RunResult, SourceRun, UPLOAD_BYTES_MAX};
use api::proto::{DataChunk, UploadSourceReply};
use api::text::bytes;
use futures_util::{StreamExt, stream};
use http::StatusCode;
use http_body_util::BodyExt;
use hyper::body::{Body, Incoming};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

/// Number of pieces of the body that wait for the leader.
const QUEUE_LEN: usize = 4;

pub(super) async fn answer(
    caller: &Caller,
    query: &Fields,
    body: &mut Incoming,
) -> Result<Response, Status> {
    let declared = body.size_hint().lower();
    if declared > UPLOAD_BYTES_MAX {
        return Err(Status::out_of_range(format!(
            "the archive is too large: it has {}, and the limit is {}",
            bytes(declared),
            bytes(UPLOAD_BYTES_MAX)
        )));
    }
    let upload = send(caller, query.get("message"), body).await?;
    let is_old_result = upload.is_repeated && ended_run(caller, upload.number).await?.is_some();
    let run = caller.wait_for(|| ended_run(caller, upload.number)).await?;
    if run.is_cancelled {
        return Err(Status::aborted(format!(
            "the deploy of this upload was cancelled: {}",
            run.reason
        )));
    }

    let stack = &caller.stack;
    let mut text = caller.output(run.number).await.unwrap_or_default();
    // The output ends with the reason, unless the release has failed later.
    let lacks_reason = text.is_empty() || is_old_result;
    if is_old_result {
        text += "An earlier request had the same files, and this is its result. To deploy them again, add a new ?message=TEXT to the URL.\n";
    }
    if run.result == RunResult::Succeeded {
        text += &format!(
            "Stack {stack} runs upload {} as release {}.",
            run.title(),
            run.release
        );
        return Ok(response::text(StatusCode::OK, &text));
    }
    if text.contains(HIDDEN) {
        text += &format!(
            "An administrator sees the hidden words with {}\n",
            Command::stack_output(stack, run.number)
        );
    }
    if run.release > 0 {
        text += &format!("A token reads the services' output at /stacks/{stack}/logs\n");
    }
    let end = if lacks_reason {
        format!(": {}", run.reason)
    } else {
        ".".to_owned()
    };
    text += &format!("Upload {} has failed{end}", run.title());
    Ok(response::text(StatusCode::UNPROCESSABLE_ENTITY, &text))
}

/// Streams the body to the leader, which may refuse it before its end.
async fn send(
    caller: &Caller,
    message: &str,
    body: &mut Incoming,
) -> Result<UploadSourceReply, Status> {
    let header = DataChunk {
        message: message.to_owned(),
        ..rpc::chunks::header(&caller.stack, "")
    };
    let (sender, pieces) = mpsc::channel(QUEUE_LEN);
    let mut client = caller.client();
    let call = client.upload_source(stream::iter([header]).chain(ReceiverStream::new(pieces)));
    tokio::select! {
        reply = call => Ok(reply?.into_inner()),
        Err(status) = forward(body, sender) => Err(status),
    }
}

async fn forward(body: &mut Incoming, sender: mpsc::Sender<DataChunk>) -> Result<(), Status> {
    // Sending fails once the call has ended, whose result has the reason.
    while let Some(frame) = body.frame().await {
        let frame =
            frame.map_err(|_| Status::invalid_argument("the archive did not arrive in full"))?;
        let piece = DataChunk {
            data: frame.into_data().unwrap_or_default(),
            ..DataChunk::default()
        };
        if sender.send(piece).await.is_err() {
            return Ok(());
        }
    }
    let _ = sender
        .send(DataChunk {
            end: true,
            ..DataChunk::default()
        })
        .await;
    Ok(())
}

/// Returns the run of an upload once it has ended.
async fn ended_run(caller: &Caller, upload: u64) -> Result<Option<SourceRun>, Status> {
    let source = caller.source().await?;
    let is_head = source
        .upload
        .as_ref()
        .is_some_and(|head| head.number == upload);
    // A further run is due, as after `stack sync`.
    if is_head && source.is_forced && !source.is_paused {
        return Ok(None);
    }
    let obstacle = match source.runs.into_iter().find(|run| run.upload == upload) {
        Some(run) if run.result == RunResult::Running => return Ok(None),
        Some(run) => return Ok(Some(run)),
        None if !source.settings.uploads => "the stack takes no more uploads",
        None if is_head => "the stack is paused",
        None => "a later upload has replaced it",
    };
    Err(Status::aborted(format!(
        "this upload was not deployed: {obstacle}"
    )))
}
