//! Life of the process: starts, serves the local socket, and stops.

use crate::cli::Cli;
use crate::daemon::Daemon;
use crate::node::Node;
use crate::paths::Paths;
use crate::{checks, docker_socket, docker_tls, image_collector, listen, metrics};
use anyhow::{Context, Result, bail};
use api::proto::daemon_server::DaemonServer;
use nix::sys::stat::{Mode, umask};
use sd_notify::NotifyState;
use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use support::Backoff;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::oneshot;
use tokio_stream::wrappers::UnixListenerStream;
use tokio_util::sync::CancellationToken;
use tonic::service::Routes;
use tonic::transport::Server;

/// Time for which connections may drain at shutdown.
const DRAIN_BOUND: Duration = Duration::from_secs(3);
/// Time for which calls wait for the membership to start.
const START_BOUND: Duration = Duration::from_secs(5);
/// Unread bytes of all calls of one client. Far above the limit of one call, so that a paused tunnel delays no other.
const CONNECTION_WINDOW: u32 = 256 << 20;

/// Runs the daemon until it is stopped.
///
/// # Errors
/// If it can't start or continue.
pub async fn run(cli: Cli) -> Result<()> {
    // Containers see many files that the daemon creates. Their modes must not depend on how it was started.
    umask(Mode::S_IWGRP | Mode::S_IWOTH);
    let problems = checks::machine();
    for lack in &problems {
        if lack.fatal {
            bail!("{}", lack.text);
        }
        tracing::warn!("{}", lack.text);
    }
    // Installed first, so that no early signal is lost.
    let (mut term, mut int) = (
        signal(SignalKind::terminate())?,
        signal(SignalKind::interrupt())?,
    );
    let image_cache_gb = cli.image_cache_gb;
    let places = Paths::open(&cli.state_dir, &cli.run_dir)?;
    make_state_private(&places, &cli.socket())?;
    // Before any container starts, since it may mount the socket.
    let docker_listener = docker_socket::bind(&places.docker_socket()).await?;
    if let Some(link) = cli
        .link_docker_socket
        .as_ref()
        .filter(|link| !link.is_empty())
        && let Err(error) = docker_socket::link(&places.docker_socket(), link.as_ref())
    {
        tracing::warn!("{} is not linked to clusterd: {error}", link.display());
    }
    let docker_tls = docker_tls::Listener::bind(&cli.docker_tls).await?;
    let metrics = metrics::Listener::bind(cli.metrics_addr).await?;
    let images = images::Store::open(&places.images()).map_err(|e| anyhow::anyhow!(e.full()))?;
    images.repack_in_background();
    let fetcher = distribution::Fetcher::new(images.clone(), cli.registries.options());
    let runtime = runtime::Runtime::new(runtime::RuntimeConfig::new(
        places.run.join("containers"),
        shim(),
    ))?;
    let hostname = nix::unistd::gethostname()
        .context("can't read the host name")?
        .to_string_lossy()
        .into_owned();
    let socket = cli.socket();
    let events = engine::events::Events::default();
    let daemon = docker_socket::daemon_channel(&socket);
    let networks =
        engine::networks::Networks::open(&places.state, &places.run, daemon, events.clone())
            .await?;
    let engine = engine::Engine::open(engine::Parts {
        state_dir: places.state.clone(),
        run_dir: places.run.clone(),
        hostname: hostname.clone(),
        runtime,
        images: images.clone(),
        volumes: agent::shared::Volumes::new(&places.state),
        networks,
        events,
    })
    .await?;
    let docker = Arc::new(docker_api::Parts {
        builder: builder::Builder::open(&places.state.join("build"), images.clone()),
        buildkit: Default::default(),
        engine,
        images,
        fetcher,
        daemon: docker_socket::daemon_channel(&socket),
        hostname,
        state_dir: places.state.clone(),
    });
    let node = Arc::new(Node::new(cli, places, problems, docker.clone()));
    let listener = listen::bind_unix(&socket).await?;
    let stop = CancellationToken::new();
    support::task::spawn(image_collector::run(
        docker.images.clone(),
        docker.engine.clone(),
        image_collector::cache_bytes(image_cache_gb, &docker.state_dir),
        stop.clone(),
    ));
    let volumes = docker.engine.volumes().clone();
    volumes.set_caches(Box::new(image_collector::NodeCaches(Arc::downgrade(
        &docker,
    ))));
    support::task::spawn(
        stop.clone()
            .run_until_cancelled_owned(volumes.tend_caches()),
    );
    // Calls wait until the membership has started. Before, "belongs to no cluster" would be wrong.
    let (begin, begun) = oneshot::channel();
    let server = support::task::spawn(serve_socket(node.clone(), listener, begun, stop.clone()));
    if let Some(listener) = metrics {
        support::task::spawn(listener.serve(node.clone(), stop.clone()));
    }
    if let Some(listener) = docker_tls {
        support::task::spawn(listener.serve(docker.clone(), stop.clone()));
    }
    support::task::spawn(docker_socket::serve(docker, docker_listener, stop.clone()));
    let quiet = support::task::spawn(give_memory_back());
    tracing::info!(version = env!("CARGO_PKG_VERSION"), socket = %socket.display(), "clusterd is up");
    let moves = support::task::spawn(follow_address(node.clone(), stop.clone()));
    let failed = async {
        start_member(&node, begin).await?;
        Err(anyhow::anyhow!(node.failed().await))
    };
    // A signal also ends a start that is still waiting, as for an address or for disk space.
    let ended: Result<()> = tokio::select! {
        failed = failed => failed,
        _ = term.recv() => {
            tracing::info!("told to stop; containers run on");
            Ok(())
        }
        _ = int.recv() => {
            tracing::info!("interrupted; containers run on");
            Ok(())
        }
    };
    if ended.is_ok() {
        node.announce_stop().await;
    }
    stop.cancel();
    if let Err(error) = moves.await {
        tracing::error!(%error, "the task that tracks this machine's address failed");
    }
    quiet.abort();
    // Aborted or finished.
    let _ = quiet.await;
    let why = match &ended {
        Ok(()) => {
            "clusterd is stopping on this node; start it again, then repeat the call".to_owned()
        }
        Err(error) => format!("clusterd is ending: {error:#}"),
    };
    node.shutdown(&why).await;
    if tokio::time::timeout(DRAIN_BOUND, server).await.is_err() {
        tracing::debug!("closed some calls");
    }
    // If it can't be removed, the next start replaces it. The Docker socket stays, as systemd may keep it open.
    let _ = std::fs::remove_file(&socket);
    ended
}

