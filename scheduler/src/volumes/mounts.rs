//! Volumes and folders that a slot mounts.

use api::model::{
    DockerFolder, Mount, MountSource, Node, PathKind, ProjectKind, Service, ServiceId, ServiceSpec,
    Task, TaskTemplate, is_folder, is_system_path,
};
use api::state::State;
use api::template::{self, TemplateValues};

/// Types of file systems on a device of the node. Volumes of other types, such as `nfs`, are not bound to a node.
const LOCAL_TYPES: [&str; 6] = ["", "btrfs", "ext3", "ext4", "xfs", "zfs"];

/// A volume or a path of the node that a slot mounts.
#[derive(Debug, Clone)]
pub struct Data<'a> {
    /// Name of the volume, or the path, without placeholders.
    pub name: String,
    /// The mount.
    pub mount: &'a Mount,
    /// True if the name has placeholders.
    pub is_template: bool,
}

impl Data<'_> {
    /// Returns true for named volumes and for folders that a service writes.
    #[must_use]
    pub fn holds_task(&self) -> bool {
        holds_task(&self.name, self.mount)
    }
}

fn holds_task(name: &str, mount: &Mount) -> bool {
    !is_folder(name) || !mount.read_only || mount.project_kind().is_data()
}

/// Returns the name or path of a mount's source, with placeholders, if its files differ between nodes.
fn source(mount: &Mount) -> Option<&str> {
    let option = |key| {
        mount
            .options
            .driver_opts
            .get(key)
            .map_or("", String::as_str)
    };
    let path = match &mount.source {
        MountSource::Volume(name) if mount.has_plugin() => return Some(name),
        MountSource::Volume(_) if option("o").split(',').any(|o| o == "bind" || o == "rbind") => {
            option("device")
        }
        MountSource::Volume(name) => return LOCAL_TYPES.contains(&option("type")).then_some(name),
        MountSource::Bind(_) if mount.project_kind() != ProjectKind::Copied => mount.bind_root()?,
        _ => return None,
    };
    let is_system = is_system_path(path)
        // A dockerd in a container keeps its data in the root.
        || DockerFolder::at(path).is_some_and(|folder| folder != DockerFolder::Root || mount.read_only);
    (is_folder(path) && !is_system).then_some(path)
}

/// Returns true if a service writes to storage that other machines reach too: a network share, or a plugin's volume.
#[must_use]
pub fn writes_remotely(service: &Service) -> bool {
    let is_local = |kind: &String| {
        ["tmpfs", "none"]
            .iter()
            .chain(&LOCAL_TYPES)
            .any(|it| it == kind)
    };
    service.spec.template.container.mounts.iter().any(|mount| {
        !mount.read_only
            && (mount.has_plugin() || !mount.options.driver_opts.get("type").is_none_or(is_local))
    })
}

/// Returns true if the tasks of a template mount files that differ between nodes.
pub(crate) fn has_data(template: &TaskTemplate) -> bool {
    template
        .container
        .mounts
        .iter()
        .any(|mount| source(mount).is_some())
}

/// Returns the names, with placeholders, by which a template can share data with other services or have a policy.
pub(super) fn shared_sources(template: &TaskTemplate) -> impl Iterator<Item = &str> {
    template.container.mounts.iter().flat_map(|mount| {
        let data = source(mount).filter(|name| holds_task(name, mount));
        let written = match &mount.source {
            MountSource::Volume(name) if data.is_some_and(is_folder) => Some(name.as_str()),
            _ => None,
        };
        data.into_iter().chain(written)
    })
}

/// Returns true if a service's tasks wait for the nodes of their volumes or folders.
pub(crate) fn is_held(service: &Service) -> bool {
    !service.spec.template.placement.ignore_volumes
        && SlotRef::new(service, 1).data().next().is_some()
}

/// Returns false for a path that is a file, socket or device on this node, and for a volume that is a share.
pub(crate) fn is_data_on(node: &Node, name: &str) -> bool {
    node.description.paths.get(name) != Some(&PathKind::File)
        && !node.description.shares.iter().any(|share| share == name)
}

