//! Asks a route's checker about a request.

use crate::{
    active::ActiveRoute,
    backend::{Link, Need},
    shared::Shared,
    upload::Attempt,
};
use http::{Request, Response};
use hyper::body::Incoming;
use tokio::time::timeout;

/// Checkers that one round tries. The same one may come again, because its idle connection may have ended.
const TRIES: usize = 3;

/// Returns the first answer of a checker, or the last reason for none.
pub(super) async fn ask(
    shared: &Shared,
    route: &ActiveRoute,
    question: Request<()>,
) -> Result<(Response<Incoming>, Link), String> {
    let mut pools = Vec::from_iter(&route.checkers);
    let start = rand::random_range(0..pools.len().max(1));
    pools.rotate_left(start);
    pools.sort_by_key(|pool| pool.is_suspect());
    let mut reason = "no checker is ready".to_owned();
    for (pool, number) in pools.into_iter().cycle().zip(0..TRIES) {
        let need = Need {
            is_http2: false,
            is_repeatable: true,
            is_stream: false,
            is_new: number > 0,
        };
        let cause = match pool
            .link(need, &*shared.connector, shared.limits.connect)
            .await
        {
            Ok(mut link) => {
                let sending = link.send(question.clone().map(|()| Attempt::empty()));
                match timeout(shared.limits.response / TRIES as u32, sending).await {
                    Ok(Ok(answer)) => return Ok((answer, link)),
                    _ => "no valid response".to_owned(),
                }
            }
            Err(error) => error.to_string(),
        };
        reason = format!(
            "checker {} at {}: {cause}",
            pool.backend.id, pool.backend.address
        );
    }
    Err(reason)
}
