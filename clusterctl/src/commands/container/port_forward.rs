//! `clusterctl port-forward`

use super::find::{Container, NodeArg};
use crate::client::Client;
use crate::{exit, output};
use anyhow::{Context, Result, bail};
use docker_types::ContainerOp;
use futures_util::{StreamExt, stream};
use std::net::IpAddr;
use tokio::net::{TcpListener, TcpStream};
use tokio_stream::wrappers::TcpListenerStream;

/// Number of open connections. Further ones wait. clusterd accepts 200 calls per client.
const CONNECTIONS_MAX: usize = 128;

/// Forward local TCP ports to a container or task, on any node
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Runs until Ctrl-C. The container's port doesn't have to be published.

Examples:
  clusterctl port-forward shop_redis.1 6379
  clusterctl port-forward web 8080:80 :443")]
pub struct Args {
    #[command(flatten)]
    node: NodeArg,
    /// Local address to listen on
    #[arg(long, default_value = "127.0.0.1", value_name = "IP")]
    address: IpAddr,
    /// Name, id or id prefix
    pub container: String,
    /// Port of the container; `:PORT` chooses a free local port
    #[arg(required = true, value_name = "[LOCAL_PORT:]PORT", value_parser = parse_ports)]
    ports: Vec<(u16, u16)>,
}

fn parse_ports(text: &str) -> Result<(u16, u16)> {
    let (local, target) = text.split_once(':').unwrap_or((text, text));
    let local = if local.is_empty() {
        Ok(0)
    } else {
        local.parse()
    };
    match (local, target.parse()) {
        (Ok(local), Ok(target @ 1..)) => Ok((local, target)),
        _ => bail!("use ports from 1 to 65535, such as 8080:80"),
    }
}

pub async fn run(client: &Client, args: Args) -> Result<()> {
    let container = &args.node.find(client, &args.container).await?;
    container.check_running()?;
    let mut listeners = Vec::new();
    for &(local, port) in &args.ports {
        let listener = TcpListener::bind((args.address, local)).await;
        let listener = listener.with_context(|| {
            format!(
                "can't listen on {}:{local} (`:{port}` chooses a free port)",
                args.address
            )
        })?;
        let (from, name, node) = (
            listener.local_addr()?,
            &args.container,
            &container.node.hostname,
        );
        output::line(format!(
            "Forwarding {from} to port {port} of {name} on {node}"
        ))?;
        listeners.push(TcpListenerStream::new(listener).map(move |accepted| (accepted, port)));
    }
    let serving = stream::select_all(listeners).for_each_concurrent(
        CONNECTIONS_MAX,
        |(accepted, port)| async move {
            if let Err(error) = async { forward(accepted?, container, port).await }.await {
                output::note(exit::one_line(&error));
            }
        },
    );
    tokio::select! {
        () = serving => Ok(()),
        _ = tokio::signal::ctrl_c() => Ok(()),
    }
}

async fn forward(mut local: TcpStream, container: &Container, port: u16) -> Result<()> {
    local.set_nodelay(true)?;
    let mut remote = container
        .request(ContainerOp::Forward)
        .query("port", port)
        .upgrade()
        .await?;
    // Programs often end a connection by a reset, which is no error of the forwarding.
    let _ = tokio::io::copy_bidirectional(&mut local, &mut remote).await;
    Ok(())
}
