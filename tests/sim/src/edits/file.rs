//! The Compose file of a stack, its edits, and its text.

use api::model::{ContainerSpec, PinnedImage, StackSpec, is_folder};
use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;

/// Image that declares a volume. A tag follows.
pub const STORE_IMAGE: &str = "store";
/// Version of it that has its volume at another path.
pub const MOVED_IMAGE: &str = "store:18";
/// Image that no node gets.
pub const MISSING_IMAGE: &str = "missing:1";
pub const REPOSITORY: &str = "offsite";

/// Returns the path that an image declares as a volume.
pub fn image_volume(image: &str) -> Option<&'static str> {
    let path = if image.ends_with(MOVED_IMAGE) {
        "/store"
    } else {
        "/data"
    };
    image.contains(STORE_IMAGE).then_some(path)
}

/// Resolves the tag of a container, as the leader does before a change.
pub fn pin(container: &mut ContainerSpec) {
    container.pinned_image = (container.image != MISSING_IMAGE).then(|| PinnedImage {
        id: container.image.clone(),
        volumes: Some(Vec::from_iter(
            image_volume(&container.image).map(Into::into),
        )),
        ..PinnedImage::default()
    });
}

/// A mount at some path.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Mount {
    /// Full name of a volume, or path of a folder. Absent for a volume without a name.
    pub source: Option<String>,
    pub read_only: bool,
}

/// A service of the file.
#[derive(Debug, Clone, Default)]
pub struct Service {
    pub image: String,
    /// Mounts by their path in the container.
    pub mounts: BTreeMap<&'static str, Mount>,
    pub replicas: u32,
    pub constraint: Option<String>,
    pub port: Option<u16>,
}

/// The keys of a volume.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Policy {
    /// Settings of `x-backup` besides repository and schedule.
    pub backup: Option<&'static str>,
    /// Value of `failover` in `x-standby`.
    pub standby: Option<&'static str>,
}

/// A file. All names have the prefix of their stack.
#[derive(Debug, Clone, Default)]
pub struct File {
    pub stack: &'static str,
    pub services: BTreeMap<String, Service>,
    /// The stack's own volumes that a service mounts. Those of the other stack are external.
    pub volumes: BTreeMap<String, Policy>,
}

/// A change of one service, in a file or by hand.
#[derive(Debug, Clone)]
pub enum Setting {
    Image(String),
    Mount(&'static str, Mount),
    Unmount(&'static str),
    Constraint(Option<String>),
}

/// A change of a file. It does nothing if the file lacks its object.
#[derive(Debug, Clone)]
pub enum Edit {
    AddService(String, Service),
    RemoveService(String),
    RenameService(String, String),
    /// Renames a volume or a folder.
    RenameData(String, String),
    Set(String, Setting),
    Replicas(String, u32),
    Policy(String, Policy),
}

impl File {
    pub fn edit(&mut self, edit: &Edit) {
        match edit.clone() {
            Edit::AddService(name, service) => drop(self.services.insert(name, service)),
            Edit::RemoveService(name) if self.services.len() > 1 => {
                self.services.remove(&name);
            }
            Edit::RemoveService(_) => {}
            Edit::RenameService(old, new) => {
                let service = self.services.remove(&old);
                self.services.extend(service.map(|it| (new, it)));
            }
            Edit::RenameData(old, new) => {
                let policy = self.volumes.remove(&old);
                self.volumes.extend(policy.map(|it| (new.clone(), it)));
                let services = self.services.values_mut();
                for mount in services.flat_map(|it| it.mounts.values_mut()) {
                    if mount.source.as_ref() == Some(&old) {
                        mount.source = Some(new.clone());
                    }
                }
            }
            Edit::Set(name, setting) => match (self.services.get_mut(&name), setting) {
                (None, _) => {}
                (Some(it), Setting::Image(image)) => it.image = image,
                (Some(it), Setting::Mount(path, mount)) => drop(it.mounts.insert(path, mount)),
                (Some(it), Setting::Unmount(path)) => drop(it.mounts.remove(path)),
                (Some(it), Setting::Constraint(constraint)) => it.constraint = constraint,
            },
            Edit::Replicas(name, count) => {
                (self.services.entry(name)).and_modify(|it| it.replicas = count);
            }
            Edit::Policy(name, policy) => {
                self.volumes.entry(name).and_modify(|it| *it = policy);
            }
        }
        let own = self.sources().filter(|it| it.starts_with(self.stack));
        let policy = |name: &str| self.volumes.get(name).copied().unwrap_or_default();
        self.volumes = own.map(|it| (it.to_owned(), policy(it))).collect();
    }

    /// Returns the volume or folder of each mount.
    pub fn sources(&self) -> impl Iterator<Item = &str> {
        let mounts = self.services.values().flat_map(|it| it.mounts.values());
        mounts.filter_map(|it| it.source.as_deref())
    }

    /// Reads the file's text with the product's reader.
    pub fn read(&self) -> Result<StackSpec, String> {
        let input = compose::Input {
            stack: self.stack,
            files: vec![("compose.yaml".into(), self.to_string().into_bytes())],
            env_files: Vec::new(),
            profiles: Vec::new(),
            env: &|_| None,
            read_file: &|_, _| Err(std::io::ErrorKind::NotFound.into()),
            base_dir: Path::new("/project"),
        };
        let read = compose::read(input).map(|(mut spec, _)| {
            for service in spec.services.values_mut() {
                pin(&mut service.spec.template.container);
                // These histories keep their half-done releases, as with `failure_action: pause`. Those of `releases` return.
                service.may_roll_back = false;
            }
            spec
        });
        read.map_err(|errors| format!("{errors:?} in\n{self}"))
    }

    fn short<'a>(&self, name: &'a str) -> &'a str {
        let rest = name.strip_prefix(self.stack);
        rest.and_then(|it| it.strip_prefix('_')).unwrap_or(name)
    }
}

