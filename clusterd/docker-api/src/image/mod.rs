//! Endpoints of the section `image`.

mod archives;
mod inspect;
mod list;
mod names;
mod registry;
mod remove;
mod store;
mod transfer;

use crate::Api;
use crate::protocol::{ApiError, Request, Response, Result};
use std::sync::Arc;

pub(crate) use list::disk_usage;
pub(crate) use transfer::message as progress_message;

pub(crate) async fn route(
    api: &Arc<Api>,
    method: &str,
    path: &[&str],
    request: Request,
) -> Result<Response> {
    // A name spans several parts of the path.
    match (method, path) {
        ("GET", ["images", "json"]) => list::list(api, request).await,
        ("GET", ["images", "get"]) => {
            let names = request
                .params("names")
                .into_iter()
                .map(str::to_owned)
                .collect();
            archives::save(api, names).await
        }
        ("POST", ["images", "load"]) => archives::load(api, request).await,
        ("POST", ["images", "create"]) if request.param("fromSrc").is_some() => {
            archives::import(api, request).await
        }
        ("POST", ["images", "prune"]) => remove::prune(api, request).await,
        ("GET", ["images", name @ .., "json"]) => inspect::inspect(api, name.join("/")).await,
        ("GET", ["images", name @ .., "history"]) => inspect::history(api, name.join("/")).await,
        ("GET", ["images", name @ .., "get"]) => archives::save(api, vec![name.join("/")]).await,
        ("POST", ["images", name @ .., "tag"]) => names::tag(api, name.join("/"), request).await,
        ("DELETE", ["images", name @ ..]) => remove::remove(api, name.join("/"), request).await,
        ("POST", ["images", "create"]) => registry::pull(api, request).await,
        ("POST", ["images", name @ .., "push"]) => {
            registry::push(api, name.join("/"), request).await
        }
        ("GET", ["images", "search"]) => registry::search(api, request).await,
        ("GET", ["distribution", name @ .., "json"]) => {
            registry::inspect(api, name.join("/"), request).await
        }
        ("POST", ["auth"]) => registry::login(api, request).await,
        _ => Err(ApiError::no_route()),
    }
}
