//! Mounts of a service.

use crate::protocol::Result;
use crate::swarm::fields::Fields;
use crate::swarm::object::without_empty;
use api::model::{Mount, MountOptions, MountSource};
use serde_json::{Value, json};

pub(super) fn read(mount: &mut Fields) -> Result<Mount> {
    // Without effect on Linux, in Docker too.
    mount.take("Consistency");
    let mut options = MountOptions::default();
    let source = match mount.get::<String>("Type")?.as_str() {
        "" | "bind" => {
            mount.object("BindOptions", |bind| {
                options.propagation = bind.nonzero("Propagation")?;
                options.create_source = bind.get("CreateMountpoint")?;
                Ok(())
            })?;
            MountSource::Bind(mount.get("Source")?)
        }
        "volume" => {
            options = mount.object("VolumeOptions", read_volume)?;
            mount
                .nonzero("Source")?
                .map_or(MountSource::Anonymous, MountSource::Volume)
        }
        "tmpfs" => mount.object("TmpfsOptions", |tmpfs| {
            let size = tmpfs
                .nonzero::<u64>("SizeBytes")?
                .map(|bytes| format!("size={bytes}"));
            let mode = tmpfs
                .nonzero::<u32>("Mode")?
                .map(|mode| format!("mode={mode:o}"));
            Ok(MountSource::Tmpfs(size.into_iter().chain(mode).collect()))
        })?,
        other => {
            return Err(mount.invalid(
                "Type",
                format!("{other:?} is not supported; use bind, volume or tmpfs"),
            ));
        }
    };
    Ok(Mount {
        source,
        target: mount.get("Target")?,
        read_only: mount.get("ReadOnly")?,
        options,
    })
}

fn read_volume(volume: &mut Fields) -> Result<MountOptions> {
    Ok(MountOptions {
        no_copy: volume.get("NoCopy")?,
        labels: volume.get("Labels")?,
        subpath: volume.nonzero("Subpath")?,
        driver_opts: volume.object("DriverConfig", |driver| {
            driver.only("Name", "local")?;
            driver.get("Options")
        })?,
        ..MountOptions::default()
    })
}

pub(super) fn show(mount: &Mount) -> Value {
    let options = &mount.options;
    let driver = (!options.driver_opts.is_empty())
        .then(|| json!({"Name": "local", "Options": options.driver_opts}));
    let volume = json!({
        "NoCopy": options.no_copy,
        "Labels": (!options.labels.is_empty()).then_some(&options.labels),
        "Subpath": options.subpath,
        "DriverConfig": driver,
    });
    let (kind, source, key, details) = match &mount.source {
        MountSource::Volume(name) => ("volume", Some(name), "VolumeOptions", volume),
        MountSource::Anonymous => ("volume", None, "VolumeOptions", volume),
        MountSource::Bind(path) => {
            let bind = json!({"Propagation": options.propagation, "CreateMountpoint": options.create_source});
            ("bind", Some(path), "BindOptions", bind)
        }
        MountSource::Tmpfs(flags) => {
            let number = |prefix: &str, radix| {
                flags
                    .iter()
                    .find_map(|flag| i64::from_str_radix(flag.strip_prefix(prefix)?, radix).ok())
            };
            let tmpfs = json!({"SizeBytes": number("size=", 10), "Mode": number("mode=", 8)});
            ("tmpfs", None, "TmpfsOptions", tmpfs)
        }
    };
    let details = Some(without_empty(details)).filter(|details| *details != json!({}));
    without_empty(
        json!({"Type": kind, "Source": source, "Target": mount.target, "ReadOnly": mount.read_only, key: details}),
    )
}
