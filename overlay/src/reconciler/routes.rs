//! The node's proxy: its namespace with the links to the networks, and its entries.

use super::{route_ports::RoutePorts, state::State, task_netns::change_task};
use crate::{
    DashboardSocket, Error, ProxyClient, ProxyService, ProxyStatus, Report, Result, RouteKeys,
    Routes,
    companion::{Companion, Entry},
    dismiss_proxy,
    linux::{Ns, Rtnl, blocking, listen_tcp, proxy_netns, read_task},
    plan::{self, NodeState, PeerNs, TaskNetState, TaskOp},
    proxy_companion::{
        folder,
        settings::{KEYS, QUERIES, TABLE, entry_of, seal},
    },
};
use message::Message;
use message::message;
use std::{
    collections::BTreeMap,
    fs::{self, Permissions},
    io,
    net::{Ipv4Addr, TcpListener},
    os::unix::{fs::PermissionsExt, net::UnixListener},
    path::Path,
    sync::Arc,
    time::Duration,
};
use tokio::{sync::watch, task::JoinSet};

/// Maximum number of problems in the node's report.
const PROBLEMS_MAX: usize = 16;
/// Interval of the questions for failing routes. Each change of the answer is a write to the cluster's state.
const HEALTH_INTERVAL: Duration = Duration::from_secs(5);

/// State of the node's routes.
#[derive(Default)]
pub(super) struct RouteState {
    proxy: Option<RunningProxy>,
    /// True once the proxy of an earlier daemon can't exist any more.
    is_clean: bool,
    pub ports: RoutePorts,
    /// Entries that the proxy has refused.
    refused: Vec<Message>,
    /// Failure of the last reconciliation.
    failure: Option<Message>,
    /// Waits until the tasks that have left the routes have answered their requests.
    pub finishing: JoinSet<io::Result<ProxyStatus>>,
    /// Runs [`report_failing_routes`] while the node serves routes.
    health: JoinSet<()>,
    pub dashboard: watch::Sender<Option<DashboardSocket>>,
}

struct RunningProxy {
    ns: Ns,
    companion: Companion,
    /// Absent until they are read from the kernel.
    links: Option<TaskNetState>,
    /// Values in the companion's entries; absent for those of an earlier daemon.
    routes: Option<Arc<Routes>>,
    keys: Option<Arc<RouteKeys>>,
}

impl RouteState {
    /// Has the next reconciliation read the proxy's links again.
    pub fn resync(&mut self) {
        if let Some(proxy) = &mut self.proxy {
            proxy.links = None;
        }
    }

    /// Returns the entries of the proxy.
    pub fn entries(&self) -> BTreeMap<String, Arc<Entry>> {
        let entries = self.proxy.as_ref().map(|proxy| proxy.companion.entries());
        entries.unwrap_or_default()
    }
}

impl State {
    /// Adds the proxy's networks to `desired`, and returns the desired state of its namespace.
    pub fn plan_proxy(&self, desired: &mut NodeState) -> TaskNetState {
        let plan = |routes: &Arc<Routes>| {
            plan::add_proxy(desired, &self.context.params, &self.view, &routes.endpoint)
        };
        self.view.routes.as_ref().map(plan).unwrap_or_default()
    }

    /// Frees the ports that routes no longer need, so that services can publish them. Ends the proxy after the last route.
    pub async fn withdraw_routes(&mut self) -> Result<()> {
        match (&self.view.routes, &self.routes.proxy) {
            (Some(routes), Some(proxy)) => {
                let mut entries = proxy.companion.entries();
                self.routes.ports.close_others(&mut entries, &routes.ports);
                proxy.companion.set(entries);
                Ok(())
            }
            // Before that, the view may merely be unknown.
            (None, _) if self.adoption_finished => self.remove_proxy().await,
            _ => Ok(()),
        }
    }

