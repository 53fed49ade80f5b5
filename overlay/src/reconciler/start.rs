//! Start: checks the machine and takes over the host's side of what an earlier daemon left.

use super::{
    context::{Context, TASK_PREFIX},
    encryption::EncryptionState,
    ingress::IngressState,
    network_netns::NetworkNamespaces,
    problems::Problems,
    state::State,
};
use crate::{
    Config, Error, LocalNetworks, Report, Result, View,
    dns::{server::Shared, upstream::Upstream, zone::Zones},
    linux::{
        HostTable, HostThread, IngressTable, IpForwarding, Ns, Rtnl, address_of, blocking,
        host_routes, kernel_features, mounted_ids, probe, read_host_links,
    },
    network_companion::{NetworkCompanion, saved_names},
    plan::{self, FIRST_IF, GATEWAY_BRIDGE, GATEWAY_IF, NodeParams, NodeState},
};
use arc_swap::ArcSwap;
use ipnet::Ipv4Net;
use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    net::Ipv4Addr,
    sync::{Arc, Mutex},
};
use tokio::{sync::watch, task::JoinSet, time::Instant};

impl State {
    /// Checks the machine, then sets up the gateway bridge and the host's table.
    pub async fn start(
        config: Config,
        local: Option<Arc<LocalNetworks>>,
        report: watch::Sender<Report>,
    ) -> Result<Self> {
        let host = Ns::current()?;
        let thread = Arc::new(HostThread::start(host.clone())?);
        let rtnl = Rtnl::open(&host)?;
        let underlay_mtu = probe(&config, &rtnl, &thread).await?;
        let pool = gateway_pool(&config, &rtnl).await?;
        let netns_dir = config.run_dir.join("netns");
        fs::create_dir_all(&netns_dir)
            .map_err(Error::io(format!("creating {}", netns_dir.display())))?;
        let dns = Arc::new(Shared {
            zones: ArcSwap::from_pointee(Zones::new()),
            upstream: Upstream::new(config.resolv_conf.clone(), thread.clone()),
        });
        let mut known = Report {
            uplink_mtu: underlay_mtu,
            ..Report::default()
        };
        let encryption = EncryptionState::start(&config, &rtnl, &mut known).await?;
        report.send_replace(known);
        let params = NodeParams {
            vtep: config.vtep,
            local_addr: config.local_addr,
            vxlan_port: config.vxlan_port,
            uplink_mtu: underlay_mtu,
            underlay_mtu,
            pool,
            kernel: blocking(kernel_features).await?,
            encrypts_all: false,
        };
        if let Some(local) = &local {
            local.set_nat_addr(params.nat_addr()).await?;
        }
        let context = Arc::new(Context {
            params,
            table: Arc::new(Mutex::new(HostTable::new(host.clone(), params))),
            forwarding: IpForwarding::new(host.clone(), &config.run_dir),
            netns_dir,
            host: host.clone(),
            rtnl: Arc::new(rtnl),
            thread,
            config,
        });
        let run_dir = &context.config.run_dir;
        let mut state = Self {
            companion: match &local {
                Some(local) => local.companion.clone(),
                None => Arc::new(NetworkCompanion::open(host.clone(), run_dir).await),
            },
            saved_names: saved_names::Writer::start(run_dir),
            unclaimed_addrs: unclaimed_addrs(&context).await?,
            last_gateway_addr: plan::gateway_of(pool),
            tasks: BTreeMap::new(),
            local,
            guests: BTreeMap::new(),
            networks: NetworkNamespaces::new(),
            actual: NodeState::default(),
            inherited: NodeState::default(),
            view: Arc::new(View::default()),
            zones_view: Arc::new(View::default()),
            dns,
            ingress: IngressState::new(IngressTable::new(host)),
            guards: Default::default(),
            port_guards: Vec::new(),

            routes: Default::default(),
            encryption,
            ipv6_ports: BTreeMap::new(),
            jobs: JoinSet::new(),
            pending: Vec::new(),
            adoption_finished: false,
            firewalls: None,
            problems: Problems::new(report.clone()),
            report,
            next_resync: Instant::now() + context.config.resync_every,
            vip_pause_end: Instant::now(),
            are_vips_behind: false,
            context,
        };
        state.adopt_host().await?;
        Ok(state)
    }

    /// Takes over the host's links and published ports. The table is replaced, with the same entries,
    /// because an older version of the daemon may have created it.
    async fn adopt_host(&mut self) -> Result<()> {
        self.actual.host = read_host_links(&self.context.rtnl).await?;
        let rules = self
            .with_table(|table| table.rules())
            .await?
            .unwrap_or_default();
        self.with_table({
            let rules = rules.clone();
            move |table| table.reset(&rules)
        })
        .await?;
        // The same nodes may send until a view names others.
        let data_path = &mut Arc::make_mut(&mut self.view).data_path;
        data_path.members.clone_from(&rules.members);
        self.actual.host.rules = Some(rules);
        self.inherited.host = self.actual.host.clone();
        let mut desired = plan::desired(&self.context.params, &self.view, []);
        plan::keep_inherited(&mut desired, &self.inherited);
        // Forces the gateway to be set up again: its kernel parameters are not part of the state read.
        self.actual.host.gateway = None;
        // Every task needs all of this, so a failure is fatal.
        Error::all(self.apply_diff(&desired).await)
    }
}

/// Returns the subnet of the existing gateway bridge, or else the first candidate that fits this host.
async fn gateway_pool(config: &Config, rtnl: &Rtnl) -> Result<Ipv4Net> {
    if let Some(addr) = address_of(rtnl, GATEWAY_BRIDGE).await? {
        return Ok(addr.trunc());
    }
    let routes = host_routes(rtnl).await?;
    match config.gateway_pools[..] {
        [chosen] => plan::check_pool(chosen, &routes, config.local_addr),
        _ => plan::choose_pool(&config.gateway_pools, &routes),
    }
}

/// Returns the gateway addresses of the tasks that an earlier daemon left.
async fn unclaimed_addrs(context: &Context) -> Result<BTreeSet<Ipv4Addr>> {
    let veths = read_host_links(&context.rtnl).await?.veths;
    let mut addrs: BTreeSet<Ipv4Addr> = veths.into_values().flatten().collect();
    for id in mounted_ids(&context.netns_dir, TASK_PREFIX)? {
        let path = context.netns_dir.join(format!("{TASK_PREFIX}{id}"));
        let opened = blocking(move || Ns::open(&path)).await;
        // A file that is no namespace has no address. It is removed later.
        let Ok(ns) = opened else { continue };
        let rtnl = Rtnl::open(&ns)?;
        for name in [GATEWAY_IF, FIRST_IF] {
            if let Ok(Some(addr)) = address_of(&rtnl, name).await {
                addrs.insert(addr.addr());
            }
        }
    }
    Ok(addrs)
}
