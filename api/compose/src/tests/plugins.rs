//! Volumes of plugins.

use super::*;
use api::model::{MountOptions, has_shared_label, plugin_name};

fn options(volume: &str) -> Result<MountOptions, String> {
    let file =
        format!("services: {{a: {{image: a, volumes: ['v:/v']}}}}\nvolumes: {{v: {{{volume}}}}}");
    let (mut stack, _) = read_file(&file).map_err(|errors| errors.join("\n"))?;
    let mut spec = stack.services.pop_first().unwrap().1.spec;
    Ok(spec.template.container.mounts.remove(0).options)
}

#[test]
fn a_plugin_gets_any_options() {
    for (volume, plugin, count) in [
        (
            "driver_opts: {size: 10, volumetype: gp2}, driver: rexray/ebs",
            "ebs",
            2,
        ),
        (
            "driver: 'cloudstor:aws', driver_opts: {backing: shared}",
            "cloudstor",
            1,
        ),
        (
            "driver: 'vieux/sshfs:latest', driver_opts: {sshcmd: 'a@b:/c', allow_other: }",
            "sshfs",
            2,
        ),
        (
            "driver: local-persist, driver_opts: {mountpoint: /data}",
            "local-persist",
            1,
        ),
        ("driver: local", "", 0),
    ] {
        let options = options(volume).unwrap();
        assert_eq!(
            (plugin_name(&options.driver), options.driver_opts.len()),
            (plugin, count)
        );
    }
    let shared = options("x-shared: '${PASSED}', driver: rclone, labels: [a=b]").unwrap();
    assert!(has_shared_label(&shared.labels));
}

#[test]
fn keys_that_do_not_suit_the_driver_are_refused() {
    for (volume, part) in [
        ("x-shared: true", "add driver:"),
        (
            "driver: rclone, x-standby: {copies: 1}",
            "clusterd doesn't copy",
        ),
        (
            "driver: rclone, x-backup: {to: offsite}",
            "clusterd doesn't copy",
        ),
    ] {
        let error = options(volume).unwrap_err();
        assert!(error.contains(part), "{error}");
    }
}
