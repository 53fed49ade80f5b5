//! The short form `[SOURCE:]TARGET[:OPTIONS]` of a volume.

use super::{bind, check_target, volume};
use crate::field::{Field, Report};
use crate::service::Scope;
use api::model::{Mount, MountOptions, MountSource};
use api::yaml::shorten;

/// Options without effect: labels of SELinux, which doesn't confine the cluster's containers, and the consistency of
/// Docker Desktop's file sharing.
const WITHOUT_EFFECT: [&str; 5] = ["z", "Z", "cached", "delegated", "consistent"];
/// Directions in which mounts below a path are passed on between the node and the container.
pub(super) const PROPAGATIONS: [&str; 6] = [
    "rprivate", "private", "rshared", "shared", "rslave", "slave",
];

pub(super) fn read(
    scope: &Scope<'_, '_>,
    item: &Field<'_>,
    report: &mut Report<'_>,
) -> Option<Mount> {
    let text = item.text(report, "a volume such as data:/data, or a mapping")?;
    let usage = "write NAME:/PATH or ./PATH:/PATH, and add :ro for read-only";
    let parts: Vec<&str> = text.split(':').collect();
    let (source, target, options) = match parts.as_slice() {
        [target] => (None, *target, ""),
        [source, target] => (Some(*source), *target, ""),
        [source, target, options] => (Some(*source), *target, *options),
        _ => {
            report.refuse_with(
                item,
                format!("{:?} has too many colons", shorten(text)),
                usage,
            );
            return None;
        }
    };
    let source = match source {
        None => Some((MountSource::Anonymous, MountOptions::default())),
        Some("") => {
            report.refuse_with(item, format!("{:?} has no source", shorten(text)), usage);
            None
        }
        Some(source) if source.starts_with(['/', '~', '.']) => bind(scope, item, source, report),
        Some(source) => volume(scope, item, source, report),
    };
    let target = check_target(item, target, report);
    let (source, settings) = source?;
    let mut mount = Mount {
        source,
        target: target?,
        read_only: false,
        options: settings,
    };
    for option in options.split(',').filter(|option| !option.is_empty()) {
        match option {
            "ro" => mount.read_only = true,
            "rw" => mount.read_only = false,
            "nocopy" => mount.options.no_copy = true,
            _ if WITHOUT_EFFECT.contains(&option) => {}
            _ if PROPAGATIONS.contains(&option) => {
                mount.options.propagation = Some(option.into());
            }
            _ => report.refuse_with(
                item,
                format!("unknown option {:?}", shorten(option)),
                format!("use ro, rw, nocopy, {}", PROPAGATIONS.join(", ")),
            ),
        }
    }
    Some(mount)
}
