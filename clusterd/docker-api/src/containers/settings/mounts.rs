//! `-v`, `--mount`, `--tmpfs` and `--volumes-from`.

use super::{Find, given, or_empty};
use crate::protocol::{ApiError, Result};
use crate::volumes::read_driver;
use api::model::{Mount, MountOptions, MountSource};
use docker_types::host_config::HostConfig;
use docker_types::models::{self, MountTypeEnum};
use std::collections::BTreeSet;
use std::path::Path;

/// Returns the mounts, and adds the targets of binds without the mounts below them to `non_recursive`.
pub(super) fn convert(
    host: &HostConfig,
    find: Find<'_>,
    non_recursive: &mut BTreeSet<String>,
) -> Result<Vec<Mount>> {
    let binds = host.binds.iter().flatten().map(|text| short(text));
    let mut mounts = binds.collect::<Result<Vec<_>>>()?;
    // The driver applies to volumes only, and `Mounts` name their own.
    for mount in mounts
        .iter_mut()
        .filter(|mount| !matches!(mount.source, MountSource::Bind(_)))
    {
        mount.options.driver = read_driver(&host.volume_driver)?;
    }
    for mount in or_empty(&host.mounts) {
        mounts.push(long(mount, non_recursive)?);
    }
    for (target, options) in host.tmpfs.iter().flatten() {
        let options = options.split_terminator(',').map(str::to_owned);
        mounts.push(plain(MountSource::Tmpfs(options.collect()), target));
    }
    for from in host.volumes_from.iter().flatten() {
        let (name, mode) = from.split_once(':').unwrap_or((from, "rw"));
        let other = find(name).ok_or_else(|| {
            ApiError::invalid(format!(
                "No such container: {name}, which --volumes-from names"
            ))
        })?;
        for mount in &other.config.spec.mounts {
            let is_shared = matches!(mount.source, MountSource::Bind(_) | MountSource::Volume(_));
            if is_shared
                && !mounts
                    .iter()
                    .any(|own| Path::new(&own.target) == Path::new(&mount.target))
            {
                non_recursive.extend(other.config.non_recursive.get(&mount.target).cloned());
                mounts.push(Mount {
                    read_only: mount.read_only || mode.split(',').any(|word| word == "ro"),
                    ..mount.clone()
                });
            }
        }
    }
    Ok(mounts)
}

fn plain(source: MountSource, target: &str) -> Mount {
    Mount {
        source,
        target: target.to_owned(),
        read_only: false,
        options: MountOptions::default(),
    }
}

fn host_path(path: &str) -> Result<MountSource> {
    match path.starts_with('/') {
        true => Ok(MountSource::Bind(path.to_owned())),
        false => Err(ApiError::invalid(format!(
            "can't mount {path:?}: use an absolute path, such as \"$PWD/{path}\""
        ))),
    }
}

/// Parses `[SOURCE:]TARGET[:OPTIONS]`.
fn short(text: &str) -> Result<Mount> {
    let Some((source, rest)) = text.split_once(':') else {
        return Ok(plain(MountSource::Anonymous, text));
    };
    let (target, options) = rest.split_once(':').unwrap_or((rest, ""));
    let is_path = source.contains('/') || source.starts_with('.');
    let mut mount = plain(
        if is_path {
            host_path(source)?
        } else {
            MountSource::Volume(source.to_owned())
        },
        target,
    );
    mount.options.create_source = is_path;
    for option in options.split_terminator(',') {
        match option {
            "ro" => mount.read_only = true,
            "nocopy" => mount.options.no_copy = true,
            "shared" | "rshared" | "slave" | "rslave" | "private" | "rprivate" => {
                mount.options.propagation = Some(option.to_owned())
            }
            // Containers have no SELinux label that files would need; the others concern macOS.
            "rw" | "z" | "Z" | "cached" | "delegated" | "consistent" => {}
            _ => {
                return Err(ApiError::invalid(format!(
                    "invalid mode {option:?} in {text}; use ro or rw"
                )));
            }
        }
    }
    Ok(mount)
}

fn long(mount: models::Mount, non_recursive: &mut BTreeSet<String>) -> Result<Mount> {
    let (source, mut options) = (mount.source.unwrap_or_default(), MountOptions::default());
    let source = match mount.typ.unwrap_or(MountTypeEnum::EMPTY) {
        MountTypeEnum::BIND => {
            let bind = mount.bind_options.unwrap_or_default();
            // Read-only binds always include the mounts below them, as `ReadOnlyForceRecursive` demands.
            if bind.non_recursive == Some(true) {
                non_recursive.extend(mount.target.clone());
            }
            options.propagation = bind.propagation.and_then(|mode| given(mode.to_string()));
            options.create_source = bind.create_mountpoint == Some(true);
            host_path(&source)?
        }
        MountTypeEnum::VOLUME => {
            let volume = mount.volume_options.unwrap_or_default();
            let driver = volume.driver_config.unwrap_or_default();
            options.driver = read_driver(&driver.name.unwrap_or_default())?;
            options.subpath = volume.subpath.and_then(given);
            options.no_copy = volume.no_copy == Some(true);
            options.labels = volume.labels.into_iter().flatten().collect();
            options.driver_opts = driver.options.into_iter().flatten().collect();
            given(source).map_or(MountSource::Anonymous, MountSource::Volume)
        }
        MountTypeEnum::TMPFS => {
            let tmpfs = mount.tmpfs_options.unwrap_or_default();
            let size = tmpfs
                .size_bytes
                .and_then(given)
                .map(|bytes| format!("size={bytes}"));
            let mode = tmpfs
                .mode
                .and_then(given)
                .map(|mode| format!("mode={mode:o}"));
            let others = tmpfs
                .options
                .into_iter()
                .flatten()
                .map(|words| words.join("="));
            MountSource::Tmpfs(size.into_iter().chain(mode).chain(others).collect())
        }
        other => {
            return Err(ApiError::invalid(format!(
                "clusterd does not support mounts of type \"{other}\"; use bind, volume or tmpfs"
            )));
        }
    };
    Ok(Mount {
        source,
        target: mount.target.unwrap_or_default(),
        read_only: mount.read_only == Some(true),
        options,
    })
}
