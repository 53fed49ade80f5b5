//! Keeps the commits of a source within their stack. Pure.

mod names;
mod rollback;

pub use rollback::of_release;
pub(super) use rollback::{exceeded, is_deployed};

use crate::shared_names::volumes::{has_prefix, may_be_same, mounted, users};
use crate::updates;
use api::message;
use api::model::{
    BackupOptions, BackupPolicy, Command, KeptPolicy, Message, Mount, MountSource, NetworkMode,
    PayloadKey, Release, SOURCE_TAG, ServiceSpec, StackSource, StackSpec, VolumePolicy,
    is_source_place, registry_of, source_repository,
};
use api::state::State;
use std::collections::{BTreeMap, BTreeSet};

pub(super) use api::model::repository_of as repository;

/// Returns the configurations of all services, now and in the kept releases.
fn specs(state: &State) -> impl Iterator<Item = &ServiceSpec> {
    let released = state
        .records::<Release>()
        .flat_map(|it| &it.content.services);
    state.services().values().map(|it| &it.spec).chain(released)
}

/// The logins of a source: the values of each, by registry.
#[derive(Default, serde::Deserialize)]
struct Logins {
    auths: BTreeMap<String, BTreeMap<String, String>>,
}

/// Returns the registries for which a source has a login.
pub(super) fn registries(source: &StackSource) -> Vec<String> {
    let logins: Logins = serde_json::from_str(&source.secrets.logins.text).unwrap_or_default();
    logins
        .auths
        .keys()
        .map(|it| api::model::registry_at(it).to_owned())
        .collect()
}

/// Returns the repositories of the images that other stacks have built or loaded, or have pulled with a login that the
/// source lacks.
pub fn foreign_images<'a>(
    state: &'a State,
    stack: &str,
    source: &StackSource,
) -> BTreeSet<&'a str> {
    let (mut own, mut foreign) = (BTreeSet::new(), BTreeSet::new());
    let logins: Logins = serde_json::from_str(&source.secrets.logins.text).unwrap_or_default();
    let known = BTreeSet::from_iter(logins.auths.values().flat_map(BTreeMap::values));
    for spec in specs(state) {
        let (container, name) = (
            &spec.template.container,
            repository(&spec.template.container.image),
        );
        let is_local = container
            .pinned_image
            .as_ref()
            .is_some_and(|it| it.digest.is_none());
        let auths = spec.registry_auth.iter();
        let mut secrets =
            auths.flat_map(|it| [&it.password, &it.identity_token, &it.registry_token]);
        let lacks_login = secrets.any(|it| !it.is_empty() && !known.contains(it));
        if spec.stack.as_deref() == Some(stack) {
            own.insert(name);
        } else if is_local || (lacks_login && name.contains('/')) {
            foreign.insert(name);
        }
    }
    foreign.retain(|name| !own.contains(name) && !source.settings.allows("image", name));
    foreign
}

/// Returns the names of a commit's services whose images it wasn't given. It gets those only from their registries.
pub fn with_ungiven_images(state: &State, stack: &StackSpec, source: &StackSource) -> Vec<String> {
    let own = specs(state).filter(|it| it.stack.as_ref() == Some(&stack.name));
    let used = BTreeSet::from_iter(own.map(|it| &it.template.container.image));
    let is_built = |image: &str| {
        let mut names = stack.services.keys();
        names.any(|it| image.starts_with(&format!("{}:{SOURCE_TAG}-", source_repository(it))))
            && !image.contains('@')
    };
    let ungiven = stack.services.iter().filter(|(_, service)| {
        let image = &service.spec.template.container.image;
        // A source of an earlier release could move to another tag.
        let is_other_tag = |it: &&String| repository(it) == repository(image);
        !used.contains(image)
            && (source.is_closed || image.contains('@') || !used.iter().any(is_other_tag))
            && !is_built(image)
            && !source.settings.allows("image", repository(image))
    });
    ungiven.map(|(name, _)| name.clone()).collect()
}

/// Returns the refusal of an image that a node may have, and that its registry doesn't give to a source.
pub fn ungiven_image(stack: &str, source: &StackSource, image: &str, reason: &Message) -> Message {
    let reason =
        super::plan::with_login_cure(reason.clone(), &reason.login_registries(), stack, source);
    let wanted = format!("image:{}", repository(image));
    let command = allow_command(stack, source.settings.allowed.iter().chain([&wanted]));
    message!(
        "{} may use only what belongs to its stack: not the image {image}, unless its registry has it ({reason})", source.settings.any_commit();
        "change the {},", source.settings.noun();
        "or as an administrator who trusts it run {command}" => command
    )
}