/// A slot of a service, with one of its templates.
#[derive(Clone, Copy)]
pub struct SlotRef<'a> {
    id: ServiceId,
    service: &'a str,
    number: u32,
    template: &'a TaskTemplate,
}

impl<'a> SlotRef<'a> {
    /// Returns a slot with the service's current template.
    #[must_use]
    pub fn new(service: &'a Service, number: u32) -> Self {
        Self::of_spec(service.id, &service.spec, number)
    }

    /// Returns a slot with any configuration of a service.
    #[must_use]
    pub fn of_spec(id: ServiceId, spec: &'a ServiceSpec, number: u32) -> Self {
        Self {
            id,
            service: &spec.name,
            number,
            template: &spec.template,
        }
    }

    /// Returns the slot of a task, with the task's template.
    #[must_use]
    pub fn of_task(state: &'a State, task: &'a Task) -> Option<Self> {
        Some(Self {
            id: task.service,
            service: &task.service_name,
            number: task.slot,
            template: state.template(task)?,
        })
    }

    /// Returns the slot's name, such as `shop_db.1`.
    #[must_use]
    pub fn name(self) -> String {
        format!("{}.{}", self.service, self.number)
    }

    /// Returns the slot's volumes and paths. Leaves out names that depend on the node: they stand for other data on each.
    pub fn sources(self) -> impl Iterator<Item = Data<'a>> {
        self.expanded(None)
    }

    /// Returns the volumes and folders that hold the slot's task to a node.
    pub fn data(self) -> impl Iterator<Item = Data<'a>> {
        self.sources().filter(Data::holds_task)
    }

    /// Returns the sources whose names depend on the node if one is given, and the others otherwise.
    pub(super) fn expanded(self, node: Option<&'a Node>) -> impl Iterator<Item = Data<'a>> {
        self.template
            .container
            .mounts
            .iter()
            .filter_map(move |mount| {
                let name = source(mount)?;
                let is_template = template::is_template(name);
                if (is_template && template::depends_on_node(name)) != node.is_some() {
                    return None;
                }
                let name = if is_template {
                    self.expand(name, node)?
                } else {
                    name.to_owned()
                };
                Some(Data {
                    name,
                    mount,
                    is_template,
                })
            })
    }

    fn expand(self, name: &str, node: Option<&Node>) -> Option<String> {
        let known = node.map(|node| &node.description);
        let values = TemplateValues {
            service_id: &self.id.to_string(),
            service_name: self.service,
            task_id: "",
            task_name: &self.name(),
            task_slot: self.number,
            node_id: &node.map(|node| node.id.to_string()).unwrap_or_default(),
            node_hostname: known.map_or("", |known| &known.hostname),
            node_os: known.map_or("", |known| &known.os),
            node_arch: known.map_or("", |known| &known.arch),
        };
        template::expand(name, &values).ok()
    }
}

/// Returns true if all replicas of a service run with one copy of this data: they only read it, a job fills it for them, or
/// it is a folder of the project. `users` are all services that mount it. Other replicas get a copy on each node.
#[must_use]
pub fn replicas_share(service: &Service, data: &Data<'_>, users: &[&Service]) -> bool {
    let spec = &service.spec;
    let needs_own_node = !spec.ports.is_empty()
        || spec.template.placement.max_replicas_per_node.is_some()
        || spec.template.network_mode == api::model::NetworkMode::Host;
    let is_everywhere = users.iter().any(|user| user.spec.mode.replicas().is_none());
    let is_filled = users.iter().any(|user| {
        let mut awaited = spec
            .depends_on
            .iter()
            .filter(|on| on.service == user.spec.name);
        awaited
            .any(|on| user.spec.job || on.condition == api::model::DependencyCondition::Completed)
    });
    !needs_own_node
        && !is_everywhere
        && (data.mount.read_only || is_filled || data.mount.project_kind().is_data())
}
