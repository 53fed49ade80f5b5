//! The long form of a volume: `{type: volume, source: data, target: /data, read_only: true}`.

use super::short::PROPAGATIONS;
use super::{Source, bind, check_target, volume};
use crate::field::{Field, Report};
use crate::keys::{self, BIND, MOUNT, MOUNTED_VOLUME, TMPFS};
use crate::service::{Scope, payloads};
use crate::{labels, quantity};
use api::model::{Mount, MountOptions, MountSource};
use api::yaml::shorten;

#[derive(Clone, Copy, PartialEq)]
enum Kind {
    Volume,
    Bind,
    Tmpfs,
    /// Refused.
    Other,
}

impl Kind {
    /// Returns the key with the settings of this kind only.
    fn settings(self) -> &'static str {
        match self {
            Self::Volume => "volume",
            Self::Bind => "bind",
            Self::Tmpfs => "tmpfs",
            Self::Other => "",
        }
    }
}

pub(super) fn read(
    scope: &Scope<'_, '_>,
    item: &Field<'_>,
    report: &mut Report<'_>,
) -> Option<Mount> {
    let (mut kind, mut source, mut target, mut read_only) = (None, None, None, false);
    let (mut has_type, mut has_target) = (false, false);
    let mut settings = Vec::new();
    for key in item.fields(report, "a volume")? {
        if MOUNT.is_unset(&key) {
            continue;
        }
        match key.key {
            "type" => {
                has_type = true;
                kind = read_kind(report, &key);
            }
            "source" => source = Some(key),
            "target" => {
                has_target = true;
                target = key
                    .text(report, "an absolute path")
                    .and_then(|t| check_target(&key, t, report));
            }
            "read_only" => read_only = key.flag(report).unwrap_or_default(),
            "bind" | "volume" | "tmpfs" => settings.push(key),
            _ => keys::refuse(report, &key, &MOUNT),
        }
    }
    if !has_type {
        report.refuse_with(
            item,
            "the type is missing",
            "add type: volume, type: bind or type: tmpfs",
        );
    }
    if !has_target {
        report.refuse_with(
            item,
            "the target is missing",
            "add target: with the path in the container",
        );
    }
    let kind = kind?;
    let (mut source, mut options) = read_source(scope, item, kind, source.as_ref(), report)?;
    for key in settings {
        if key.key != kind.settings() {
            if !key.is_off() {
                let notice = format!("ignored: type: {} has no such settings", kind.settings());
                report.warn(&key, notice);
            }
            continue;
        }
        match kind {
            Kind::Volume => read_volume(report, &key, &mut options),
            Kind::Bind => read_bind(report, &key, &mut options),
            Kind::Tmpfs => source = MountSource::Tmpfs(read_tmpfs(report, &key)),
            Kind::Other => {}
        }
    }
    Some(Mount {
        source,
        target: target?,
        read_only,
        options,
    })
}

fn read_kind(report: &mut Report<'_>, key: &Field<'_>) -> Option<Kind> {
    let words = [
        ("volume", Kind::Volume),
        ("bind", Kind::Bind),
        ("tmpfs", Kind::Tmpfs),
        ("image", Kind::Other),
        ("npipe", Kind::Other),
        ("cluster", Kind::Other),
    ];
    let kind = key.word(report, &words)?;
    if kind == Kind::Other {
        let (problem, cure) = match key.node.value.text() {
            Some("image") => (
                "images can't be mounted, so their files would be missing",
                "copy the files into the service's image",
            ),
            Some("npipe") => (
                "Linux nodes have no named pipes of Windows",
                "use type: bind",
            ),
            _ => (
                "volumes of CSI plugins are not supported, so their data couldn't be reached",
                "use type: volume, with a volume plugin as driver, or with driver_opts for NFS and CIFS shares",
            ),
        };
        report.refuse_with(key, problem, cure);
    }
    Some(kind)
}