    /// Ends the proxy, also that of an earlier daemon, and removes its namespace.
    pub async fn remove_proxy(&mut self) -> Result<()> {
        if self.routes.is_clean {
            return Ok(());
        }
        let path = self.context.proxy_path();
        if self.routes.proxy.is_none() && path.exists() {
            self.routes.proxy = Some(self.open_proxy().await?);
        }
        if let Some(proxy) = self.routes.proxy.take() {
            let mut entries = proxy.companion.entries();
            self.routes.ports.close_others(&mut entries, &[].into());
            proxy.companion.set(BTreeMap::new());
            proxy.companion.settle().await;
        }
        let run_dir = &self.context.config.run_dir;
        dismiss_proxy(run_dir);
        // Missing if the node has never served a route.
        let _ = fs::remove_dir_all(folder(run_dir));
        self.routes.finishing = JoinSet::new();
        self.routes.health.shutdown().await;
        set_failing_routes(&self.report, Vec::new());
        self.routes
            .dashboard
            .send_if_modified(|socket| socket.take().is_some());
        (self.routes.refused, self.routes.failure) = (Vec::new(), None);
        self.report_routes();
        Ns::unmount(&path)?;
        self.routes.is_clean = true;
        Ok(())
    }

    /// Brings the proxy to the view's routes. Continues past errors.
    pub async fn reconcile_routes(&mut self, links: TaskNetState) -> Result<()> {
        let Some(routes) = self.view.routes.clone() else {
            return Ok(());
        };
        self.routes.is_clean = false;
        if self.routes.health.is_empty() {
            let client = ProxyClient::new(&self.context.config.run_dir);
            self.routes
                .health
                .spawn(report_failing_routes(client, self.report.clone()));
        }
        let done = self.serve_routes(routes, links).await;
        self.routes.failure = done.as_ref().err().map(|error| {
            message!("its proxy can't be set up: {error}"; "see the log of clusterd on that node")
        });
        self.report_routes();
        done
    }

    async fn serve_routes(&mut self, routes: Arc<Routes>, links: TaskNetState) -> Result<()> {
        let mut proxy = match self.routes.proxy.take() {
            Some(proxy) => proxy,
            None => self.open_proxy().await?,
        };
        let errors = [
            self.link_proxy(&mut proxy, links).await,
            self.feed_proxy(&mut proxy, routes).await,
        ];
        self.routes.proxy = Some(proxy);
        Error::all(errors.into_iter().filter_map(Result::err).collect())
    }

    async fn open_proxy(&self) -> Result<RunningProxy> {
        let (path, dir) = (
            self.context.proxy_path(),
            folder(&self.context.config.run_dir),
        );
        // The proxy has to see whether its socket is still there.
        fs::create_dir_all(&dir)
            .and_then(|()| fs::set_permissions(&dir, Permissions::from_mode(0o711)))
            .map_err(Error::io(format!("creating {}", dir.display())))?;
        let ns = blocking(move || proxy_netns(&path)).await?;
        Ok(RunningProxy {
            companion: Companion::open::<ProxyService>(ns.clone(), &dir).await,
            ns,
            links: None,
            routes: None,
            keys: None,
        })
    }

    /// Creates and repairs the proxy's links. A link that is no longer needed goes with its port on the network.
    async fn link_proxy(&mut self, proxy: &mut RunningProxy, desired: TaskNetState) -> Result<()> {
        let actual = match proxy.links.take() {
            Some(known) => known,
            None => {
                proxy.ns.ensure_mounted(&self.context.proxy_path())?;
                read_task(&Rtnl::open(&proxy.ns)?, &desired).await?
            }
        };
        let mut errors = Vec::new();
        for op in plan::diff_task(&desired, &actual, &self.actual) {
            let rtnl = Rtnl::open(&proxy.ns)?;
            if let Err(error) =
                change_task(&self.context, &self.networks, &rtnl, &proxy.ns, &op).await
            {
                errors.push(error);
            } else if let TaskOp::CreateLink(_, link) = op
                && let PeerNs::Network(vni) = link.peer_ns
            {
                let network = self.actual.networks.entry(vni).or_default();
                network.ports.insert(link.peer, true);
            }
        }
        proxy.links = errors.is_empty().then_some(desired);
        Error::all(errors)
    }

