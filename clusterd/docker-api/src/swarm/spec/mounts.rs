//! Mounts of a service. `Consistency` has no effect on Linux, in Docker too.

use crate::protocol::Result;
use crate::swarm::values::{invalid, is_set, nonzero, positive, read_map, show_map, word};
use api::model::{Mount, MountOptions, MountSource};
use docker_types::models::{
    self, MountBindOptions, MountTmpfsOptions, MountTypeEnum as Kind, MountVolumeOptions,
    MountVolumeOptionsDriverConfig,
};

/// Options of a tmpfs that Docker's API has, besides size and mode.
pub(super) const TMPFS_FLAGS: [&str; 2] = ["exec", "noexec"];

pub(super) fn read(mount: models::Mount) -> Result<Mount> {
    let target = mount.target.unwrap_or_default();
    let what = format!("mount {target}");
    let kind = word(mount.typ).unwrap_or(Kind::BIND);
    for (owner, key, is_given) in [
        (Kind::BIND, "BindOptions", is_set(&mount.bind_options)),
        (Kind::VOLUME, "VolumeOptions", is_set(&mount.volume_options)),
        (Kind::TMPFS, "TmpfsOptions", is_set(&mount.tmpfs_options)),
    ] {
        if is_given && kind != owner {
            return Err(invalid(
                &what,
                format!("{key} don't apply to the type {kind}; leave them out"),
            ));
        }
    }
    let name = mount.source.unwrap_or_default();
    let (source, options) = match kind {
        Kind::BIND => (
            MountSource::Bind(name),
            read_bind(&what, mount.bind_options.unwrap_or_default())?,
        ),
        Kind::VOLUME => (
            nonzero(name).map_or(MountSource::Anonymous, MountSource::Volume),
            read_volume(mount.volume_options.unwrap_or_default())?,
        ),
        Kind::TMPFS => (
            read_tmpfs(&what, mount.tmpfs_options.unwrap_or_default())?,
            MountOptions::default(),
        ),
        other => {
            return Err(invalid(
                &what,
                format!("the type {other} is not supported; use bind, volume or tmpfs"),
            ));
        }
    };
    Ok(Mount {
        source,
        target,
        read_only: mount.read_only.unwrap_or_default(),
        options,
    })
}

fn read_bind(what: &str, bind: MountBindOptions) -> Result<MountOptions> {
    if [
        bind.non_recursive,
        bind.read_only_non_recursive,
        bind.read_only_force_recursive,
    ]
    .contains(&Some(true))
    {
        return Err(invalid(
            what,
            "bind-recursive is not supported; leave it out",
        ));
    }
    Ok(MountOptions {
        propagation: word(bind.propagation),
        create_source: bind.create_mountpoint.unwrap_or_default(),
        ..MountOptions::default()
    })
}

fn read_volume(volume: MountVolumeOptions) -> Result<MountOptions> {
    let driver = volume.driver_config.unwrap_or_default();
    Ok(MountOptions {
        driver: crate::volumes::read_driver(&driver.name.unwrap_or_default())?,
        no_copy: volume.no_copy.unwrap_or_default(),
        labels: read_map(volume.labels),
        subpath: volume.subpath.and_then(nonzero),
        driver_opts: read_map(driver.options),
        ..MountOptions::default()
    })
}

fn read_tmpfs(what: &str, tmpfs: MountTmpfsOptions) -> Result<MountSource> {
    let size = positive::<u64>("TmpfsOptions.SizeBytes", tmpfs.size_bytes)?;
    let mode = positive::<u32>("TmpfsOptions.Mode", tmpfs.mode)?;
    let mut flags = Vec::from_iter(size.map(|bytes| format!("size={bytes}")));
    flags.extend(mode.map(|mode| format!("mode={mode:o}")));
    for option in tmpfs.options.unwrap_or_default() {
        let flag = option.join("=");
        if !TMPFS_FLAGS.contains(&flag.as_str()) {
            return Err(invalid(
                what,
                format!("the tmpfs option {flag:?} is not valid; use exec or noexec"),
            ));
        }
        flags.push(flag);
    }
    Ok(MountSource::Tmpfs(flags))
}

pub(super) fn show(mount: &Mount) -> models::Mount {
    let options = &mount.options;
    let mut shown = models::Mount {
        typ: Some(Kind::VOLUME),
        target: Some(mount.target.clone()),
        read_only: nonzero(mount.read_only),
        ..models::Mount::default()
    };
    match &mount.source {
        MountSource::Volume(name) => {
            shown.source = Some(name.clone());
            shown.volume_options = nonzero(show_volume(options));
        }
        MountSource::Anonymous => shown.volume_options = nonzero(show_volume(options)),
        MountSource::Bind(path) => {
            (shown.typ, shown.source) = (Some(Kind::BIND), Some(path.clone()));
            shown.bind_options = nonzero(MountBindOptions {
                propagation: word(&options.propagation),
                create_mountpoint: nonzero(options.create_source),
                ..MountBindOptions::default()
            });
        }
        MountSource::Tmpfs(flags) => {
            (shown.typ, shown.tmpfs_options) = (Some(Kind::TMPFS), nonzero(show_tmpfs(flags)));
        }
    }
    shown
}

fn show_volume(options: &MountOptions) -> MountVolumeOptions {
    let driver_opts = nonzero(show_map(&options.driver_opts));
    let name =
        nonzero(options.driver.clone()).or_else(|| driver_opts.as_ref().map(|_| "local".into()));
    let driver = name.map(|name| MountVolumeOptionsDriverConfig {
        name: Some(name),
        options: driver_opts,
    });
    MountVolumeOptions {
        no_copy: nonzero(options.no_copy),
        labels: nonzero(show_map(&options.labels)),
        subpath: options.subpath.clone(),
        driver_config: driver,
    }
}

fn show_tmpfs(flags: &[String]) -> MountTmpfsOptions {
    let number = |prefix: &str, radix| {
        let mut all = flags.iter();
        all.find_map(|flag| i64::from_str_radix(flag.strip_prefix(prefix)?, radix).ok())
    };
    let known = flags
        .iter()
        .filter(|flag| TMPFS_FLAGS.contains(&flag.as_str()));
    MountTmpfsOptions {
        size_bytes: number("size=", 10),
        mode: number("mode=", 8),
        options: nonzero(known.map(|flag| vec![flag.clone()]).collect()),
    }
}