fn read_source(
    scope: &Scope<'_, '_>,
    item: &Field<'_>,
    kind: Kind,
    source: Option<&Field<'_>>,
    report: &mut Report<'_>,
) -> Option<Source> {
    let alone = |source| Some((source, MountOptions::default()));
    match (kind, source) {
        (Kind::Other, _) => None,
        (Kind::Volume, None) => alone(MountSource::Anonymous),
        (Kind::Volume, Some(key)) => match key.text(report, "a name")? {
            "" => alone(MountSource::Anonymous),
            name => volume(scope, key, name, report),
        },
        (Kind::Bind, None) => {
            report.refuse_with(
                item,
                "the source is missing",
                "add source: with a path on the node",
            );
            None
        }
        (Kind::Bind, Some(key)) => bind(scope, key, key.text(report, "a path")?, report),
        (Kind::Tmpfs, source) => {
            if let Some(key) = source.filter(|key| !key.is_off()) {
                report.refuse_with(key, "files in memory have no source", "remove this key");
            }
            alone(MountSource::Tmpfs(Vec::new()))
        }
    }
}

fn read_volume(report: &mut Report<'_>, field: &Field<'_>, options: &mut MountOptions) {
    for key in field.fields(report, "a mapping").unwrap_or_default() {
        if MOUNTED_VOLUME.is_unset(&key) {
            continue;
        }
        match key.key {
            "nocopy" => options.no_copy = key.flag(report).unwrap_or_default(),
            "subpath" => options.subpath = subpath(report, &key),
            "labels" => options.labels.extend(labels::read(report, &key)),
            _ => keys::refuse(report, &key, &MOUNTED_VOLUME),
        }
    }
}

fn subpath(report: &mut Report<'_>, key: &Field<'_>) -> Option<String> {
    let path = key
        .text(report, "a path in the volume")
        .filter(|path| !path.is_empty())?;
    if path.starts_with('/') || path.split('/').any(|part| part == "..") {
        report.refuse_with(
            key,
            format!("{:?} leads out of the volume", shorten(path)),
            "write a path below the volume, such as logs/web",
        );
    }
    Some(path.into())
}

fn read_bind(report: &mut Report<'_>, field: &Field<'_>, options: &mut MountOptions) {
    for key in field.fields(report, "a mapping").unwrap_or_default() {
        if BIND.is_unset(&key) {
            continue;
        }
        match key.key {
            "create_host_path" => {
                options.create_source = key.flag(report).unwrap_or_default();
            }
            "propagation" => {
                let words = PROPAGATIONS.map(|word| (word, word));
                options.propagation = key.word(report, &words).map(Into::into);
            }
            "recursive" => {
                let words = [
                    ("enabled", false),
                    ("writable", false),
                    ("readonly", true),
                    ("disabled", true),
                ];
                if key.word(report, &words) == Some(true) {
                    report.refuse_with(
                        &key,
                        "mounts below the path are always included, and stay writable",
                        "mount them one by one, or remove this key",
                    );
                }
            }
            _ => keys::refuse(report, &key, &BIND),
        }
    }
}

/// Returns the mount options for `{size: 64m, mode: 1777}`.
fn read_tmpfs(report: &mut Report<'_>, field: &Field<'_>) -> Vec<String> {
    let mut options = Vec::new();
    for key in field.fields(report, "a mapping").unwrap_or_default() {
        if TMPFS.is_unset(&key) {
            continue;
        }
        match key.key {
            "size" => {
                let size = quantity::bytes(report, &key).filter(|n| *n > 0);
                options.extend(size.map(|size| format!("size={size}")));
            }
            "mode" => {
                let mode = payloads::permissions(&key, 0o1777, report);
                options.extend(mode.map(|mode| format!("mode={mode:o}")));
            }
            _ => keys::refuse(report, &key, &TMPFS),
        }
    }
    options.sort();
    options
}
