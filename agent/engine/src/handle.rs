//! The engine's handle and its table of containers. Other modules add the operations.

use crate::container::Container;
use crate::docker_folders::DockerFolders;
use crate::events::Events;
use crate::networks::{Networks, Sandbox};
use crate::record::{NetworkMode, Record};
use crate::{Error, Result};
use agent::shared::{ContainerNetwork, EtcBase, TaskDir, Volumes};
use api::model::{TaskId, TaskListing};
use runtime::Runtime;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, DirBuilder};
use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Parts of the node that the engine works with.
pub struct Parts {
    pub state_dir: PathBuf,
    /// Folder that a reboot empties.
    pub run_dir: PathBuf,
    pub hostname: String,
    pub runtime: Runtime,
    pub images: images::Store,
    pub volumes: Volumes,
    pub networks: Networks,
    pub events: Events,
}

/// Containers by id.
pub(crate) type Table = BTreeMap<String, Arc<Container>>;
pub(crate) type Listings = BTreeMap<TaskId, TaskListing>;

/// Length from which the prefix of an id comes before a name by Compose.
const SHORT_ID_LEN: usize = 12;

/// The engine of a node. Cheap to clone.
#[derive(Clone)]
pub struct Engine {
    pub(crate) parts: Arc<Parts>,
    table: Arc<Mutex<Table>>,
    /// Listings of the assigned tasks, also of those without a container.
    listings: Arc<Mutex<Listings>>,
    pub(crate) docker_folders: Arc<DockerFolders>,
}

impl Engine {
    pub(crate) fn new(parts: Parts) -> Self {
        Self {
            parts: Arc::new(parts),
            table: Arc::default(),
            listings: Arc::default(),
            docker_folders: Arc::default(),
        }
    }

    pub fn events(&self) -> &Events {
        &self.parts.events
    }

    pub fn networks(&self) -> &Networks {
        &self.parts.networks
    }

    pub fn volumes(&self) -> &Volumes {
        &self.parts.volumes
    }

    pub fn runtime(&self) -> &Runtime {
        &self.parts.runtime
    }

    /// Returns the images that must not be removed: those of this node's containers and tasks, and of the cluster's services.
    pub fn images_in_use(&self) -> Vec<images::ImageId> {
        let retained = self.volumes().retention().list();
        [
            self.image_ids(&retained.images),
            self.images_of_containers(),
        ]
        .concat()
    }

    /// Returns the images that a prune or a garbage collection leaves: those in use, and those of removed stacks.
    pub fn images_to_keep(&self) -> Vec<images::ImageId> {
        let retained = self.volumes().retention().list();
        let named = self.image_ids(&(&retained.images | &retained.removed_images));
        [named, self.images_of_containers()].concat()
    }

    fn image_ids(&self, names: &BTreeSet<String>) -> Vec<images::ImageId> {
        let id = |name: &String| Some(self.parts.images.describe(name).ok()?.id);
        names.iter().filter_map(id).collect()
    }

    /// Returns the image of each container and task of this node.
    pub fn images_of_containers(&self) -> Vec<images::ImageId> {
        let image = |id: String| {
            fs::read_to_string(self.dir(&id).image_id())
                .ok()?
                .trim()
                .parse()
                .ok()
        };
        let mut images: Vec<_> = self.dir_names().into_iter().filter_map(image).collect();
        images.extend(self.containers().iter().filter_map(|container| {
            let record = Some(container.record()).filter(|record| record.has_files())?;
            record.image_id.parse::<images::ImageId>().ok()
        }));
        images
    }

    /// Returns all containers, newest first.
    pub fn containers(&self) -> Vec<Arc<Container>> {
        let mut all: Vec<_> = self.table().values().cloned().collect();
        all.sort_by_cached_key(|container| Reverse(container.record().created));
        all
    }

    /// Returns the container with this id, name or beginning of an id. The id of a task counts like that of its container,
    /// and a task also has its name by Compose and its former ids.
    pub fn find(&self, name: &str) -> Result<Arc<Container>> {
        let table = self.table();
        if let Some(found) = table
            .get(name)
            .or_else(|| named(&table, name.trim_start_matches('/')))
        {
            return Ok(found.clone());
        }
        let mut found = table
            .values()
            .filter(|container| !name.is_empty() && container.record().has_id_prefix(name));
        let first = found.next();
        if (first.is_none() || name.len() < SHORT_ID_LEN)
            && let Some(task) = task_known_as(&table, name.trim_start_matches('/'))?
        {
            return Ok(task.clone());
        }
        match (first, found.next()) {
            (Some(only), None) => Ok(only.clone()),
            (None, _) => Err(Error::NotFound(format!("No such container: {name}"))),
            _ => Err(Error::Invalid(format!(
                "the ids of several containers begin with {name}; give more characters"
            ))),
        }
    }

    /// Publishes an event of a container, with its labels.
    pub fn publish(&self, container: &Container, action: &str, details: &[(&str, &str)]) {
        let record = container.record();
        let spec = &record.config.spec;
        let mut attributes: Vec<_> = spec
            .labels
            .iter()
            .map(|(key, value)| (key.as_str(), value.as_str()))
            .collect();
        attributes.extend([("image", spec.image.as_str()), ("name", &record.name)]);
        attributes.extend(details);
        self.events()
            .publish("container", action, &record.id, &attributes);
    }

