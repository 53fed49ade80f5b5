//! Asks registries for the image that a tag means, for deploys, automatic updates and `image outdated`. Fetches no layer.

use super::survey;
use crate::local_node::LocalNode;
use api::message;
use api::model::{Message, PinnedImage};
use api::proto::ResolveImageRequest;
use futures_util::{StreamExt, stream};
use planner::updates::tags::{Answers, Question};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::timeout;

/// Maximum number of one caller's lookups at a time.
pub const LOOKUPS_MAX: usize = 16;
/// Time for a lookup for which no deploy waits, or without which a deploy fails.
pub const PATIENT_BOUND: Duration = Duration::from_secs(20);

/// Returns the answers to all questions.
pub async fn ask_all(local: &LocalNode, questions: BTreeSet<Question>) -> Answers {
    let lookups: Vec<_> = questions
        .into_iter()
        .map(|question| async move {
            let answer = ask(local, &question, PATIENT_BOUND).await;
            (
                question,
                answer.unwrap_or_else(|| Err("the leader can't ask it yet".into())),
            )
        })
        .collect();
    stream::iter(lookups)
        .buffer_unordered(LOOKUPS_MAX)
        .collect()
        .await
}

/// Asks through this node's own service, which has the settings for registries. Returns `None` until that service runs.
pub async fn ask(
    local: &LocalNode,
    (name, auth): &Question,
    bound: Duration,
) -> Option<Result<PinnedImage, Message>> {
    let me = local
        .handle
        .read(|state| state.nodes().get(&local.id).cloned());
    let me = me.filter(|me| me.description.shares_images)?;
    let request = ResolveImageRequest {
        name: name.clone(),
        auth: auth.as_ref().map(Into::into),
    };
    let reason = match timeout(bound, survey::client(local, &me).resolve(request)).await {
        Ok(Ok(image)) => return image.into_inner().try_into().ok().map(Ok),
        Ok(Err(status)) => rpc::messages::of_status(&status),
        Err(_) => message!("no answer within {:.0} s", bound.as_secs_f32()),
    };
    tracing::info!(
        image = name,
        reason = reason.as_str(),
        "a registry gives no image"
    );
    Some(Err(reason))
}
