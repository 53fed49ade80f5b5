//! Endpoints of the section `build`.

mod host;
mod query;

use crate::Api;
use crate::protocol::{ApiError, Request, Response, Result, response};
use docker_types::BuildOp;
use host::NodeHost;
use serde_json::json;
use std::sync::Arc;
use tokio::task::spawn_blocking;
use tokio_util::sync::CancellationToken;

pub(crate) async fn route(
    api: &Arc<Api>,
    operation: BuildOp,
    request: Request,
) -> Result<Response> {
    match operation {
        BuildOp::Build if request.param("version") != Some("2") => build(api, request).await,
        BuildOp::Prune => prune(api, request).await,
        BuildOp::Build | BuildOp::Session | BuildOp::Grpc | BuildOp::Cancel => {
            Err(ApiError::unsupported(
                "clusterd does not serve BuildKit's protocol; set DOCKER_BUILDKIT=0, or use `clusterctl build`",
            ))
        }
    }
}

async fn build(api: &Arc<Api>, request: Request) -> Result<Response> {
    let (client, response) = response::stream(response::JSON);
    let settings = query::options(&request)
        .and_then(|options| Ok((options, NodeHost::new(api, &request, client.clone())?)));
    let (builder, mut body) = (api.builder.clone(), request.into_reader());
    let prepare = move || {
        let prepared = settings.and_then(|(options, host)| {
            Ok((
                options.tags.clone(),
                builder.prepare(&mut body, options)?,
                host,
            ))
        });
        // A client that is still sending would report a broken pipe instead of the refusal.
        let _ = std::io::copy(&mut body, &mut std::io::sink());
        prepared
    };
    let (tags, prepared, host) = spawn_blocking(prepare).await??;
    let cancel = CancellationToken::new();
    let guard = cancel.clone().drop_guard();
    let running = spawn_blocking(move || host.report(prepared.run(&host, &cancel), &tags));
    tokio::spawn(async move {
        let _cancel_on_disconnect = guard;
        tokio::select! {
            () = client.closed() => {}
            ended = running => if let Err(error) = ended {
                client.json(&host::failure(&error.to_string(), None)).await;
            },
        }
    });
    Ok(response)
}

async fn prune(api: &Arc<Api>, request: Request) -> Result<Response> {
    query::refuse(
        &request,
        &[
            "keep-storage",
            "reserved-space",
            "max-used-space",
            "min-free-space",
        ],
    )?;
    // `docker system prune` passes its filters on. The cache has no labels.
    let filters = request.filters(&["until", "label", "label!"])?;
    let until = filters.until()?.unwrap_or_else(jiff::Timestamp::now);
    let (api, all) = (api.clone(), request.flag("all"));
    let (steps, bytes) = match filters.labels(&Default::default()) {
        true => {
            spawn_blocking(move || api.builder.prune(all, until, &api.engine.images_in_use()))
                .await??
        }
        false => Default::default(),
    };
    let steps: Vec<String> = steps.iter().map(images::Digest::short).collect();
    Ok(response::json(
        &json!({ "CachesDeleted": steps, "SpaceReclaimed": bytes }),
    ))
}

impl From<builder::Error> for ApiError {
    fn from(error: builder::Error) -> Self {
        match error {
            builder::Error::Invalid(_) | builder::Error::Dockerfile { .. } => Self::invalid(error),
            _ => Self::internal(error),
        }
    }
}
