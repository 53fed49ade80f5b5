//! Asks the user when the leader doubts that a command takes the right copy of a volume. Without a terminal, the command
//! fails with the leader's refusal, which has a command for each choice.

use crate::{consent, terminal};
use anyhow::{Context, Result, ensure};
use api::model::DataCopy;
use api::proto::RestoreVolumeRequest;
use api::warning;
use rpc::remarks::{InDoubt, candidates};
use std::io::{IsTerminal, stderr, stdin};
use tonic::{Request, Response, Status};

/// Prints the doubt of a refusal, and returns the copies. Fails with the refusal if it is no question, or nobody can answer.
fn explain(refusal: Status) -> Result<Vec<DataCopy>> {
    if !stdin().is_terminal() || !stderr().is_terminal() {
        return Err(refusal.into());
    }
    let candidates = candidates(&refusal).ok_or(refusal)?;
    eprintln!(
        "{}",
        warning!("{}.", api::text::printable(&candidates.doubt))
    );
    let copies = candidates.copies.into_iter().map(DataCopy::try_from);
    Ok(copies.collect::<Result<_, _>>()?)
}

/// Makes a call that reads a snapshot. In doubt, the user chooses that.
pub async fn choose<T>(
    mut request: RestoreVolumeRequest,
    call: impl AsyncFn(Request<RestoreVolumeRequest>) -> Result<Response<T>, Status>,
) -> Result<T> {
    let copies =
        match consent::ask(async || call(InDoubt::Ask.request(request.clone())).await).await {
            Ok(reply) => return Ok(reply.into_inner()),
            Err(status) => explain(status)?,
        };
    for (copy, number) in copies.iter().zip(1..) {
        eprintln!("  {number}  {}", copy.describe(rpc::now()));
    }
    eprint!("Enter the number of the copy to use, or nothing to cancel: ");
    let answer = support::task::spawn_blocking(terminal::read_answer).await??;
    let chosen = answer
        .parse()
        .ok()
        .and_then(|number: usize| copies.get(number.checked_sub(1)?));
    let chosen = chosen.context("no copy was chosen, and nothing was changed")?;
    request.snapshot.clone_from(&chosen.id);
    request.at = request.at.or(chosen.until.map(|until| until.0));
    let reply = consent::ask(async || call(Request::new(request.clone())).await).await?;
    Ok(reply.into_inner())
}

/// Makes a call that passes over copies of a volume. In doubt, the user answers `question` first, unless it `is_given`.
pub async fn confirm<R: Clone, T>(
    (name, request): (&str, R),
    (question, is_given): (&str, bool),
    call: impl AsyncFn(Request<R>) -> Result<Response<T>, Status>,
) -> Result<T> {
    let first = if is_given {
        InDoubt::Continue
    } else {
        InDoubt::Ask
    };
    let copies = match consent::ask(async || call(first.request(request.clone())).await).await {
        Ok(reply) => return Ok(reply.into_inner()),
        Err(status) => explain(status)?,
    };
    for copy in copies {
        eprintln!(
            "  {}: {}",
            copy.describe(rpc::now()),
            copy.command(name).line()
        );
    }
    eprint!("{question} [y/N] ");
    ensure!(
        support::task::spawn_blocking(terminal::read_yes).await??,
        "nothing was changed"
    );
    let reply =
        consent::ask(async || call(InDoubt::Continue.request(request.clone())).await).await?;
    Ok(reply.into_inner())
}
