//! `volumes:`, the volumes that the file declares.

use super::external;
use super::field::{Field, Report};
use super::keys::{self, VOLUME};
use super::{Input, backup, names, node_path};
use api::model::{Labels, SHARED_LABEL, VolumePolicy, is_plugin_driver, plugin_driver};
use api::yaml::shorten;
use std::collections::BTreeMap;

/// The declared volumes.
pub(super) struct Volumes {
    /// Volumes by key; `None` if the section could not be read.
    keys: Option<BTreeMap<String, Volume>>,
    /// Labels of the volumes that are not external, by full name.
    pub own: BTreeMap<String, Labels>,
    /// Policies by full name.
    pub policies: BTreeMap<String, VolumePolicy>,
}

/// A declared volume.
#[derive(Debug, Clone, Default)]
pub(super) struct Volume {
    /// Full name, which may contain placeholders.
    pub name: String,
    pub labels: Labels,
    /// Volume plugin; empty for the driver `local`.
    pub driver: String,
    /// Options of the driver.
    pub driver_opts: BTreeMap<String, String>,
    is_external: bool,
    policy: VolumePolicy,
}

impl Volumes {
    pub fn none() -> Self {
        Self {
            keys: Some(BTreeMap::new()),
            own: BTreeMap::new(),
            policies: BTreeMap::new(),
        }
    }

    pub fn keys(&self) -> Vec<&String> {
        self.keys.iter().flat_map(BTreeMap::keys).collect()
    }

    /// Returns a declared volume. If the section could not be read, every name counts as declared.
    pub fn find(&self, key: &str) -> Option<Volume> {
        match &self.keys {
            Some(keys) => keys.get(key).cloned(),
            None => Some(Volume::default()),
        }
    }
}

/// Reads `volumes:`.
pub(super) fn read(report: &mut Report<'_>, section: &Field<'_>, input: &Input<'_>) -> Volumes {
    let mut volumes = Volumes::none();
    if section.is_null() {
        return volumes;
    }
    let Some(fields) = section.fields(report, "a mapping of volumes") else {
        volumes.keys = None;
        return volumes;
    };
    let mut keys: BTreeMap<String, Volume> = BTreeMap::new();
    for field in fields {
        if keys::extensions::refuse_as_name(report, &field, &VOLUME) {
            continue;
        }
        let mut volume = read_one(report, &field, input);
        if volume.name.is_empty() {
            volume.name = if volume.is_external {
                field.key.into()
            } else {
                format!("{}_{}", input.stack, field.key)
            };
        }
        if let Err(problem) = names::check_volume(&volume.name) {
            report.refuse(&field, problem);
        }
        if keys.values().any(|taken| taken.name == volume.name) {
            report.refuse(
                &field,
                format!(
                    "another volume in this file is also named {:?}; rename one of them",
                    shorten(&volume.name)
                ),
            );
        }
        if !volume.is_external {
            let labels = volume.labels.clone();
            volumes.own.insert(volume.name.clone(), labels);
        }
        let policy = std::mem::take(&mut volume.policy);
        if !policy.is_empty() {
            volumes.policies.insert(volume.name.clone(), policy);
        }
        keys.insert(field.key.to_owned(), volume);
    }
    volumes.keys = Some(keys);
    volumes
}

/// Returns a volume. The name is empty if the file gives none.
fn read_one(report: &mut Report<'_>, field: &Field<'_>, input: &Input<'_>) -> Volume {
    let mut volume = Volume::default();
    if field.is_null() {
        return volume;
    }
    let Some(fields) = field.fields(report, "a mapping or no value") else {
        return volume;
    };
    volume.is_external = external::read(report, &fields, &mut volume.name);
    let is_shared = read_plugin(report, &fields, &mut volume);
    let mut ignored = Vec::new();
    for key in fields {
        if VOLUME.is_unset(&key) {
            continue;
        }
        match key.key {
            "external" => {}
            "name" => volume.name = key.text(report, "a name").unwrap_or_default().into(),
            known if volume.is_external && VOLUME.honoured.contains(&known) => ignored.push(known),
            "driver" => {}
            "driver_opts" if volume.driver.is_empty() => {
                volume.driver_opts = options(report, &key, input);
            }
            "driver_opts" => {
                let pairs = key.pairs(report, "options").into_iter();
                let pairs = pairs.map(|(_, key, value)| (key, value.unwrap_or_default()));
                volume.driver_opts = pairs.collect();
            }
            "labels" => volume.labels = super::labels::read(report, &key),
            "x-backup" => backup::read(report, &key, input.stack, &mut volume.policy),
            "x-standby" => volume.policy.standby = super::standby::read(report, &key),
            // `read_plugin` has read it.
            "x-shared" => {}
            _ => keys::refuse(report, &key, &VOLUME),
        }
    }
    if volume.policy.backup.is_some()
        && !volume.driver_opts.is_empty()
        && !is_bind(&volume.driver_opts)
    {
        report.refuse_with(
            field,
            "x-backup can't read a share or a device that driver_opts mounts",
            "back the files up where they are stored, or mount the disk on the node and use o: bind",
        );
    }
    if volume.policy.standby.is_some() && !volume.driver_opts.is_empty() {
        report.refuse_with(
            field,
            "x-standby can't copy a share, a device or a folder that driver_opts mounts",
            "remove driver_opts or x-standby",
        );
    }
    external::ignore(report, field, &ignored);
    if is_shared {
        volume.labels.insert(SHARED_LABEL.into(), "true".into());
    }
    volume
}

