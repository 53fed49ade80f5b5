//! `clusterctl image load`

use super::archive;
use super::node::NodeArg;
use crate::client::Client;
use crate::output::{self, bytes};
use crate::progress::Progress;
use crate::screen;
use anyhow::{Context, Result};
use api::proto::load_image_input::Input;
use api::proto::{
    GetInfoRequest, Image, ImageProgress, InspectClusterRequest, ListNodesRequest, LoadImageInput,
};
use api::{Streaming, warning};
use docker_types::ImageOp;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;

/// Longest wait for the cluster's settings after a load.
const MANAGER_TIMEOUT: Duration = Duration::from_secs(3);

/// Load images from a tar archive of `docker save`, or of an OCI layout
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  clusterctl image load -i redis.tar
  docker save redis:7 | clusterctl image load --node node2")]
pub struct Args {
    /// Read from a tar archive file instead of standard input
    #[arg(short, long, value_name = "FILE")]
    input: Option<PathBuf>,
    #[command(flatten)]
    node: NodeArg,
}

pub async fn run(client: &Client, args: Args) -> Result<()> {
    let path = args.input.as_deref();
    if args.node.is_set() {
        load_on_node(client, &args.node, path).await?;
    } else {
        load_here(client, path).await?;
    }
    // The image is loaded, also if no manager answers.
    let is_unused = timeout(MANAGER_TIMEOUT, is_ignored_by_services(client, &args.node)).await;
    if matches!(is_unused, Ok(Ok(true))) {
        let file = path.map_or("FILE".into(), Path::to_string_lossy);
        screen::remark(warning!(
            "services don't use an image that was loaded on this worker";
            "to deploy it, run {command} on a manager" => image_load_file(&file)
        ));
    }
    Ok(())
}

/// Returns true if the node is a worker that may not supply the images of services.
async fn is_ignored_by_services(client: &Client, node: &NodeArg) -> Result<bool> {
    let is_worker = match node.name().filter(|name| *name != "self") {
        Some(name) => {
            let nodes = vec![name.to_owned()];
            let reply = client
                .control()
                .list_nodes(ListNodesRequest { nodes })
                .await?;
            reply.get_ref().nodes.iter().any(|row| !row.manager)
        }
        None => {
            client
                .daemon()
                .get_info(GetInfoRequest {})
                .await?
                .get_ref()
                .role
                == "worker"
        }
    };
    if !is_worker {
        return Ok(false);
    }
    match client
        .control()
        .inspect_cluster(InspectClusterRequest {})
        .await
    {
        Ok(reply) => {
            let spec = reply.into_inner().spec;
            Ok(spec.is_some_and(|spec| spec.strict_workers || !spec.worker_exec))
        }
        // Only a strict worker may not read the settings.
        Err(status) => Ok(status.code() == tonic::Code::PermissionDenied),
    }
}

async fn load_on_node(client: &Client, node: &NodeArg, path: Option<&Path>) -> Result<()> {
    for message in archive::upload(node.engine(client).request(ImageOp::Load), path).await? {
        if let Some((_, name)) = message
            .stream
            .as_ref()
            .and_then(|line| line.split_once(": "))
        {
            output::line(format!("loaded {}", name.trim_end()))?;
        }
    }
    Ok(())
}

/// Size of a message with a part of the archive, in bytes.
const CHUNK: usize = 256 * 1024;
/// Messages that may wait to be sent. When the queue is full, reading of the archive pauses.
const QUEUED_MESSAGES: usize = 8;

/// Loads through clusterd's own API, which reports the progress of each layer.
async fn load_here(client: &Client, path: Option<&Path>) -> Result<()> {
    let (name, source) = archive::open(path)?;
    let (tx, rx) = mpsc::channel(QUEUED_MESSAGES);
    let reader = tokio::task::spawn_blocking({
        let name = name.clone();
        move || send_archive(name, source, &tx)
    });
    let stream = client
        .daemon()
        .load_image(ReceiverStream::new(rx))
        .await?
        .into_inner();
    let done = follow(stream).await;
    match done {
        // If reading failed, clusterd's error about an incomplete archive is only a consequence.
        Err(error) => {
            if reader.is_finished() {
                reader
                    .await?
                    .with_context(|| format!("can't read {name}"))?;
            }
            Err(error)
        }
        Ok(images) => {
            reader
                .await?
                .with_context(|| format!("can't read {name}"))?;
            for image in images {
                match image.references.is_empty() {
                    true => output::line(format!("loaded {}", image.id))?,
                    false => output::line(format!("loaded {}", output::join(&image.references)))?,
                }
            }
            Ok(())
        }
    }
}

/// Sends the archive in chunks. Stops without an error if clusterd has ended the call.
fn send_archive(
    name: String,
    mut source: impl Read,
    tx: &mpsc::Sender<LoadImageInput>,
) -> std::io::Result<()> {
    if tx
        .blocking_send(LoadImageInput {
            input: Some(Input::Name(name)),
        })
        .is_err()
    {
        return Ok(());
    }
    loop {
        let mut chunk = vec![0; CHUNK];
        let mut filled = 0;
        while let Some(rest) = chunk.get_mut(filled..).filter(|rest| !rest.is_empty()) {
            match source.read(rest) {
                Ok(0) => break,
                Ok(count) => filled += count,
                Err(error) if error.kind() == std::io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        if filled == 0 {
            return Ok(());
        }
        chunk.truncate(filled);
        if tx
            .blocking_send(LoadImageInput {
                input: Some(Input::Data(chunk.into())),
            })
            .is_err()
        {
            return Ok(());
        }
    }
}

/// Shows progress until the call ends, and returns the loaded or pulled images.
pub(super) async fn follow(mut stream: Streaming<ImageProgress>) -> Result<Vec<Image>> {
    let mut progress = Progress::start();
    let mut done = Vec::new();
    while let Some(step) = stream.message().await? {
        match (step.bytes_total, step.bytes_done) {
            (0, 0) if step.message.is_empty() => {}
            (0, 0) => progress.show(&step.message),
            // Byte counts would flood a log.
            (0, so_far) => {
                progress.show_on_terminal(&format!("{} {}", step.message, bytes(so_far)))
            }
            (total, so_far) => progress.show_on_terminal(&format!(
                "{} {} of {}",
                step.message,
                bytes(so_far),
                bytes(total)
            )),
        }
        done.extend(step.done);
    }
    progress.finish();
    Ok(done)
}
