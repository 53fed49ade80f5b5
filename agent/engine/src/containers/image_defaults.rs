//! Completes a container's settings with those of its image. Pure.

use crate::networks::PortBinding;
use crate::record::Config;
use api::model::{HealthCheck, Mount, MountOptions, MountSource};
use images::ImageConfig;
use std::path::Path;

pub(super) fn apply(config: &mut Config, image: ImageConfig) {
    let spec = &mut config.spec;
    // A container's own entrypoint also replaces the image's command.
    if spec.entrypoint.is_none() {
        spec.entrypoint = Some(image.entrypoint);
        spec.command.get_or_insert(image.cmd);
    }
    for entry in image.env {
        if !spec
            .env
            .iter()
            .any(|own| own.split('=').next() == entry.split('=').next())
        {
            spec.env.push(entry);
        }
    }
    for (key, value) in image.labels {
        spec.labels.entry(key).or_insert(value);
    }
    let texts = [
        (&mut spec.user, image.user),
        (&mut spec.working_dir, image.working_dir),
        (&mut spec.stop_signal, image.stop_signal.unwrap_or_default()),
    ];
    for (own, default) in texts.into_iter().filter(|(_, default)| !default.is_empty()) {
        own.get_or_insert(default);
    }
    let (own, check) = (
        spec.healthcheck.take().unwrap_or_default(),
        image.healthcheck,
    );
    let check = HealthCheck {
        test: if own.test.is_empty() {
            check.test
        } else {
            own.test
        },
        interval_ms: own.interval_ms.or(check.interval_ms),
        timeout_ms: own.timeout_ms.or(check.timeout_ms),
        start_period_ms: own.start_period_ms.or(check.start_period_ms),
        start_interval_ms: own.start_interval_ms.or(check.start_interval_ms),
        retries: own.retries.or(check.retries),
    };
    spec.healthcheck = Some(check).filter(|check| !check.test.is_empty());
    config.volumes.extend(image.volumes);
    for target in config
        .volumes
        .iter()
        .map(|target| Path::new("/").join(target))
    {
        if !spec
            .mounts
            .iter()
            .any(|mount| Path::new(&mount.target) == target)
        {
            spec.mounts.push(Mount {
                source: MountSource::Anonymous,
                target: target.display().to_string(),
                read_only: false,
                options: MountOptions::default(),
            });
        }
    }
    config.exposed.extend(image.exposed_ports);
    if config.publish_all {
        for port in config
            .exposed
            .iter()
            .filter_map(|port| PortBinding::of_exposed(port))
        {
            if !config
                .ports
                .iter()
                .any(|own| (own.target, own.protocol) == (port.target, port.protocol))
            {
                config.ports.push(port);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use overlay::Protocol;

    #[test]
    fn own_settings_win_and_the_image_adds_the_rest() {
        let mut config = Config {
            publish_all: true,
            ..Config::default()
        };
        config.spec.entrypoint = Some(vec!["sh".into()]);
        config.spec.env = vec!["A=own".into(), "B".into()];
        config.volumes.insert("/data".into());
        let image = ImageConfig {
            cmd: vec!["serve".into()],
            env: vec!["A=1".into(), "B=1".into(), "C=1".into()],
            volumes: vec!["/data/".into()],
            exposed_ports: vec!["53/udp".into()],
            ..ImageConfig::default()
        };
        apply(&mut config, image);
        assert_eq!(config.spec.command, None);
        assert_eq!(config.spec.env, ["A=own", "B", "C=1"]);
        assert_eq!(config.spec.mounts.len(), 1);
        assert_eq!(
            (config.ports[0].target, config.ports[0].protocol),
            (53, Protocol::Udp)
        );
    }
}