impl fmt::Display for File {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "services:")?;
        for (name, service) in &self.services {
            let mounts = service.mounts.iter().map(|(path, mount)| {
                let source = mount.source.as_deref().map(|it| self.short(it));
                format!("{:?}", mount_text(source, path, mount.read_only))
            });
            let mounts = Vec::from_iter(mounts).join(", ");
            let constraints = Vec::from_iter(&service.constraint);
            let ports = Vec::from_iter(service.port.map(|it| format!("{it}:80")));
            writeln!(
                f,
                "  {}:\n    image: {}\n    volumes: [{mounts}]\n    ports: {ports:?}\n    deploy: {{replicas: {}, placement: \
                 {{constraints: {constraints:?}}}}}",
                self.short(name),
                service.image,
                service.replicas
            )?;
        }
        let named = self.sources().filter(|it| !is_folder(it));
        let volumes = BTreeMap::from_iter(named.map(|it| (it, self.volumes.get(it))));
        if !volumes.is_empty() {
            writeln!(f, "volumes:")?;
        }
        for (name, policy) in volumes {
            let keys = policy.map_or("{external: true}".into(), ToString::to_string);
            writeln!(f, "  {}: {keys}", self.short(name))?;
        }
        Ok(())
    }
}

fn mount_text(source: Option<&str>, path: &str, read_only: bool) -> String {
    let parts = [source, Some(path), read_only.then_some("ro")];
    Vec::from_iter(parts.into_iter().flatten()).join(":")
}

impl fmt::Display for Policy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let backup = (self.backup)
            .map(|more| format!("x-backup: {{to: {REPOSITORY}, schedule: '@daily'{more}}}"));
        let standby = (self.standby).map(|it| format!("x-standby: {{failover: {it}}}"));
        let keys = Vec::from_iter(backup.into_iter().chain(standby));
        write!(f, "{{{}}}", keys.join(", "))
    }
}

impl fmt::Display for Setting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Image(image) => write!(f, "the image {image}"),
            Self::Mount(path, it) => {
                let text = mount_text(it.source.as_deref(), path, it.read_only);
                write!(f, "the mount {text}")
            }
            Self::Unmount(path) => write!(f, "no mount at {path}"),
            Self::Constraint(Some(constraint)) => write!(f, "the constraint {constraint}"),
            Self::Constraint(None) => write!(f, "no constraint"),
        }
    }
}

impl fmt::Display for Edit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::AddService(name, service) => {
                write!(f, "add {name} with the image {}", service.image)?;
                for (path, mount) in &service.mounts {
                    write!(f, " and {}", Setting::Mount(path, mount.clone()))?;
                }
                let mut port = service.port.iter();
                port.try_for_each(|port| write!(f, " and the port {port}"))
            }
            Self::RemoveService(name) => write!(f, "remove {name}"),
            Self::RenameService(old, new) | Self::RenameData(old, new) => {
                write!(f, "rename {old} to {new}")
            }
            Self::Set(name, setting) => write!(f, "give {name} {setting}"),
            Self::Replicas(name, count) => write!(f, "give {name} {count} replicas"),
            Self::Policy(name, policy) => write!(f, "give {name} {policy}"),
        }
    }
}