struct Check<'a> {
    state: &'a State,
    stack: &'a StackSpec,
    source: &'a StackSource,
    /// Volumes that have driver options on a node.
    with_options: &'a BTreeSet<String>,
    /// Refusals, each with the value of `--allow` that lifts it.
    problems: BTreeSet<(String, String)>,
}

/// Returns the command that gives a source these exceptions.
pub fn allow_command<'a>(stack: &str, allowed: impl Iterator<Item = &'a String>) -> Command {
    Command::stack_allow(stack, api::model::Quoted(allowed.cloned().collect()))
}

/// Returns the command that allows the commit in progress to affect data, unless an administrator has run it.
pub fn allow_commit_command(stack: &str, source: &StackSource) -> Option<Command> {
    let (commit, allowed) = (
        source.running().map_or("", |run| &run.commit),
        &source.settings.allowed,
    );
    let mut ids = allowed.iter().filter_map(|it| it.strip_prefix("commit:"));
    // The sender of an upload could find two archives whose shorter ids are equal.
    let digits = if source.settings.uploads { 40 } else { 12 };
    let this = format!("commit:{commit:.digits$}");
    let others = allowed.iter().filter(|text| !text.starts_with("commit:"));
    (!ids.any(|id| id.len() >= 7 && commit.starts_with(id)))
        .then(|| allow_command(stack, others.chain([&this])))
}

/// Returns all that a commit's stack may not have, with the cure.
pub fn problems(
    state: &State,
    stack: &StackSpec,
    source: &StackSource,
    with_options: &BTreeSet<String>,
) -> Option<Message> {
    let mut check = Check {
        state,
        stack,
        source,
        with_options,
        problems: BTreeSet::new(),
    };
    // All fields are named, so that a new one doesn't compile without its check.
    #[rustfmt::skip]
    let StackSpec { only: _, inactive: _, backup_all: _, auto_update, networks, external_networks, volumes, payloads, external_payloads, services, policies, name: _ } = stack;
    for name in networks.keys().chain(external_networks) {
        let is_declared = networks.contains_key(name);
        let owner = state
            .network_by_name(name)
            .map(|it| it.spec.stack.as_deref());
        check.object("network", name, is_declared, owner);
    }
    let declared = payloads.iter().map(|it| (it.key(), true));
    for (key, is_declared) in
        declared.chain(external_payloads.iter().map(|key| (key.clone(), false)))
    {
        check.payload(&key, is_declared);
    }
    // The policy of a path follows from a mount, which has its own check.
    let mounts = services
        .values()
        .flat_map(|service| &service.spec.template.container.mounts);
    let binds: BTreeSet<&str> = mounts.filter_map(Mount::bind_root).collect();
    for name in volumes.keys().chain(policies.keys()) {
        if !binds.contains(name.as_str()) {
            check.volume(name);
        }
    }
    for (volume, policy) in policies {
        let VolumePolicy {
            backup,
            standby: _,
            skips_backup: _,
            ended_backup,
        } = policy;
        // No Compose file has this field, and its `load` would run in the volume's service.
        if ended_backup.is_some() {
            check.require_exactly(format!("not the ended backups of {volume}"), "power".into());
        }
        backup.iter().for_each(|it| check.backup(volume, it));
    }
    if auto_update
        .iter()
        .any(|policy| updates::is_too_frequent(state, &stack.name, policy))
    {
        let text = "not automatic updates more often than hourly";
        check.require_exactly(text.into(), "power".into());
    }
    let foreign = foreign_images(state, &stack.name, source);
    for service in services.values() {
        check.service(&service.spec);
        check.image(&service.spec, &foreign);
        for (network, aliases) in &service.networks {
            check.dns_names(&service.spec, network, aliases);
        }
    }
    let needs_power = check
        .problems
        .iter()
        .any(|(_, exception)| exception == "power");
    let (texts, command) = check.result()?;
    if needs_power && source.settings.uploads {
        return Some(message!(
            "an upload may use only what belongs to its stack: {texts}";
            "a token never gets root access to a node, so move that service to a stack that an administrator deploys"
        ));
    }
    Some(message!(
        "{} may use only what belongs to its stack: {texts}", source.settings.any_commit();
        "change the {},", source.settings.noun();
        "or as an administrator who trusts it run {command}" => command
    ))
}

/// Returns the volumes to which a stack gives driver options, now or in a kept release.
pub fn given_options<'a>(state: &'a State, stack: &'a str) -> impl Iterator<Item = &'a str> {
    let own = specs(state).filter(move |spec| spec.stack.as_deref() == Some(stack));
    own.flat_map(mounted)
        .filter(|(_, mount)| mount.has_plugin() || !mount.options.driver_opts.is_empty())
        .map(|(name, _)| name)
}