    /// Passes listeners, routes and keys to the proxy, and waits until they are in effect.
    async fn feed_proxy(&mut self, proxy: &mut RunningProxy, routes: Arc<Routes>) -> Result<()> {
        let failed = || Error::io("passing the routes to the proxy");
        let client = ProxyClient::new(&self.context.config.run_dir);
        let mut entries = proxy.companion.entries();
        self.routes.ports.close_others(&mut entries, &routes.ports);
        self.open_route_ports(&mut entries, &routes.ports).await;
        if !entries.contains_key(QUERIES) || proxy.routes.is_none() && !client.path().exists() {
            let listener = listen_unix(client.path()).map_err(failed())?;
            entries.insert(QUERIES.into(), Arc::new(entry_of(String::new(), listener)));
        }
        if proxy.routes.as_ref() != Some(&routes) {
            let mut table = routes.table.clone();
            table
                .routes
                .extend(self.dashboard_route(&proxy.ns, &routes)?);
            entries.insert(TABLE.into(), Arc::new(seal(&table).map_err(failed())?));
        }
        if let Some(keys) = &self.view.route_keys
            && proxy.keys.as_ref() != Some(keys)
        {
            entries.insert(KEYS.into(), Arc::new(seal(&**keys).map_err(failed())?));
        }
        (proxy.routes, proxy.keys) = (Some(routes), self.view.route_keys.clone());
        if proxy.companion.set(entries) {
            proxy.companion.settle().await;
            self.routes.finishing = JoinSet::new();
            self.routes
                .finishing
                .spawn(async move { client.finish().await });
        }
        Ok(())
    }

    /// Opens or closes the dashboard's socket, and returns the route to it.
    fn dashboard_route(&self, ns: &Ns, routes: &Routes) -> Result<Option<proxy::Route>> {
        let sockets = &self.routes.dashboard;
        let Some(mut route) = routes.dashboard.clone() else {
            sockets.send_if_modified(|socket| socket.take().is_some());
            return Ok(None);
        };
        let failed = || Error::io("opening the dashboard's socket");
        let url = route.url();
        let known = sockets.borrow().clone().filter(|socket| socket.url == url);
        let listener = match known {
            Some(socket) => socket.listener,
            None => {
                let fd =
                    ns.run(|| listen_tcp((Ipv4Addr::LOCALHOST, 0).into()).map_err(failed()))?;
                let listener = Arc::new(TcpListener::from(fd));
                sockets.send_replace(Some(DashboardSocket {
                    url,
                    listener: listener.clone(),
                }));
                listener
            }
        };
        route.refuses_plain_tokens = true;
        route.backends = vec![proxy::Backend {
            id: "dashboard".into(),
            address: listener.local_addr().map_err(failed())?,
            network: String::new(),
            tls_name: None,
        }];
        Ok(Some(route))
    }

    /// Takes the proxy's answer to the last change.
    pub fn on_proxy_status(&mut self, status: io::Result<ProxyStatus>) {
        self.routes.refused = match status {
            Ok(status) => status
                .problems
                .iter()
                .map(|problem| message!("its proxy refuses the {problem}"))
                .collect(),
            Err(error) => vec![
                message!("its proxy doesn't answer ({error})"; "see the log of clusterd on that node"),
            ],
        };
        self.report_routes();
    }

    /// Asks the proxy again while it has problems: it may have been replaced.
    pub fn recheck_proxy(&mut self) {
        if !self.routes.refused.is_empty() && self.routes.finishing.is_empty() {
            let client = ProxyClient::new(&self.context.config.run_dir);
            self.routes
                .finishing
                .spawn(async move { client.status().await });
        }
    }

    fn report_routes(&self) {
        let RouteState {
            ports,
            failure,
            refused,
            ..
        } = &self.routes;
        let problems = ports
            .problems()
            .chain(failure.iter().chain(refused).cloned());
        let problems: Vec<Message> = problems.take(PROBLEMS_MAX).collect();
        self.report.send_if_modified(|report| {
            let is_new = report.route_problems != problems;
            report.route_problems = problems;
            is_new
        });
    }
}

async fn report_failing_routes(client: ProxyClient, report: watch::Sender<Report>) {
    loop {
        // A proxy that doesn't answer has ended no failure.
        if let Ok(failing) = client.failing_routes().await {
            set_failing_routes(&report, failing);
        }
        tokio::time::sleep(HEALTH_INTERVAL).await;
    }
}

fn set_failing_routes(report: &watch::Sender<Report>, failing: Vec<(String, proxy::Symptom)>) {
    report.send_if_modified(|report| {
        let is_new = report.failing_routes != failing;
        report.failing_routes = failing;
        is_new
    });
}

/// Listens at `path`, in place of any other socket. Only root can connect.
fn listen_unix(path: &Path) -> io::Result<UnixListener> {
    // Missing before the first proxy.
    let _ = fs::remove_file(path);
    let listener = UnixListener::bind(path)?;
    fs::set_permissions(path, Permissions::from_mode(0o600))?;
    listener.set_nonblocking(true)?;
    Ok(listener)
}
