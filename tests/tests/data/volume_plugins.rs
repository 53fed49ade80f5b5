//! Volumes of a real plugin: `rclone serve docker`, with a folder that all nodes see as its remote.

use anyhow::{Result, ensure};
use cluster_tests::paths;
use cluster_tests::shell::{Shell, contains, in_lab};
use std::fs;
use std::path::Path;

/// Starts the plugin, which ends with its node. Without `--forget-state`, rclone 1.73 hangs while it restores a mount.
fn start_plugin(node: Shell<'_>) -> Result<()> {
    let rclone = paths::bin_dir()?.with_file_name("peers/bin/rclone");
    ensure!(
        rclone.is_file(),
        "{} is missing: create it with `tests/setup/backup-tools`",
        rclone.display()
    );
    node.ok(&format!(
        "mkdir -p /run/docker/plugins; setsid '{}' serve docker --config /srv/rclone.conf --cache-dir /srv/rclone-cache \
         --forget-state --base-dir /mnt/rclone --socket-addr /run/docker/plugins/rclone.sock </dev/null >>rclone.log 2>&1 &",
        rclone.display()
    ))?;
    node.prints_soon(
        "docker info --format '{{.Plugins.Volume}}'",
        "[local rclone]",
    )
}

/// Waits until the plugin has this number of mounts of a volume.
fn has_mounts(node: Shell<'_>, volume: &str, count: usize) -> Result<()> {
    let script = format!(
        r#"curl -sf --unix-socket /run/docker/plugins/rclone.sock -d '{{"Name": "{volume}"}}' http://plugin/VolumeDriver.Get | jq -c '[.Volume.Status.Mounts | length]'"#
    );
    node.prints_soon(&script, &format!("[{count}]"))
}

fn stack(remote: &Path, more: &str) -> String {
    format!(
        "services: {{app: {{<<: *idle, volumes: ['files:/a', 'files:/b']}}}}
volumes: {{files: {{driver: 'rclone:latest', driver_opts: {{remote: '{}'}}, {more}}}}}",
        remote.display()
    )
}

fn containers(node: Shell<'_>, remote: &Path) -> Result<()> {
    node.fails(
        "docker volume create -d other vol",
        r#"plugin "other" not found"#,
    )?;
    node.ok(&format!(
        "docker volume create -d rclone -o remote='{}' vol",
        remote.display()
    ))?;
    node.prints(
        "docker volume ls --format '{{.Driver}}:{{.Name}}'",
        "rclone:vol",
    )?;
    node.prints(
        "docker run --name c -v vol:/v busybox:1 cat /v/file",
        "first",
    )?;
    has_mounts(node, "vol", 0)?;
    node.prints("docker cp c:/v/file . && cat file", "first")?;
    has_mounts(node, "vol", 0)?;
    node.prints(
        "docker volume inspect -f '{{.Driver}} {{.Mountpoint}}' vol",
        "rclone /mnt/rclone/vol",
    )?;
    node.prints("docker rm c; docker volume prune -f --filter all=1; c volume prune -af; c volume ls | xargs", "rclone vol node1")?;
    node.ok("docker volume rm vol")?;
    node.fails("docker volume inspect vol", "o such volume")
}

#[test]
fn tasks_and_containers_use_the_volumes_of_rclone() {
    let folder = tempfile::tempdir().expect("a folder");
    let remote = folder.path();
    in_lab(1, |[one, two]| {
        one.write(&stack(remote, ""))?;
        contains(
            &one.ok("c deploy -d s")?,
            &["no node has the volume plugin rclone", "x-standby"],
        )?;
        one.waits("s_app", "2 of 2 nodes have no volume plugin rclone")?;
        start_plugin(two)?;
        one.runs_on("s_app", "node2")?;
        one.prints(
            "c exec s_app sh -c 'echo first >/a/file; cat /b/file'",
            "first",
        )?;
        has_mounts(two, "s_files", 1)?;
        start_plugin(one)?;
        containers(one, remote)?;
        for command in ["move s_files node1", "export -o files.tar s_files"] {
            one.fails(
                &format!("c volume {command}"),
                "the plugin rclone keeps the files",
            )?;
        }

        // The unmount follows a restart of clusterd. The scope local holds the task until the user shares the volume.
        two.0.kill()?;
        two.0.start()?;
        one.ok("c node update --availability drain node2")?;
        one.waits("s_app", "`x-shared: true`")?;
        has_mounts(two, "s_files", 0)?;
        one.deploy(&stack(remote, "x-shared: true"))?;
        one.prints("c exec s_app cat /a/file", "first")?;

        // After a reboot, the lost container's unmount waits for the plugin, which has forgotten the shared volume.
        one.0.reboot()?;
        one.waits("s_app", "no volume plugin rclone")?;
        let files = "ls /var/lib/clusterd/volumes/s_files";
        one.prints_soon(files, "unmounts")?;
        start_plugin(one)?;
        one.prints_soon("c exec s_app cat /a/file", "first")?;
        ensure!(!one.ok(files)?.contains("unmounts"));
        has_mounts(one, "s_files", 1)?;
        one.ok("c stack rm s; c volume prune -af")?;
        has_mounts(one, "s_files", 0)?;

        let mount = format!(
            "src=m,dst=/m,volume-driver=rclone,volume-opt=remote={}",
            remote.display()
        );
        one.ok(&format!(
            "c service create --name own --stop-signal KILL --mount {mount} busybox:1 sleep 1000"
        ))?;
        one.ok("docker service update -d --label-add a=b own")?;
        one.prints(
            "docker service inspect own | jq -c '.[0].Spec.TaskTemplate.ContainerSpec.Mounts'",
            r#""Name":"rclone""#,
        )?;
        one.prints("c exec own cat /m/file", "first")?;
        ensure!(fs::read_to_string(remote.join("file"))? == "first\n");
        Ok(())
    });
}
