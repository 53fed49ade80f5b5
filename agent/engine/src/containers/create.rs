//! Creation of a container.

use super::image_defaults;
use crate::error::blocking;
use crate::handle::{Table, create_dir, named};
use crate::record::{Config, NetworkMode, Record};
use crate::{Container, Engine, Error, RestartPolicy, Result, names};
use agent::shared::{ANONYMOUS_LABEL, cgroup_limits};
use api::model::MountSource;
use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

impl Engine {
    /// Creates a container with its volumes. Fails with [`Error::NotFound`] only if the image is missing, which clients then
    /// pull.
    pub async fn create(&self, name: Option<&str>, mut config: Config) -> Result<Arc<Container>> {
        let (images, reference) = (self.parts.images.clone(), config.spec.image.clone());
        let image = blocking(move || {
            let found = images
                .resolve(&reference)
                .map_err(|error| Error::Invalid(error.full()))?;
            found.ok_or_else(|| Error::NotFound(format!("No such image: {reference}")))
        })
        .await?;
        let _kept = self.parts.images.hold(image.id);
        image_defaults::apply(&mut config, image.config);
        self.resolve_references(&mut config)
            .await
            .map_err(|error| match error {
                Error::NotFound(text) => Error::Invalid(text),
                other => other,
            })?;
        let mut record = Record::new(names::random_id(), String::new(), config);
        record.image_id = image.id.to_string();
        validate(&record)?;
        name_anonymous_volumes(&mut record);
        let dir = self.dir(&record.id);
        let container = Container::new(record, dir);
        let mut pending = container.lock().await?;
        {
            let mut table = self.table();
            let name = match name {
                Some(name) => free_name(&table, name)?,
                None => names::random_name(|name| named(&table, name).is_some()),
            };
            container.change(|record| record.name = name);
            table.insert(container.id.clone(), container.clone());
        }
        if let Err(error) = self.create_files(&container).await {
            self.destroy(&container, &mut pending, true).await?;
            return Err(error);
        }
        self.publish(&container, "create", &[]);
        Ok(container.clone())
    }

    /// Checks that the containers in the settings exist, and replaces short ids. A network need not exist before the start.
    async fn resolve_references(&self, config: &mut Config) -> Result<()> {
        let mut seen = BTreeSet::new();
        for endpoint in &mut config.endpoints {
            let network = match self.networks().find(&endpoint.network).await {
                Err(Error::NotFound(_)) => continue,
                found => found?,
            };
            config.network_ids.insert(network.name.clone(), network.id);
            endpoint.network = network.name;
        }
        config
            .endpoints
            .retain(|endpoint| seen.insert(endpoint.network.clone()));
        for (name, mode) in [("host", NetworkMode::Host), ("none", NetworkMode::None)] {
            if seen.contains(name) {
                if seen.len() > 1 {
                    return Err(Error::Invalid(format!(
                        "the network {name} can't be combined with other networks"
                    )));
                }
                config.network = mode;
            }
        }
        if config.network != NetworkMode::Own {
            config.endpoints.clear();
            config.ports.clear();
        }
        if let NetworkMode::Container(id) = &mut config.network {
            let owner = self.find(id)?.record();
            config
                .spec
                .hostname
                .get_or_insert_with(|| owner.hostname().to_owned());
            id.clone_from(&owner.id);
        }
        if config.network == NetworkMode::Host && !config.spec.host_namespaces.uts {
            config
                .spec
                .hostname
                .get_or_insert_with(|| self.parts.hostname.clone());
        }
        for link in &config.links {
            self.find(&link.container)?;
        }
        for id in config.pid_of.iter_mut().chain(&mut config.ipc_of) {
            *id = self.find(id)?.id.clone();
        }
        Ok(())
    }

    async fn create_files(&self, container: &Container) -> Result<()> {
        create_dir(&container.dir)?;
        let record = container.record();
        let mounts = &record.config.spec.mounts;
        if !mounts.is_empty() {
            let new: BTreeSet<&String> = mounts
                .iter()
                .filter_map(|mount| match &mount.source {
                    MountSource::Volume(name) if self.volumes().record(name).is_none() => {
                        Some(name)
                    }
                    _ => None,
                })
                .collect();
            for mount in mounts
                .iter()
                .filter(|mount| !mount.has_plugin() && mount.options.driver_opts.is_empty())
            {
                if let MountSource::Volume(name) = &mount.source
                    && new.contains(name)
                {
                    self.volumes().check_not_elsewhere(name)?;
                }
            }
            // Marks all volumes as used, and creates and fills the new ones.
            self.mount(container).await?;
            self.unmount_plugins(&container.id).await;
            for name in new {
                self.publish_volume("create", name, self.volumes().record(name));
            }
        }
        container.save().await
    }
}

fn name_anonymous_volumes(record: &mut Record) {
    for mount in record
        .config
        .spec
        .mounts
        .iter_mut()
        .filter(|mount| mount.source == MountSource::Anonymous)
    {
        let name = names::random_id();
        record.state.anonymous_volumes.push(name.clone());
        mount.source = MountSource::Volume(name);
        mount
            .options
            .labels
            .insert(ANONYMOUS_LABEL.to_owned(), String::new());
    }
}

/// Returns a name that is valid and not taken.
pub(super) fn free_name(table: &Table, name: &str) -> Result<String> {
    let name = names::checked(name)?;
    match named(table, name) {
        None => Ok(name.to_owned()),
        Some(holder) => Err(Error::Conflict(format!(
            "Conflict. The container name \"/{name}\" is already in use by container \"{}\". Remove or rename that container, or choose another name.",
            holder.id
        ))),
    }
}

/// Refuses settings with which a container can never start.
pub(super) fn validate(record: &Record) -> Result<()> {
    let refuse = |text: String| Err(Error::Invalid(text));
    let (config, spec) = (&record.config, &record.config.spec);
    if record.args().is_empty() {
        return refuse(format!(
            "no command specified, and image {} has none; write one after the image's name",
            spec.image
        ));
    }
    if config.auto_remove && config.restart != RestartPolicy::No {
        return refuse("a container that is removed when it ends can't have a restart policy; leave out --rm or --restart".into());
    }
    let mut targets = BTreeSet::new();
    for mount in &spec.mounts {
        let target = Path::new(&mount.target);
        if !target.is_absolute() || target.parent().is_none() {
            return refuse(format!(
                "invalid mount path {:?}: use an absolute path other than /",
                mount.target
            ));
        }
        if !targets.insert(target) {
            return refuse(format!("Duplicate mount point: {}", mount.target));
        }
    }
    if let Some(signal) = &spec.stop_signal {
        signal.parse::<runtime::Signal>()?;
    }
    api::log_options::parse(&spec.logging).map_err(|errors| Error::Invalid(errors.join("; ")))?;
    cgroup_limits(&spec.resources).map_err(|error| Error::Invalid(error.to_string()))?;
    Ok(())
}
