//! Plans a copy of a stack as one transaction: its record, its services, and the restores that fill its volumes. Pure.

use super::close::{self, Closed, Closer};
use crate::deploy;
use crate::deploy::Author;
use crate::refusal::{OLD_MANAGER, Refusal};
use api::message;
use api::model::{
    ClonedVolume, ClusterVolume, CopyId, Feature, LEVEL_0_5, NodeId, NodeState, Release,
    RestoreData, RestoreOwner, StackClone, StackService, StackSpec, Timestamp,
};
use api::state::{Op, State};
use scheduler::volumes::{observe, put};
use std::collections::BTreeMap;

/// Source of one volume's files.
pub struct Origin {
    pub data: RestoreData,
    pub node: NodeId,
}

/// A copy without its data.
pub struct Draft {
    pub clone: StackClone,
    pub closed: Closed,
}

/// Refuses copies while a node would ignore a part of one.
pub fn check_level(state: &State) -> Result<(), Refusal> {
    let mut nodes = state
        .nodes()
        .values()
        .filter(|node| node.status.state != NodeState::Down)
        .map(|node| &node.description);
    match nodes.find(|node| node.feature_level() < LEVEL_0_5) {
        Some(old) => Err(Refusal::first(
            message!("node {} runs a version without copies of stacks", old.hostname; "run {command}" => machine_upgrade()),
        )),
        None if Feature::CLONES.is_missing_at(state.level()) => {
            Err(Refusal::first(format!("copies of stacks: {OLD_MANAGER}")))
        }
        None => Ok(()),
    }
}

/// Returns a release of a stack, or else its present services, in the form of a file. Leaves the jobs out.
pub fn as_file(state: &State, stack: &str, release: Option<&Release>) -> StackSpec {
    let present = state
        .services_of_stack(stack)
        .map(|service| state.working_spec(service).clone());
    let mut file = StackSpec {
        name: stack.into(),
        ..StackSpec::default()
    };
    for mut spec in release
        .map_or_else(|| present.collect(), |release| release.services.clone())
        .into_iter()
        .filter(|spec| !spec.job)
    {
        let networks = std::mem::take(&mut spec.template.networks).into_iter();
        let networks = networks
            .map(|on| match state.networks().get(&on.network) {
                Some(network) => (network.spec.name.clone(), on.aliases),
                None => (format!("former-{:.6}", on.network.to_string()), on.aliases),
            })
            .collect();
        let files = std::mem::take(&mut spec.template.payloads);
        file.payloads.extend(
            files
                .iter()
                .filter_map(|file| Some(state.payloads().get(&file.payload)?.spec.clone())),
        );
        let payloads = files.into_iter().map(|reference| reference.file).collect();
        file.services.insert(
            spec.name.clone(),
            StackService {
                spec,
                networks,
                payloads,
                ..StackService::default()
            },
        );
    }
    file
}

/// Refuses the names of volumes that exist or that a service awaits: the copy would use them, and remove them at its end.
pub fn check_free(state: &State, copy: &str, volumes: &[ClonedVolume]) -> Result<(), Refusal> {
    let observed = observe(state);
    let is_taken = |name: &String| {
        observed
            .volumes
            .get(name)
            .is_some_and(|volume| !volume.copies.is_empty() || volume.restoring().is_some())
            || !observed.demand.services(name).is_empty()
            || observed.demand.for_rollback.contains(name)
            || state
                .records::<StackClone>()
                .any(|other| other.content.has_volume(name))
            || state
                .nodes()
                .values()
                .any(|node| node.description.shares.contains(name))
    };
    match volumes
        .iter()
        .map(|volume| &volume.name)
        .find(|name| is_taken(name))
    {
        Some(name) => Err(Refusal::taken(
            message!("the copy {copy} needs a new volume {name}, but that name is in use"; "give the copy another name"),
        )),
        None => Ok(()),
    }
}

impl Draft {
    /// Closes a stack, and pairs the copy's volumes with those of the source.
    pub fn new(
        state: &State,
        name: &str,
        mut clone: StackClone,
        file: &StackSpec,
    ) -> Result<Self, Refusal> {
        let closer = Closer {
            state,
            name,
            clone: &clone,
            file,
        };
        let (closed, mut sources) = (closer.close(), BTreeMap::new());
        for old in file.services.values().map(|service| &service.spec) {
            let Some(new) = closed
                .stack
                .services
                .get(&closer.own(&old.name))
                .map(|service| &service.spec)
            else {
                continue;
            };
            for (slot, own) in close::slots(new)
                .flat_map(|slot| std::iter::repeat(slot).zip(close::data(new, slot)))
            {
                let source = close::data(old, slot)
                    .find(|data| data.mount.target == own.mount.target)
                    .map(|data| data.name)
                    .unwrap_or_default();
                if let Some(other) = sources
                    .insert(own.name.clone(), source.clone())
                    .filter(|other| *other != source)
                {
                    return Err(Refusal::first(
                        message!("the copies of {source} and {other} would both be {}", own.name; "leave one of their services out with --without"),
                    ));
                }
            }
        }
        clone.volumes = sources
            .into_iter()
            .map(|(name, source)| ClonedVolume {
                name,
                source,
                copy: None,
            })
            .collect();
        Ok(Self { clone, closed })
    }

    /// Returns the transaction that creates the copy, and the URLs of its routes. A volume without an origin starts empty.
    pub fn begin(
        &self,
        state: &State,
        origins: &[Origin],
        user: String,
        at: Timestamp,
        mut ids: impl FnMut() -> u128,
    ) -> Result<(Vec<Op>, Vec<String>), Refusal> {
        let (stack, mut clone) = (&self.closed.stack, self.clone.clone());
        super::check_name(state, &stack.name)?;
        check_free(state, &stack.name, &clone.volumes)?;
        let author = Author {
            user,
            message: format!("copy of {}", clone.source),
            ..Author::default()
        };
        let (mut ops, reply) = deploy::plan(state, stack, &author, at, &mut ids)?;
        // The volumes of one snapshot, and the present ones of one node, show the same instant.
        let mut groups = BTreeMap::new();
        for volume in &mut clone.volumes {
            let origin = origins
                .iter()
                .find(|origin| origin.data.name == volume.source);
            let last_restore = origin.map(|Origin { data, node }| {
                let id = *groups
                    .entry((node, data.snapshot()))
                    .or_insert_with(|| CopyId(ids()));
                let copy = *volume.copy.insert(CopyId(ids()));
                data.begin(id, copy, *node, RestoreOwner::Itself)
            });
            if last_restore.is_some() {
                let meta = state
                    .volumes()
                    .get(volume.name.as_str())
                    .map(|former| former.meta)
                    .unwrap_or_default();
                ops.push(put(ClusterVolume {
                    name: volume.name.clone(),
                    meta,
                    last_restore,
                    ..ClusterVolume::default()
                }));
            }
        }
        ops.push(state.put_record(&stack.name, clone));
        Ok((ops, reply.urls))
    }
}
