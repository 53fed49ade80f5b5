//! Turns a restored state into that of a cluster whose machines are gone: the workers that don't answer are given up, and
//! each volume with a backup waits for its data.

use super::rehearsal::{self, LeftOut};
use super::{RecoverError, Restored, alone, is_there};
use api::model::{
    AwaitedCopy, ClusterVolume, ContainerSpec, NodeId, RecordKind, Repository, Role, StackClone,
    Timestamp, VolumePolicy, is_folder,
};
use api::proto::VolumeSnapshot;
use api::state::{Op, State, Transaction};
use futures_util::future::join_all;
use planner::deploy::{cluster_at, removed_stack};
use planner::refusal::Refusal;
use planner::repositories::generation;
use raft_store::recover::NewStore;
use scheduler::volumes::backups::{current_copies, writers};
use scheduler::volumes::{observe, plugin_of, policies, put};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The cluster's snapshots of volumes in the repository of the restore.
pub(crate) struct Found<'a> {
    pub repository: &'a str,
    /// The oldest first.
    pub snapshots: &'a [VolumeSnapshot],
    /// Time of the restored state.
    pub state_at: i64,
    /// Host names of the nodes that were given up.
    pub lost: BTreeSet<&'a str>,
}

/// The result of [`Restored::return_to`].
pub struct Returned {
    at: Timestamp,
    /// Volumes that had no data at that time.
    later_volumes: BTreeSet<String>,
    /// One line for each stack.
    pub lines: Vec<String>,
}

fn unreachable_time(refusal: Refusal) -> RecoverError {
    RecoverError::Time(refusal.text.to_string())
}

impl Restored {
    /// Gives each stack the release of a time. Call it before [`Self::await_data`].
    ///
    /// # Errors
    /// If the release or the data of that time is gone.
    pub fn return_to(
        &mut self,
        at: Timestamp,
        snapshots: &[VolumeSnapshot],
        now: Timestamp,
    ) -> Result<Returned, RecoverError> {
        cluster_at::check_time(&self.state(), at).map_err(unreachable_time)?;
        let mut returned = Returned {
            at,
            later_volumes: BTreeSet::new(),
            lines: Vec::new(),
        };
        for stack in cluster_at::stacks(&self.state(), at) {
            let (revival, _) =
                removed_stack::revive(&self.state(), &stack, now).map_err(unreachable_time)?;
            self.apply(revival, now)?;
            let planned = cluster_at::plan(&self.state(), &stack, snapshots, at, now, rand::random)
                .map_err(unreachable_time)?;
            self.apply(planned.ops, now)?;
            returned.lines.push(planned.text);
            returned.later_volumes.extend(planned.later_volumes);
        }
        Ok(returned)
    }

    /// Lets the volumes wait for their data of that time. Call it after [`Self::await_data`].
    ///
    /// # Errors
    /// If workers are left, whose volumes would keep their present data.
    pub fn await_data_of(
        &mut self,
        returned: &Returned,
        now: Timestamp,
    ) -> Result<(), RecoverError> {
        if !self.kept.is_empty() {
            return Err(RecoverError::Time(format!(
                "--at can't return the data of workers that still run ({}); restore without it, and then roll each stack back with --data --at",
                self.kept.join(", ")
            )));
        }
        let state = self.state();
        let observed = observe(&state);
        let mut ops = Vec::new();
        for volume in state
            .volumes()
            .values()
            .filter(|volume| !volume.awaited.is_empty())
        {
            if returned.later_volumes.contains(&volume.name)
                || observed.demand.services(&volume.name).is_empty()
            {
                continue;
            }
            let mut volume = ClusterVolume::clone(volume);
            for awaited in &mut volume.awaited {
                awaited.at = Some(returned.at);
            }
            ops.push(put(volume));
        }
        self.apply(ops, now)
    }

    fn state(&self) -> State {
        State::from_tables(self.fresh.tables.clone())
    }

    /// Returns the workers whose machines accept no connection.
    pub async fn silent_workers(&self) -> Vec<NodeId> {
        let own = &self.fresh.own;
        let nodes = self.fresh.tables.nodes.iter();
        let probes = nodes
            .filter(|it| it.spec.role == Role::Worker)
            .map(|node| async move {
                let addr = format!("{}:{}", node.addr, node.port);
                (addr == own.addr || !is_there(&addr).await).then_some(node.id)
            });
        join_all(probes).await.into_iter().flatten().collect()
    }

    /// Returns the containers of all services, with their previous configurations.
    #[must_use]
    pub fn containers(&self) -> Vec<ContainerSpec> {
        let templates = (self.fresh.tables.services.iter()).flat_map(|it| it.templates());
        templates.map(|it| it.container.clone()).collect()
    }

