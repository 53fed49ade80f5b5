//! Validation of mounts.

use super::container::{example, line};
use super::{Problems, bounded, is_path, labels, object};
use api::model::{Mount, MountSource};
use std::collections::BTreeSet;

/// Mount propagations, as `mount` names them.
const PROPAGATIONS: [&str; 6] = [
    "private", "rprivate", "shared", "rshared", "slave", "rslave",
];

/// Checks the mounts of a container.
pub(super) fn mounts(what: &str, mounts: &[Mount], problems: &mut Problems) {
    bounded(what, "mounts", mounts.len(), problems);
    let mut targets = BTreeSet::new();
    for mount in mounts {
        let target = &mount.target;
        if !example(what, target, problems).is_none_or(|t| is_path(&t) && t != "/") {
            problems.push(format!(
                "{what}: mount target {target:?} is not an absolute path below /"
            ));
        }
        if !targets.insert(target) {
            problems.push(format!("{what}: two mounts have the target {target}"));
        }
        match &mount.source {
            MountSource::Volume(volume) => {
                if let Some(name) = example(what, volume, problems) {
                    object(&format!("{what}: volume"), &name, problems);
                }
            }
            MountSource::Bind(path) => {
                if !example(what, path, problems).is_none_or(|path| is_path(&path)) {
                    problems.push(format!(
                        "{what}: bind source {path:?} is not an absolute path"
                    ));
                }
            }
            MountSource::Tmpfs(options) => {
                bounded(what, "options of a tmpfs", options.len(), problems);
                for option in options {
                    line(what, "tmpfs option", option, problems);
                }
            }
            MountSource::Anonymous => {}
        }
        let of_mount = format!("{what}: mount {target}");
        options(&of_mount, mount, problems);
    }
}

fn options(what: &str, mount: &Mount, problems: &mut Problems) {
    let options = &mount.options;
    if let Some(path) = &options.subpath
        && (path.starts_with('/')
            || path.contains('\0')
            || path.split('/').any(|part| part == ".."))
    {
        problems.push(format!("{what}: subpath {path:?} leads out of the volume"));
    }
    if let Some(propagation) = &options.propagation
        && !PROPAGATIONS.contains(&propagation.as_str())
    {
        problems.push(format!(
            "{what}: {propagation:?} is not a propagation; use one of {}",
            PROPAGATIONS.join(", ")
        ));
    }
    if let Some(project) = &options.project {
        line(what, "project path", &project.written, problems);
        if project.root.as_ref().is_some_and(|root| !is_path(root)) {
            problems.push(format!("{what}: the data folder is not an absolute path"));
        }
        if !project
            .digest
            .as_deref()
            .is_none_or(api::model::is_project_digest)
        {
            problems.push(format!(
                "{what}: the digest of project files has 64 hexadecimal digits"
            ));
        }
    }
    if mount.has_plugin() && !api::model::is_plugin_driver(&options.driver) {
        problems.push(format!(
            "{what}: {:.80?} is not the name of a volume driver",
            options.driver
        ));
    }
    if mount.has_plugin() && !matches!(mount.source, MountSource::Volume(_)) {
        problems.push(format!(
            "{what}: the volume of a plugin needs a name; add a source"
        ));
    }
    labels(what, &options.labels, problems);
    bounded(what, "driver options", options.driver_opts.len(), problems);
    for (key, value) in &options.driver_opts {
        line(what, "driver option", key, problems);
        line(what, "driver option", value, problems);
    }
}
