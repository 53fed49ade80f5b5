//! `clusterctl dashboard`

mod forward;
mod gate;

use crate::client::Client;
use crate::output::{self, Format, FormatArg};
use anyhow::{Context, Result, bail};
use api::model::{Node, Role};
use api::proto::{DaemonInfo, GetInfoRequest, ListNodesRequest};
use futures_util::StreamExt;
use gate::Gate;
use hyper::server::conn::http1;
use hyper_util::rt::{TokioIo, TokioTimer};
use serde::Serialize;
use std::convert::Infallible;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};
use tokio::signal::unix::{SignalKind, signal};
use tokio_stream::wrappers::TcpListenerStream;

/// Number of open connections. Further ones wait. clusterd accepts 200 calls per client.
const CONNECTIONS_MAX: usize = 128;
/// Time after which a connection without a request is closed.
const IDLE_BOUND: Duration = Duration::from_secs(30);
/// Time for which a worker looks for the names of the managers.
const MANAGERS_BOUND: Duration = Duration::from_secs(3);

/// Open the dashboard: print a link that works once, and serve it until Ctrl-C
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Listens on 127.0.0.1 of this machine, and gives the browser that opens the link your rights in the cluster. \
`clusterctl cluster update --dashboard https://NAME` publishes the dashboard with a login instead.

Examples:
  clusterctl dashboard
  clusterctl -H ssh://root@203.0.113.10 dashboard
  clusterctl dashboard --port 8800")]
pub struct Args {
    /// Local port to listen on [default: a free one]
    #[arg(short, long, value_name = "PORT")]
    port: Option<u16>,
    #[command(flatten)]
    format: FormatArg,
}

/// The link in `--format json`.
#[derive(Serialize)]
struct Row {
    url: String,
    port: u16,
    /// Command that brings the port to the user's machine; `None` outside a remote login.
    ssh_command: Option<String>,
}

pub async fn run(client: &Client, args: Args) -> Result<()> {
    let node = client
        .daemon()
        .get_info(GetInfoRequest::default())
        .await?
        .into_inner();
    if node.role == Role::Worker.as_str() {
        bail!(
            "{} is a worker, and only managers serve the dashboard; run this on {}, or with `-H ssh://MANAGER`",
            node.hostname,
            managers(client, &node).await
        );
    }
    forward::check(client).await?;
    let port = args.port.unwrap_or(0);
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).await;
    let listener = listener.with_context(|| {
        format!("can't listen on 127.0.0.1:{port} (without --port, a free port is chosen)")
    })?;
    let port = listener.local_addr()?.port();
    let mut interrupt = signal(SignalKind::interrupt())?;
    let gate = Arc::new(Gate::random());
    let row = Row {
        url: format!("http://127.0.0.1:{port}{}", gate.link()),
        port,
        ssh_command: ssh_command(port, |name| std::env::var(name).ok()),
    };
    show(&row, args.format.format)?;
    let serving =
        TcpListenerStream::new(listener).for_each_concurrent(CONNECTIONS_MAX, |accepted| async {
            match accepted {
                Ok(connection) => serve(client.clone(), gate.clone(), connection).await,
                // Most likely there are no free file descriptors, which passes.
                Err(_) => tokio::time::sleep(Duration::from_millis(100)).await,
            }
        });
    tokio::select! {
        () = serving => Ok(()),
        _ = interrupt.recv() => Ok(()),
    }
}

fn show(row: &Row, format: Format) -> Result<()> {
    if format == Format::Json {
        return output::json(row);
    }
    if let Some(command) = &row.ssh_command {
        eprintln!("If your browser is on another machine, run this there first:\n  {command}\n");
    }
    eprintln!("Open this link. It works once; Ctrl-C ends the session.");
    output::line(&row.url)
}

async fn serve(client: Client, gate: Arc<Gate>, connection: TcpStream) {
    // Without the option, updates are only a little later.
    let _ = connection.set_nodelay(true);
    let service = hyper::service::service_fn(move |request| {
        let (client, gate) = (client.clone(), gate.clone());
        async move { Ok::<_, Infallible>(forward::answer(&client, &gate, request).await) }
    });
    // Browsers often end a connection by a reset.
    let _ = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(IDLE_BOUND)
        .serve_connection(TokioIo::new(connection), service)
        .await;
}

/// Returns the managers, as far as this worker may read them.
async fn managers(client: &Client, worker: &DaemonInfo) -> String {
    let mut control = client.with_stale_reads().control();
    let reply = tokio::time::timeout(
        MANAGERS_BOUND,
        control.list_nodes(ListNodesRequest::default()),
    )
    .await;
    let rows = reply
        .ok()
        .and_then(Result::ok)
        .map(|reply| reply.into_inner().nodes);
    let nodes = rows
        .into_iter()
        .flatten()
        .filter_map(|row| Node::try_from(row.node?).ok());
    let managers = nodes.filter(|node| node.cert.role == Role::Manager);
    let names: Vec<String> = managers
        .map(|node| format!("{} ({})", node.description.hostname, node.addr))
        .collect();
    match (names.is_empty(), worker.manager.as_str()) {
        (false, _) => names.join(" or "),
        (true, "") => "a manager".into(),
        (true, addr) => format!("the manager at {addr}"),
    }
}

/// Returns the command that forwards the port, if this process may run in an SSH login.
fn ssh_command(port: u16, env: impl Fn(&str) -> Option<String>) -> Option<String> {
    let connection = env("SSH_CONNECTION").unwrap_or_default();
    let server = match connection.split(' ').collect::<Vec<_>>()[..] {
        [_, _, addr, "22"] => (String::new(), addr.to_owned()),
        [_, _, addr, ssh_port] => (format!("-p {ssh_port} "), addr.to_owned()),
        // sudo removes the variables of SSH, and keeps that of a desktop.
        _ if env("SUDO_USER").is_some() && env("DISPLAY").is_none() => (
            String::new(),
            nix::unistd::gethostname().ok()?.into_string().ok()?,
        ),
        _ => return None,
    };
    let user = env("SUDO_USER")
        .or_else(|| env("USER"))
        .map(|user| format!("{user}@"))
        .unwrap_or_default();
    let (option, host) = server;
    Some(format!(
        "ssh -N -L {port}:127.0.0.1:{port} {option}{user}{host}"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn command(variables: &[(&str, &str)]) -> Option<String> {
        ssh_command(80, |name| {
            variables
                .iter()
                .find(|pair| pair.0 == name)
                .map(|pair| pair.1.to_owned())
        })
    }

    #[test]
    fn only_a_remote_login_gets_an_ssh_command() {
        assert_eq!(command(&[("USER", "ann")]), None);
        assert_eq!(command(&[("SUDO_USER", "ann"), ("DISPLAY", ":0")]), None);
        let remote = command(&[
            ("USER", "ann"),
            ("SSH_CONNECTION", "192.0.2.1 5000 192.0.2.2 2222"),
        ]);
        assert_eq!(
            remote.unwrap(),
            "ssh -N -L 80:127.0.0.1:80 -p 2222 ann@192.0.2.2"
        );
        assert!(
            command(&[("USER", "root"), ("SUDO_USER", "ann")])
                .unwrap()
                .contains(" ann@")
        );
    }
}