/// Closes the state folder to other users: it has the containers' files, logs and environments. A folder through which they
/// reach a socket stays as it is.
fn make_state_private(places: &Paths, socket: &Path) -> Result<()> {
    let state = &places.state;
    let socket_dir = socket.parent().and_then(|dir| dir.canonicalize().ok());
    if places.run.starts_with(state) || socket_dir.as_deref().unwrap_or(socket).starts_with(state) {
        tracing::warn!(
            "other users of this machine can read files in {}, because it contains clusterd's sockets; move them with --run-dir and --socket",
            state.display()
        );
        return Ok(());
    }
    std::fs::set_permissions(state, Permissions::from_mode(0o700))
        .with_context(|| format!("can't make {} private", state.display()))
}

/// Returns free memory to the system, soon after the start and then periodically.
async fn give_memory_back() {
    let mut pauses = Backoff::ms(2_000, 15_000);
    loop {
        tokio::time::sleep(pauses.advance()).await;
        if support::task::spawn_blocking(runtime::memory::release_unused)
            .await
            .is_err()
        {
            return;
        }
    }
}

/// Never interrupted in the middle, since a change of the address restarts the membership.
async fn follow_address(node: Arc<Node>, stop: CancellationToken) {
    node.follow_address(&stop).await;
}

/// Returns the command that becomes a container's shim: this program, even if its file is replaced meanwhile.
pub fn shim() -> runtime::ShimCommand {
    runtime::ShimCommand {
        program: "/proc/self/exe".into(),
        args: vec!["shim".into()],
    }
}

/// Starts the membership. The socket is served once it has started, or after a timeout.
async fn start_member(node: &Node, begin: oneshot::Sender<()>) -> Result<()> {
    let starting = node.start_member();
    tokio::pin!(starting);
    let early = tokio::time::timeout(START_BOUND, &mut starting).await;
    // The server may have been stopped.
    let _ = begin.send(());
    // Does nothing unless systemd started the daemon.
    if let Err(error) = sd_notify::notify(&[NotifyState::Ready]) {
        tracing::warn!("can't report to systemd that clusterd is ready: {error}");
    }
    match early {
        Ok(started) => started,
        Err(_) => starting.await,
    }
}

async fn serve_socket(
    node: Arc<Node>,
    listener: tokio::net::UnixListener,
    begun: oneshot::Receiver<()>,
    stop: CancellationToken,
) {
    tokio::select! {
        _ = begun => {}
        () = stop.cancelled() => return,
    }
    let own = Routes::new(DaemonServer::new(Daemon(node.clone())));
    let served = Server::builder()
        .initial_connection_window_size(CONNECTION_WINDOW)
        .serve_with_incoming_shutdown(
            node.routes(own),
            UnixListenerStream::new(listener),
            stop.cancelled_owned(),
        )
        .await;
    if let Err(error) = served {
        tracing::error!(%error, "the local socket failed");
    }
}
