//! Endpoints of the section `image`.

mod archives;
mod config_file;
mod inspect;
mod list;
mod names;
mod platform;
mod registry;
mod remove;
mod store;
mod transfer;

use crate::Api;
use crate::protocol::{Request, Response, Result};
use docker_types::ImageOp;
use std::sync::Arc;

pub(crate) use config_file::{ConfigFile, HistoryEntry};
pub(crate) use list::disk_usage;
pub(crate) use names::requested as requested_name;
pub(crate) use transfer::message as progress_message;

pub(crate) async fn route(
    api: &Arc<Api>,
    operation: ImageOp,
    name: &str,
    request: Request,
) -> Result<Response> {
    let name = name.to_owned();
    platform::check(api, operation, &name, &request).await?;
    match operation {
        ImageOp::List => list::list(api, request).await,
        ImageOp::SaveAll => {
            let names = request.params("names").into_iter().map(str::to_owned);
            archives::save(api, names.collect()).await
        }
        ImageOp::Load => archives::load(api, request).await,
        ImageOp::Create if request.param("fromSrc").is_some() => {
            archives::import(api, request).await
        }
        ImageOp::Create => registry::pull(api, request).await,
        ImageOp::Prune => remove::prune(api, request).await,
        ImageOp::Inspect => inspect::inspect(api, name).await,
        ImageOp::History => inspect::history(api, name).await,
        ImageOp::Save => archives::save(api, vec![name]).await,
        ImageOp::Tag => names::tag(api, name, request).await,
        ImageOp::Remove => remove::remove(api, name, request).await,
        ImageOp::Push => registry::push(api, name, request).await,
        ImageOp::Search => registry::search(api, request).await,
        ImageOp::InspectInRegistry => registry::inspect(api, name, request).await,
        ImageOp::Login => registry::login(api, request).await,
    }
}
