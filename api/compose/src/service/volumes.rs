//! `volumes:` and `tmpfs:` of a service: mounted volumes, paths of the node, and files in memory.

mod from;
mod long;
mod short;
mod tmpfs;

use super::Scope;
use crate::field::{Field, Report};
use crate::keys;
use crate::node_path::{absolute, clean};
use crate::paths::WAS_RELATIVE;
use api::model::{DockerFolder, Mount, MountOptions, MountSource, ProjectPath};
use api::template;
use api::yaml::shorten;
pub(super) use from::read_from;
use std::path::Path;
pub(super) use tmpfs::read as read_tmpfs;

/// Reads `volumes:`.
pub(super) fn read(
    scope: &Scope<'_, '_>,
    field: &Field<'_>,
    report: &mut Report<'_>,
) -> Vec<Mount> {
    let mut mounts: Vec<Mount> = Vec::new();
    for item in field.items(report, "a list of volumes").unwrap_or_default() {
        let read = if item.is_map() {
            long::read(scope, &item, report)
        } else {
            short::read(scope, &item, report)
        };
        if let Some(mount) = read {
            add(report, &item, &mut mounts, vec![mount]);
        }
    }
    mounts
}

/// Adds mounts, and refuses a target that is used twice. An equal mount is not added again.
pub(super) fn add(
    report: &mut Report<'_>,
    field: &Field<'_>,
    mounts: &mut Vec<Mount>,
    more: Vec<Mount>,
) {
    for mount in more {
        match mounts.iter().find(|other| other.target == mount.target) {
            None => mounts.push(mount),
            Some(other) if *other == mount => {}
            Some(_) => report.refuse_with(
                field,
                format!("the target {:?} is used twice", shorten(&mount.target)),
                "remove one of the two",
            ),
        }
    }
}

/// A source, and the settings that belong to it.
type Source = (MountSource, MountOptions);

/// Returns a declared volume as a source.
fn volume(
    scope: &Scope<'_, '_>,
    field: &Field<'_>,
    name: &str,
    report: &mut Report<'_>,
) -> Option<Source> {
    if let Some(volume) = scope.volumes.find(name) {
        let options = MountOptions {
            labels: volume.labels,
            driver: volume.driver,
            driver_opts: volume.driver_opts,
            ..MountOptions::default()
        };
        return Some((MountSource::Volume(volume.name), options));
    }
    let shown = shorten(name);
    if name.contains(['/', '\\']) {
        let cure = format!("write ./{shown} for a path in the Compose file's folder");
        report.refuse_with(
            field,
            format!("{shown:?} is neither a volume name nor a path"),
            cure,
        );
    } else {
        let cure = match keys::nearest(name, scope.volumes.keys()) {
            Some(near) => format!("did you mean {near}?"),
            None => "declare it under volumes:".into(),
        };
        report.refuse_with(field, format!("the volume {shown:?} is not declared"), cure);
    }
    None
}

/// Returns a path of the node as a source.
fn bind(
    scope: &Scope<'_, '_>,
    field: &Field<'_>,
    source: &str,
    report: &mut Report<'_>,
) -> Option<Source> {
    if source.is_empty() {
        report.refuse(field, "the path is empty");
        return None;
    }
    if let Err(problem) = template::check(source) {
        report.refuse(field, problem);
    }
    let path = absolute(scope.input, source)
        .map_err(|(problem, cure)| report.refuse_with(field, problem, cure))
        .ok()?;
    let path = clean(&path);
    if !path.starts_with('/') {
        let folder = scope.input.base_dir.display();
        report.refuse(
            field,
            format!(
                "the path {:?} can't be resolved from the folder {folder}",
                shorten(source)
            ),
        );
        return None;
    }
    if DockerFolder::containing(&path).is_some() {
        report.warn(
            field,
            "a node without Docker provides its own volumes and containers here; where Docker is installed, this is Docker's \
             folder, which lacks them",
        );
    }
    let options = MountOptions {
        // A folder in the place of a missing socket would keep its daemon from starting.
        create_source: !path.ends_with(".sock"),
        project: (source.starts_with(WAS_RELATIVE) || !source.starts_with(['/', '~'])).then(|| {
            ProjectPath {
                written: relative(&clean(scope.input.base_dir), &path),
                ..ProjectPath::default()
            }
        }),
        ..MountOptions::default()
    };
    Some((MountSource::Bind(path), options))
}

/// Returns a path as seen from a folder, such as `./conf` or `../shared`. Both are absolute and in their simplest form.
fn relative(folder: &str, path: &str) -> String {
    let mut ancestors = Path::new(folder).ancestors().enumerate();
    match ancestors
        .find_map(|(up, ancestor)| Some((up, Path::new(path).strip_prefix(ancestor).ok()?)))
    {
        Some((0, rest)) => format!("./{}", rest.display()),
        Some((up, rest)) => format!("{}{}", "../".repeat(up), rest.display()),
        None => path.to_owned(),
    }
}

/// Checks a path in the container and returns it in its simplest form.
pub(super) fn check_target(
    field: &Field<'_>,
    target: &str,
    report: &mut Report<'_>,
) -> Option<String> {
    let shown = shorten(target);
    if !target.starts_with('/') {
        report.refuse_with(
            field,
            format!("the target {shown:?} is not an absolute path"),
            "write a path in the container, such as /data",
        );
        return None;
    }
    if target.split('/').any(|part| part == "..") {
        report.refuse(field, format!("the target {shown:?} contains \"..\""));
        return None;
    }
    let target = clean(Path::new(target));
    if target == "/" {
        report.refuse(field, "the target can't be the container's root folder");
        return None;
    }
    Some(target)
}
