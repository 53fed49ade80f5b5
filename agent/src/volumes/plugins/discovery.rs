//! Finds the volume plugins of this node where Docker finds them. A node without plugins only fails to open three folders.

use super::client::{Client, PluginError};
use api::model::{PLUGINS_MAX, VolumePlugin, is_plugin_driver, plugin_name};
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, Read};
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicBool;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// Folders with sockets, or with files that name one.
const FOLDERS: [&str; 3] = [
    "/run/docker/plugins",
    "/etc/docker/plugins",
    "/usr/lib/docker/plugins",
];
/// Maximum number of bytes that are read of a file that names a socket.
const SPEC_BYTES_MAX: u64 = 16 << 10;

/// Inode and time of a socket's file. A plugin that starts again has a new one.
type Instance = (u64, i64, i64);

/// Results of handshakes by name. `None` for a plugin of another kind.
type Activated = BTreeMap<String, (Instance, Option<VolumePlugin>)>;

/// A volume plugin that has answered the handshake.
#[derive(Debug)]
pub(in crate::volumes) struct Plugin {
    pub(super) client: Client,
    pub(super) is_global: bool,
}

/// Plugins of this node.
#[derive(Debug)]
pub(in crate::volumes) struct Plugins {
    folders: Vec<PathBuf>,
    activated: Mutex<Activated>,
    /// Set while a thread repeats the unmounts that plugins have missed.
    pub(super) is_unmounting: AtomicBool,
}

impl Default for Plugins {
    fn default() -> Self {
        Self::new(FOLDERS.map(PathBuf::from).into())
    }
}

impl Plugins {
    pub(super) fn new(folders: Vec<PathBuf>) -> Self {
        Self {
            folders,
            activated: Mutex::default(),
            is_unmounting: AtomicBool::new(false),
        }
    }

    /// Returns the plugin of a driver.
    pub(super) fn find(&self, driver: &str) -> Result<Plugin, PluginError> {
        let name = plugin_name(driver);
        let absent = || PluginError::Absent(name.to_owned());
        let folders = self.folders.iter().filter(|_| is_plugin_driver(driver));
        let mut sockets = folders.flat_map(|folder| [folder.clone(), folder.join(name)]);
        let (socket, instance) = sockets
            .find_map(|folder| socket_in(&folder, name))
            .ok_or_else(absent)?;
        let client = Client {
            name: name.to_owned(),
            socket,
        };
        let known = self.activated().get(name).copied();
        let plugin = match known.filter(|(activated, _)| *activated == instance) {
            // A plugin that was killed leaves its socket behind.
            Some((_, plugin)) => client.connect().map(|_| plugin)?,
            None => {
                let is_global = client.activate()?.then(|| client.is_global()).transpose()?;
                let plugin = is_global.map(|is_global| VolumePlugin { is_global });
                self.activated().insert(name.to_owned(), (instance, plugin));
                plugin
            }
        };
        let is_global = plugin.ok_or_else(absent)?.is_global;
        Ok(Plugin { client, is_global })
    }

    /// Returns the volume plugins that answer, by name.
    pub(super) fn all(&self) -> Vec<Plugin> {
        let entries = self
            .folders
            .iter()
            .flat_map(fs::read_dir)
            .flatten()
            .flatten();
        let names = entries.filter_map(|entry| {
            let file = entry.file_name().into_string().ok()?;
            let stem = [".sock", ".spec", ".json"]
                .iter()
                .find_map(|end| file.strip_suffix(end));
            Some(stem.unwrap_or(&file).to_owned())
        });
        let names: BTreeSet<String> = names
            .filter(|name| name != "local" && plugin_name(name) == name)
            .collect();
        self.activated().retain(|name, _| names.contains(name));
        let found = names.iter().filter_map(|name| self.find(name).ok());
        found.take(PLUGINS_MAX).collect()
    }

    /// Requires a new handshake of a plugin that didn't answer. The socket of a frozen one still accepts connections.
    pub(super) fn forget(&self, name: &str) {
        self.activated().remove(name);
    }

    fn activated(&self) -> MutexGuard<'_, Activated> {
        self.activated
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns the socket `NAME.sock` of a folder, or the one that its `NAME.spec` or `NAME.json` names.
fn socket_in(folder: &Path, name: &str) -> Option<(PathBuf, Instance)> {
    #[derive(Deserialize)]
    struct Spec {
        #[serde(alias = "Addr")]
        addr: String,
    }
    let file = |end: &str| folder.join(format!("{name}.{end}"));
    let socket = |path: PathBuf| {
        let meta = fs::metadata(&path)
            .ok()
            .filter(|meta| meta.file_type().is_socket())?;
        Some((path, (meta.ino(), meta.ctime(), meta.ctime_nsec())))
    };
    let read = |end: &str| {
        let path = Some(file(end)).filter(|path| path.is_file())?;
        io::read_to_string(File::open(path).ok()?.take(SPEC_BYTES_MAX)).ok()
    };
    socket(file("sock")).or_else(|| {
        let address = read("spec")
            .or_else(|| Some(serde_json::from_str::<Spec>(&read("json")?).ok()?.addr))?;
        socket(address.trim().strip_prefix("unix://")?.into())
    })
}
