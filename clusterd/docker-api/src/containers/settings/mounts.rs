//! `-v`, `--mount`, `--tmpfs` and `--volumes-from`.

use super::{Find, given};
use crate::protocol::{ApiError, Result, refuse_unknown};
use crate::volumes::check_driver;
use api::model::{Labels, Mount, MountOptions, MountSource};
use serde::Deserialize;
use serde_json::{Map, Value};
use std::path::Path;

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct MountSettings {
    binds: Vec<String>,
    mounts: Vec<LongMount>,
    tmpfs: Labels,
    volumes_from: Vec<String>,
    volume_driver: String,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct LongMount {
    r#type: String,
    source: String,
    target: String,
    read_only: bool,
    bind_options: Options,
    volume_options: Options,
    tmpfs_options: Options,
}

/// Options of all types of mounts.
#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Options {
    propagation: String,
    create_mountpoint: bool,
    no_copy: bool,
    subpath: String,
    labels: Labels,
    driver_config: Driver,
    size_bytes: u64,
    mode: u32,
    #[serde(flatten)]
    rest: Map<String, Value>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Driver {
    name: String,
    options: Labels,
}

impl MountSettings {
    pub fn convert(self, find: Find<'_>) -> Result<Vec<Mount>> {
        check_driver(&self.volume_driver)?;
        let given = self
            .binds
            .iter()
            .map(|text| short(text))
            .chain(self.mounts.into_iter().map(long));
        let mut mounts = given.collect::<Result<Vec<_>>>()?;
        for (target, options) in &self.tmpfs {
            mounts.push(plain(
                MountSource::Tmpfs(options.split_terminator(',').map(str::to_owned).collect()),
                target,
            ));
        }
        for from in &self.volumes_from {
            let (name, mode) = from.split_once(':').unwrap_or((from, "rw"));
            let other = find(name).ok_or_else(|| {
                ApiError::invalid(format!("--volumes-from: No such container: {name}"))
            })?;
            for mount in &other.config.spec.mounts {
                let is_shared =
                    matches!(mount.source, MountSource::Bind(_) | MountSource::Volume(_));
                if is_shared
                    && !mounts
                        .iter()
                        .any(|own| Path::new(&own.target) == Path::new(&mount.target))
                {
                    mounts.push(Mount {
                        read_only: mount.read_only || mode.split(',').any(|word| word == "ro"),
                        ..mount.clone()
                    });
                }
            }
        }
        Ok(mounts)
    }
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

fn long(mount: LongMount) -> Result<Mount> {
    let (source, options) = match mount.r#type.as_str() {
        "bind" => (host_path(&mount.source)?, mount.bind_options),
        "volume" => (
            given(mount.source).map_or(MountSource::Anonymous, MountSource::Volume),
            mount.volume_options,
        ),
        "tmpfs" => {
            let size = given(mount.tmpfs_options.size_bytes).map(|bytes| format!("size={bytes}"));
            let mode = given(mount.tmpfs_options.mode).map(|mode| format!("mode={mode:o}"));
            (
                MountSource::Tmpfs(size.into_iter().chain(mode).collect()),
                mount.tmpfs_options,
            )
        }
        other => {
            return Err(ApiError::invalid(format!(
                "clusterd does not support mounts of type {other:?}; use bind, volume or tmpfs"
            )));
        }
    };
    refuse_unknown("HostConfig.Mounts", &options.rest)?;
    check_driver(&options.driver_config.name)?;
    let options = MountOptions {
        subpath: given(options.subpath),
        no_copy: options.no_copy,
        propagation: given(options.propagation),
        create_source: options.create_mountpoint,
        project: None,
        labels: options.labels,
        driver_opts: options.driver_config.options,
    };
    Ok(Mount {
        source,
        target: mount.target,
        read_only: mount.read_only,
        options,
    })
}