    pub(crate) fn table(&self) -> MutexGuard<'_, Table> {
        self.table.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn listings(&self) -> MutexGuard<'_, Listings> {
        self.listings.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn dir(&self, id: &str) -> TaskDir {
        TaskDir::new(&self.parts.state_dir.join("containers"), id)
    }

    /// Returns the ids of all containers and tasks that have a directory.
    pub(crate) fn dir_names(&self) -> Vec<String> {
        let entries = fs::read_dir(self.dir("").path()).into_iter().flatten();
        entries
            .filter_map(|entry| entry.ok()?.file_name().into_string().ok())
            .collect()
    }

    /// Gives a container that is about to start its network.
    pub(crate) async fn join_network(
        &self,
        record: &Record,
    ) -> Result<(ContainerNetwork, Option<Sandbox>)> {
        match &record.config.network {
            NetworkMode::Host => Ok((ContainerNetwork::of_node(), None)),
            NetworkMode::Container(id) => {
                let owner = self.find(id)?;
                Ok((
                    ContainerNetwork::of_container(owner.running()?.state.pid, &owner.dir),
                    None,
                ))
            }
            mode => {
                let (sandbox, held) = self.networks().attach(&record.attach_request()).await?;
                let etc = match mode {
                    NetworkMode::None => EtcBase::Isolated,
                    _ => EtcBase::Own(
                        sandbox
                            .endpoints
                            .iter()
                            .map(|endpoint| endpoint.addr)
                            .collect(),
                    ),
                };
                let network = ContainerNetwork {
                    namespace: Some(sandbox.netns.clone()),
                    held,
                    etc,
                    gateway: sandbox.host_addr,
                };
                Ok((network, Some(sandbox)))
            }
        }
    }

    /// Removes a container's processes, cgroups, network and mounts of volume plugins, as far as they exist.
    pub(crate) async fn release(&self, id: &str) {
        self.release_process(id).await;
        self.unmount_plugins(id).await;
    }

    /// Removes a container's processes, cgroups and network, as far as they exist.
    pub(crate) async fn release_process(&self, id: &str) {
        let (deleted, detached) =
            tokio::join!(self.runtime().delete(id), self.networks().detach(id));
        for error in [deleted.map_err(Error::from), detached]
            .into_iter()
            .filter_map(Result::err)
        {
            tracing::error!(container = id, %error, "can't clean up after a container");
        }
    }

    /// Unmounts the volumes of plugins that a container without a process has. Errors are logged.
    pub(crate) async fn unmount_plugins(&self, id: &str) {
        let (volumes, dir) = (self.volumes().clone(), self.dir(id));
        // The last copy unmounts them at its end.
        let is_in_use = self
            .table()
            .get(id)
            .is_some_and(|container| Arc::strong_count(&container.file_users) > 1);
        if !is_in_use
            && dir.plugin_mounts().exists()
            && let Ok(Err(error)) =
                support::task::spawn_blocking(move || volumes.unmount_plugins(&dir)).await
        {
            tracing::error!(container = id, %error, "can't unmount the volumes of plugins");
        }
    }

    /// Unmounts and removes a directory that has no record. After an error, the next start of clusterd tries again. Blocks.
    pub(crate) fn remove_dir(&self, dir: &TaskDir) {
        let remove = || {
            self.volumes().release(dir)?;
            images::unmount_rootfs(&dir.image_mount())?;
            fs::remove_dir_all(dir.path()).map_err(Error::io("remove", dir.path()))
        };
        if let Err(error) = remove() {
            tracing::warn!(%error, "files of a removed container remain");
        }
    }
}

pub(crate) fn named<'a>(table: &'a Table, name: &str) -> Option<&'a Arc<Container>> {
    table
        .values()
        .find(|container| container.record().name == name)
}

/// Returns the task with this name by Compose or this former id. Of several of one service, that is the newest that runs.
fn task_known_as<'a>(table: &'a Table, name: &str) -> Result<Option<&'a Arc<Container>>> {
    let mut services = BTreeSet::new();
    let mut matching = Vec::new();
    for container in table.values() {
        let record = container.record();
        let is_former_id =
            name.len() >= SHORT_ID_LEN && record.former_ids.iter().any(|id| id.starts_with(name));
        if is_former_id || record.compose_name() == Some(name) {
            services.extend(record.service_name().map(str::to_owned));
            matching.push(container);
        }
    }
    if services.len() > 1 {
        let services = Vec::from_iter(services).join(", ");
        return Err(Error::Conflict(format!(
            "several services have the container name {name}: {services}; give the id of a container"
        )));
    }
    Ok(matching
        .into_iter()
        .max_by_key(|task| (task.status().has_process(), task.record().created)))
}

/// Creates a container's directory. Only root may enter it, because variables often contain passwords.
pub(crate) fn create_dir(dir: &TaskDir) -> Result<()> {
    DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(dir.log_dir())
        .map_err(Error::io("create", dir.path()))
}