    /// Gives the `silent` workers up, and makes volumes wait for their data. `source` has the id and key of the repository, and the
    /// location and credentials that have opened it. `snapshots` are the cluster's, the oldest first.
    ///
    /// # Errors
    /// If the state refuses a change.
    pub fn await_data(
        &mut self,
        source: &Repository,
        snapshots: &[VolumeSnapshot],
        silent: &[NodeId],
        at: Timestamp,
    ) -> Result<(), RecoverError> {
        let own = self.identity.node;
        let state = State::from_tables(self.fresh.tables.clone());
        let repository = relocated(&state, source, own);
        let name = repository.name.clone();
        let mut left = alone(&state, &[], own, silent, at, false)?;
        left.ops.push(Op::PutRepository(Box::new(repository)));
        // Copies of stacks have no backup.
        left.ops.extend(state.records::<StackClone>().map(|stored| {
            state.put_record(
                stored.name,
                StackClone {
                    expires_at: at,
                    ..stored.content.clone()
                },
            )
        }));
        self.apply(left.ops, at)?;
        self.kept = left.kept;
        self.dropped.extend(left.dropped);
        self.dropped.sort();
        self.dropped.dedup();

        let mut snapshots = snapshots.to_vec();
        snapshots.sort_by_key(|it| (generation(&state, it), it.at));
        let hostnames = self.dropped.iter().filter_map(|it| it.rsplit_once(' '));
        let found = Found {
            repository: &name,
            snapshots: &snapshots,
            state_at: self.header.created_at,
            lost: hostnames.map(|(hostname, _)| hostname).collect(),
        };
        let volumes = awaiting(&State::from_tables(self.fresh.tables.clone()), &found);
        self.apply(volumes.into_iter().map(put).collect(), at)
    }

    /// Returns all nodes of the backup.
    #[must_use]
    pub fn former_nodes(&self) -> Vec<NodeId> {
        let ids = self.fresh.tables.nodes.iter().map(|node| node.id);
        ids.filter(|id| *id != self.identity.node).collect()
    }

    /// Cuts the cluster off from the original, which still runs: it calls none of its machines, saves no scheduled backups,
    /// sends no alerts, and its tasks can't connect to the outside. Removes the services that can't be isolated, and returns
    /// them. Call it after [`Self::await_data`].
    ///
    /// # Errors
    /// If the state refuses a change.
    pub fn rehearse(&mut self, at: Timestamp) -> Result<Vec<LeftOut>, RecoverError> {
        let left_out = rehearsal::left_out(&self.state());
        let mut ops: Vec<Op> = left_out
            .iter()
            .map(|service| Op::RemoveService(service.id))
            .collect();
        ops.extend(self.former_nodes().into_iter().map(Op::RemoveNode));
        self.apply(ops, at)?;
        let tables = &mut self.fresh.tables;
        if let Some(cluster) = &mut tables.cluster {
            let recovery = &mut Arc::make_mut(cluster).recovery;
            recovery.is_rehearsal = true;
            recovery.former.clear();
            (recovery.schedule, recovery.failure) = (None, None);
        }
        for service in &mut tables.services {
            rehearsal::keep_logs_local(Arc::make_mut(service));
        }
        for stack in &mut tables.stacks {
            let stack = Arc::make_mut(stack);
            stack
                .policies
                .values_mut()
                .for_each(VolumePolicy::end_backups);
            stack.auto_update = None;
        }
        let outward = [
            RecordKind::Alert,
            RecordKind::DnsZone,
            RecordKind::StackSource,
            RecordKind::KeptPolicy,
            RecordKind::RemovedStack,
        ];
        (tables.records).retain(|record| !outward.contains(&record.body.kind()));
        Ok(left_out)
    }

    fn apply(&mut self, ops: Vec<Op>, at: Timestamp) -> Result<(), RecoverError> {
        let NewStore {
            tables,
            index,
            term,
            own,
        } = &self.fresh;
        if !ops.is_empty() {
            let change = Transaction { at, ops };
            self.fresh = NewStore::new(tables.clone(), index + 1, *term, own.clone(), change)?;
        }
        Ok(())
    }
}

/// Returns the state's repository with the location and credentials that work now.
fn relocated(state: &State, source: &Repository, own: NodeId) -> Repository {
    let mut all = state.repositories().values();
    // The snapshots may have been copied to a repository that the cluster never had.
    let old = all.find(|it| it.id == source.id).map_or_else(
        || Repository {
            name: format!("restored-{:.8}", source.id),
            ..Repository::default()
        },
        |old| Repository::clone(old),
    );
    let is_shared = old.node.is_none() && old.location == source.location;
    let is_own = !source.location.starts_with("s3:") && !is_shared;
    let node = state.nodes().get(&own).filter(|_| is_own);
    Repository {
        name: old.name,
        meta: old.meta,
        checked: None,
        node: node.map(|node| node.id),
        hostname: node
            .map(|it| it.description.hostname.clone())
            .unwrap_or_default(),
        ..source.clone()
    }
}