/// Reads `driver:`, and checks the keys that depend on it. Returns the value of `x-shared:`.
fn read_plugin(report: &mut Report<'_>, fields: &[Field<'_>], volume: &mut Volume) -> bool {
    let find = |name: &str| fields.iter().find(|key| key.key == name && !key.is_null());
    if let Some(key) = find("driver").filter(|_| !volume.is_external) {
        volume.driver = plugin_driver(key.text(report, "a driver").unwrap_or_default());
        if !volume.driver.is_empty() && !is_plugin_driver(&volume.driver) {
            report.refuse_with(
                key,
                format!("{:?} is not the name of a driver", shorten(&volume.driver)),
                "use local, or the name of a volume plugin",
            );
        }
    }
    let copies = ["x-backup", "x-standby"].into_iter().filter_map(find);
    for key in copies.filter(|key| !volume.driver.is_empty() && !key.is_off()) {
        report.refuse_with(
            key,
            format!(
                "the plugin {} keeps this volume's files, so clusterd doesn't copy them",
                shorten(&volume.driver)
            ),
            "use the tools of that storage, or remove driver:",
        );
    }
    let Some(key) = find("x-shared").filter(|key| key.flag(report) == Some(true)) else {
        return false;
    };
    if volume.driver.is_empty() {
        report.refuse_with(
            key,
            "applies only to a volume that this file creates with a plugin",
            format!("add driver:, or create an external volume with the label {SHARED_LABEL}=true"),
        );
    }
    true
}

/// Reads the options of the driver `local`: `type`, `o` and `device`, as for `mount`.
fn options(
    report: &mut Report<'_>,
    field: &Field<'_>,
    input: &Input<'_>,
) -> BTreeMap<String, String> {
    const KNOWN: [&str; 3] = ["type", "o", "device"];
    let mut options = BTreeMap::new();
    for (option, key, value) in field.pairs(report, "options") {
        if KNOWN.contains(&key.as_str()) {
            options.insert(key, value.unwrap_or_default());
        } else {
            report.refuse_with(
                &option,
                format!("the driver local has no option {:?}", shorten(&key)),
                "use type, o and device, as for mount",
            );
        }
    }
    let is_bind = is_bind(&options);
    if let Some(device) = options.get_mut("device").filter(|_| is_bind) {
        match node_path::absolute(input, device) {
            Ok(path) => *device = node_path::clean(&path),
            Err((problem, cure)) => report.refuse_with(field, problem, cure),
        }
    }
    let is_missing = |key| options.get(key).is_none_or(String::is_empty);
    let is_tmpfs = options.get("type").is_some_and(|kind| kind == "tmpfs");
    let missing = if options.is_empty() {
        None
    } else if is_missing("type") && !is_bind {
        Some((
            "the type is missing",
            "add type: with the file system, such as nfs",
        ))
    } else if is_missing("device") && !is_tmpfs {
        let cure = "add device: with the share, the disk or the folder to mount";
        Some(("the device is missing", cure))
    } else {
        None
    };
    if let Some((problem, cure)) = missing {
        report.refuse_with(field, problem, cure);
    }
    if is_tmpfs {
        // Any text will do, but `mount` needs one.
        options
            .entry("device".into())
            .or_insert_with(|| "tmpfs".into());
    }
    options
}

fn is_bind(options: &BTreeMap<String, String>) -> bool {
    options
        .get("o")
        .is_some_and(|o| o.split(',').any(|o| o == "bind" || o == "rbind"))
}