impl Check<'_> {
    /// Returns the refusals, if there are any, and the command that lifts them.
    fn result(self) -> Option<(String, Command)> {
        let (texts, allowed): (Vec<_>, BTreeSet<_>) = self.problems.into_iter().unzip();
        let command = allow_command(
            &self.stack.name,
            self.source.settings.allowed.iter().chain(&allowed),
        );
        (!texts.is_empty()).then(|| (texts.join(", "), command))
    }

    /// Refuses something unless the source has this very exception. A wildcard doesn't count.
    fn require_exactly(&mut self, text: String, exception: String) {
        if !self.source.settings.allowed.contains(&exception) {
            self.problems.insert((text, exception));
        }
    }

    fn payload(&mut self, key: &PayloadKey, is_declared: bool) {
        let owner = self
            .state
            .payloads_named(key)
            .next()
            .map(|it| it.spec.stack.as_deref());
        self.object(key.kind.as_str(), &key.name, is_declared, owner);
    }

    /// Checks a volume that keeps the options of its creation, such as a bind, although its mount names none.
    fn kept_options(&mut self, name: &str) {
        let is_same = |other: &str| may_be_same(name, other);
        if self.source.settings.allows_power() || !self.with_options.iter().any(|it| is_same(it)) {
            return;
        }
        // An administrator has created a volume that the stack mounts and never gave options.
        let mut deployed = self
            .state
            .services_of_stack(&self.stack.name)
            .flat_map(|it| mounted(&it.spec));
        if !deployed.any(|(own, _)| own == name)
            || given_options(self.state, &self.stack.name).any(is_same)
        {
            self.require_exactly(
                format!("not the volume {name} (it was created with driver options)"),
                format!("volume:{name}"),
            );
        }
    }

    fn is_own(&self, owner: Option<&str>) -> bool {
        owner == Some(&self.stack.name)
    }

    /// Returns true if a name begins with the stack's, and with that of no other stack that is longer.
    fn has_own_prefix(&self, name: &str) -> bool {
        let begins = |stack: &str| has_prefix(name, stack);
        let own = &self.stack.name;
        begins(own)
            && !self
                .state
                .stacks()
                .keys()
                .any(|other| other.len() > own.len() && begins(other))
    }

    fn require(&mut self, is_own: bool, kind: &str, name: &str) {
        if !is_own && !self.source.settings.allows(kind, name) {
            self.problems
                .insert((format!("not the {kind} {name}"), format!("{kind}:{name}")));
        }
    }

    /// `owner` is the stack of the object that has this name now.
    fn object(&mut self, kind: &str, name: &str, is_declared: bool, owner: Option<Option<&str>>) {
        let is_own = owner.map_or(is_declared && self.has_own_prefix(name), |it| {
            self.is_own(it)
        });
        self.require(is_own, kind, name);
    }

    fn volume(&mut self, name: &str) {
        let may_be = |other: &str| may_be_same(name, other);
        let others = self
            .state
            .services()
            .values()
            .filter(|it| !self.is_own(it.spec.stack.as_deref()));
        let used = others
            .flat_map(|it| mounted(&it.spec))
            .map(|(name, _)| name);
        let stacks = self
            .state
            .stacks()
            .values()
            .filter(|it| it.name != self.stack.name);
        let mut foreign = used.chain(stacks.flat_map(|it| &it.volumes).map(String::as_str));
        // Another service may mount a volume that this stack has had all along.
        let stored = self.state.stacks().get(&*self.stack.name);
        let is_known = stored.is_some_and(|it| it.volumes.iter().any(|own| own == name))
            || specs(self.state)
                .filter(|it| self.is_own(it.stack.as_deref()))
                .flat_map(mounted)
                .any(|(own, _)| own == name);
        // A removed stack `shop_old` leaves volumes such as `shop_old_data`.
        let is_left = |other: &str| {
            may_be(other)
                && other
                    .get(self.stack.name.len() + 1..)
                    .is_some_and(|rest| rest.contains('_'))
        };
        // The reverse: the stack `shop` has left `shop_old_data`, and this one is `shop_old`.
        let is_inherited = users(self.state, name).next().is_some()
            && !users(self.state, name).any(|user| has_prefix(user, &self.stack.name));
        // A later stack whose name also fits the volume's doesn't take it from the only stack that declares it.
        let declaring = self
            .state
            .stacks()
            .values()
            .filter(|stack| stack.volumes.iter().any(|own| own == name));
        let is_declared = has_prefix(name, &self.stack.name)
            && declaring.map(|stack| &stack.name).eq([&self.stack.name]);
        let is_own = (is_declared || self.has_own_prefix(name))
            && (is_known
                || !(is_inherited
                    || foreign.any(may_be)
                    || self.state.volumes().keys().any(|it| is_left(it))));
        self.require(is_own, "volume", name);
    }

    /// Returns true for a relative path of the stack, or for the folder that it had before the stack was linked.
    fn is_own_path(&self, mount: &Mount) -> bool {
        let MountSource::Bind(path) = &mount.source else {
            return false;
        };
        let services = self.state.services_of_stack(&self.stack.name);
        let mut deployed = services.flat_map(|it| &it.spec.template.container.mounts);
        let is_data_file = self.state.nodes_with_data_file(path).next().is_some();
        let is_kept = |old: &Mount| {
            (old.project_kind().is_data() || is_data_file)
                && old.source == mount.source
                && old.bind_root() == mount.bind_root()
        };
        mount.options.propagation.is_none()
            && ((is_source_place(&self.stack.name, path) && mount.bind_root() == Some(path))
                || deployed.any(is_kept))
    }

    fn backup(&mut self, volume: &str, backup: &BackupPolicy) {
        #[rustfmt::skip]
        let BackupPolicy { before_release: _, skips_releases: _, repository, options, schedule: _, keep: _, point_in_time_ms, rehearse: _ } = backup;
        #[rustfmt::skip]
        let BackupOptions { service, before, after, dump, load, check: _, stop, timeout_ms: _, max_pause_ms: _, archive_every_ms: _, binds: _ } = options;
        let state = self.state;
        let stored = state
            .stacks()
            .get(&*self.stack.name)
            .into_iter()
            .flat_map(|it| it.policies.values());
        let kept = state
            .records::<KeptPolicy>()
            .filter(|it| it.content.stack == self.stack.name);
        let mut used = stored
            .chain(kept.map(|it| &it.content.policy))
            .flat_map(|it| &it.backup);
        let is_used = used.any(|it| it.repository == *repository);
        self.require(is_used, "repository", repository);
        if !service.is_empty() {
            self.require(
                self.stack.services.contains_key(service),
                "service",
                service,
            );
        }
        // Without a service, the commands run in the one that writes the volume.
        if *stop
            || !load.is_empty()
            || point_in_time_ms.is_some()
            || (service.is_empty() && [before, after, dump].iter().any(|it| !it.is_empty()))
        {
            for writer in state
                .writers_of(volume)
                .filter(|it| it.spec.template.one_off.is_none())
            {
                self.require(
                    self.is_own(writer.spec.stack.as_deref()),
                    "service",
                    &writer.spec.name,
                );
            }
        }
    }

    fn power(&self, spec: &ServiceSpec) -> Option<&'static str> {
        let mut spec = spec.clone();
        let template = &mut spec.template;
        template
            .container
            .mounts
            .retain(|mount| !self.is_own_path(mount));
        let is_sibling = |name: &String| self.stack.services.contains_key(name);
        if matches!(&template.network_mode, NetworkMode::Service(name) if is_sibling(name)) {
            template.network_mode = NetworkMode::None;
        }
        template
            .container
            .pid_service
            .take_if(|name| is_sibling(name));
        template
            .container
            .ipc_service
            .take_if(|name| is_sibling(name));
        spec.outreach()
    }

    fn image(&mut self, spec: &ServiceSpec, foreign_images: &BTreeSet<&str>) {
        let container = &spec.template.container;
        let image = repository(&container.image);
        // The start of an id names any image of a node.
        let is_id = image == "sha256" || container.image.bytes().all(|b| b.is_ascii_hexdigit());
        // A deploy without a login keeps the stored one, which an admin may have given.
        let stored = self.state.service_by_name(&spec.name).map(|it| &it.spec);
        let borrows_login = spec.registry_auth.is_none()
            && stored.is_some_and(|it| {
                let old = &it.template.container.image;
                it.registry_auth
                    .as_ref()
                    .is_some_and(|it| *it != Default::default())
                    && registry_of(old) == registry_of(&container.image)
                    && repository(old) != image
            });
        self.require(
            !is_id && !borrows_login && !foreign_images.contains(image),
            "image",
            image,
        );
    }

    fn service(&mut self, spec: &ServiceSpec) {
        if let Some(power) = self
            .power(spec)
            .filter(|_| !self.source.settings.allows_power())
        {
            self.problems.insert((
                format!("not a service that {power} ({})", spec.name),
                "power".into(),
            ));
        }
        for (name, mount) in mounted(spec) {
            self.volume(name);
            if !mount.has_plugin() && mount.options.driver_opts.is_empty() {
                self.kept_options(name);
            }
        }
        for route in &spec.routes {
            self.route(route);
            if let Some(auth) = &route.forward_auth {
                let names = [
                    format!("{}_{}", self.stack.name, auth.service),
                    auth.service.clone(),
                ];
                self.require(
                    names.iter().any(|it| self.stack.services.contains_key(it)),
                    "service",
                    &auth.service,
                );
            }
        }
    }
}

#[cfg(test)]
mod tests;
