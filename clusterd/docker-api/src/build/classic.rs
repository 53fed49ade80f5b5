//! `POST /build`. With `version=2`, it may have a session, from which Docker 20.10's client serves its files.

use super::display::Display;
use super::file_sync::Blocking;
use super::host::NodeHost;
use super::query;
use super::text::{self, Aux, Text};
use super::vertexes::Vertexes;
use crate::Api;
use crate::protocol::response::{self, BodySender};
use crate::protocol::{Request, Response, Result};
use prost::Message;
use std::sync::Arc;
use support::task::spawn_blocking;
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;

pub(super) async fn build(api: Arc<Api>, request: Request) -> Result<Response> {
    let (client, response) = response::stream(response::JSON);
    let setup = setup(&api, &request, &client).await;
    // `POST /build/cancel` finds the build by this id.
    let shared = request
        .param("buildid")
        .map(|id| api.buildkit.builds.meet(id));
    let shared = shared.transpose()?.unwrap_or_default();
    let (has_folders, has_cache_from) = (
        query::has_folders(&request),
        query::is_set(&request, "cachefrom"),
    );
    let is_quiet = request.flag("q");
    let mut body = request.into_reader();
    let prepare = move || -> Result<_> {
        let prepared = setup.and_then(|(options, host)| {
            let tags = options.tags.clone();
            let prepared = match has_folders {
                true => api.builder.prepare_from_folders(&host, options)?,
                false => api.builder.prepare(&mut body, options)?,
            };
            Ok((tags, prepared, host))
        });
        // A client that is still sending would report a broken pipe instead of the refusal.
        let _ = std::io::copy(&mut body, &mut std::io::sink());
        prepared
    };
    let (tags, prepared, host) = spawn_blocking(prepare).await??;
    let guard = host.blocking.cancel.clone().drop_guard();
    let running = spawn_blocking(move || {
        if has_cache_from {
            let text = "--cache-from has no effect: builds use the node's own cache";
            host.display.warn(text);
        }
        host.build(prepared, &tags).map(|built| built.id)
    });
    support::task::spawn(async move {
        let _cancel_on_disconnect = guard;
        let ended = tokio::select! {
            () = client.closed() => return,
            () = shared.cancel.cancelled() => Ok(Err(builder::Error::Cancelled)),
            ended = running => ended,
        };
        match ended.unwrap_or_else(|error| Err(builder::Error::Host(error.to_string()))) {
            Ok(id) if has_folders => {
                client.json(&text::result(id, true)).await
                    && is_quiet
                    && client.json(&text::quiet_result(id)).await
            }
            Ok(_) => true,
            Err(error) => client.json(&text::failure(&error)).await,
        };
    });
    Ok(response)
}

async fn setup(
    api: &Arc<Api>,
    request: &Request,
    client: &BodySender,
) -> Result<(builder::Options, NodeHost)> {
    let is_version_2 = request.param("version") == Some("2");
    let session = match request.param("session") {
        Some(id) if is_version_2 => Some(api.buildkit.sessions.get(id).await?),
        _ => None,
    };
    // Docker 20.10 hangs if a refusal arrives before its session has started.
    let (mut options, settings) = (query::options(request)?, query::settings(request)?);
    options.project = session.as_ref().and_then(|session| session.project.clone());
    let (runtime, client) = (Handle::current(), client.clone());
    let id = request.param("buildid");
    let blocking = Blocking {
        runtime: runtime.clone(),
        cancel: CancellationToken::new(),
    };
    let display: Box<dyn Display> = match query::has_folders(request) {
        true => Box::new(Vertexes::new(id.unwrap_or_default(), move |progress| {
            runtime.block_on(client.json(&Aux {
                id: Some("moby.buildkit.trace"),
                aux: data_encoding::BASE64.encode(&progress.encode_to_vec()),
            }));
        })),
        false => Box::new(Text {
            runtime,
            client,
            is_quiet: request.flag("q"),
            has_color: !is_version_2 && request.param("color") != Some("false"),
            is_version_2,
            unfinished: Default::default(),
        }),
    };
    let api = api.clone();
    Ok((
        options,
        NodeHost {
            _work: api.engine.volumes().begin_background_work(),
            api,
            blocking,
            display,
            session,
            settings,
        },
    ))
}