/// Returns the volumes that have lost copies with a backup, each with those copies. Pure.
pub(crate) fn awaiting(state: &State, found: &Found<'_>) -> Vec<ClusterVolume> {
    let (observed, policies) = (observe(state), policies(state));
    let fenced = state.cluster().map(|cluster| &cluster.recovery.fenced);
    let is_gone =
        |id| !state.nodes().contains_key(&id) || fenced.is_some_and(|it| it.contains(&id));
    // The latest snapshot of each copy, by volume.
    let mut latest: BTreeMap<&str, BTreeMap<&str, &VolumeSnapshot>> = BTreeMap::new();
    latest.extend(
        observed
            .volumes
            .keys()
            .chain(policies.keys())
            .map(String::as_str)
            .chain(observed.demand.names())
            .map(|it| (it, [].into())),
    );
    for snapshot in found.snapshots {
        for part in &snapshot.parts {
            latest
                .entry(&part.name)
                .or_default()
                .insert(&part.copy, snapshot);
        }
    }
    let waiting = latest.into_iter().filter_map(|(name, here)| {
        let new = || ClusterVolume {
            name: name.to_owned(),
            ..ClusterVolume::default()
        };
        let volume = observed.volumes.get(name).cloned().unwrap_or_else(new);
        let services = observed.demand.services(name);
        let is_global = services.iter().any(|it| it.spec.mode.replicas().is_none());
        let scheduled = policies
            .get(name)
            .and_then(|it| Some(&*it.backup.as_ref()?.repository));
        let is_other =
            |it: &&str| *it != found.repository && state.repositories().contains_key(*it);
        let copies = current_copies(&observed, &volume);
        // The state may be from the middle of a restore to a time, whose code it has. A later snapshot shows the end of that restore.
        let mut at = volume.awaited.iter().find_map(|unfinished| unfinished.at);
        if here.values().any(|snapshot| snapshot.at > found.state_at) {
            at = None;
        }
        let mut awaited = Vec::new();
        let mut add = |copy: &str, hostname: &str, from, (repository, snapshot): (&str, &str)| {
            awaited.push(AwaitedCopy {
                copy: copy.into(),
                hostname: hostname.into(),
                from,
                repository: repository.into(),
                snapshot: snapshot.into(),
                to: None,
                at,
            });
        };
        for (copy, lost) in copies.iter().filter(|(_, it)| is_gone(it.node)) {
            let own = here
                .iter()
                .filter(|(it, _)| copy.is_empty() || **it == copy);
            let own = own.map(|(_, snapshot)| *snapshot).max_by_key(|it| it.at);
            let last = volume.backups_of(copy).and_then(|it| it.last.as_ref());
            let newer = last.filter(|last| own.is_none_or(|own| last.at.0 > own.at));
            let others = scheduled.into_iter().chain(newer.map(|it| &*it.repository));
            let source = others.filter(is_other).map(|it| (it, ""));
            let source = source
                .chain(own.map(|it| (found.repository, &*it.id)))
                .next();
            if let Some(source) = source {
                add(copy, &lost.hostname, Some(lost.node), source);
            }
        }
        // The state has no copies of global services' lost nodes, nor those that came after it.
        if copies.is_empty() || is_global {
            let is_there = |hostname: &str| {
                let mut workers = state
                    .nodes()
                    .values()
                    .filter(|it| it.spec.role == Role::Worker);
                workers.any(|it| it.description.hostname == hostname && !is_gone(it.id))
                    || copies.iter().any(|(_, it)| it.hostname == hostname)
            };
            for (copy, snapshot) in here.iter().filter(|(_, it)| !is_there(&it.hostname)) {
                let was_used = !services.is_empty() && found.lost.contains(&*snapshot.hostname);
                // Each node with the repository's key can write snapshots, so none may name a folder of its choice.
                let is_new =
                    snapshot.at > found.state_at && (!services.is_empty() || !is_folder(name));
                if was_used || is_new {
                    add(
                        copy,
                        &snapshot.hostname,
                        None,
                        (found.repository, &snapshot.id),
                    );
                }
            }
            match scheduled.filter(is_other) {
                Some(other) if is_global => {
                    let is_listed = |host: &str| here.values().any(|it| it.hostname == host);
                    for host in found.lost.iter().filter(|host| !is_listed(host)) {
                        add(host, host, None, (other, ""));
                    }
                }
                Some(other) if here.is_empty() => add("", "a lost node", None, (other, "")),
                _ => {}
            }
        }
        // Unlike those of replicas, the tasks of a global service wait for no copy of their own.
        let keeps_data = writers(&observed, name).iter().any(|it| {
            it.spec.mode.replicas().is_none() && !it.spec.template.placement.ignore_volumes
        });
        let is_plain = !is_folder(name) && plugin_of(state, name).is_none();
        let is_cache = policies.get(name).is_some_and(|it| it.skips_backup);
        if awaited.is_empty() && keeps_data && is_plain && !is_cache && !found.lost.is_empty() {
            awaited.push(AwaitedCopy {
                copy: String::new(),
                hostname: "a lost node".into(),
                from: None,
                repository: String::new(),
                snapshot: String::new(),
                to: None,
                at: None,
            });
        }
        (awaited != volume.awaited).then(|| ClusterVolume {
            awaited,
            ..volume.clone()
        })
    });
    waiting.collect()
}
