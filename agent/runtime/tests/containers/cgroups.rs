//! Cgroups as containers see and use them.

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn a_container_reads_its_limits_and_cannot_change_them() {
    let world = World::new();
    let (spec, mut config) = world.container("sleep 1000");
    config["linux"]["resources"]["memory"] = json!({ "limit": 64 << 20 });
    let view = json!({ "destination": "/sys/fs/cgroup", "type": "cgroup", "source": "cgroup", "options": ["ro"] });
    config["mounts"].as_array_mut().unwrap().push(view);
    let mut file = "memory/memory.limit_in_bytes";
    if runtime::is_cgroup_v2() {
        file = "memory.max";
        let namespaces = config["linux"]["namespaces"].as_array_mut().unwrap();
        namespaces.push(json!({ "type": "cgroup" }));
    }
    let id = spec.id.clone();
    world.start(spec, config).await.unwrap();
    let script = format!(
        "cd /sys/fs/cgroup; echo 32M > {file} || echo refused; cat {file}; \
         grep ' /sys/fs/cgroup' /proc/mounts | grep -v ' ro,' || echo read-only"
    );
    let lines = output(world.exec(&id, &script, ExecSpec::default()).await).await;
    assert_eq!(lines, ["refused", "67108864", "read-only"]);
    world.clean(&id).await;
}

/// Moves a process to a cgroup below its container's, as dind, BuildKit and systemd do.
fn move_down(id: &str, pid: i32) {
    for dir in cgroups_named(id) {
        let below = dir.join("init");
        fs::create_dir(&below).unwrap();
        // With cgroup v1, a new cpuset is empty and takes no process.
        for file in ["cpuset.cpus", "cpuset.mems"]
            .into_iter()
            .filter(|file| below.join(file).exists())
        {
            fs::write(below.join(file), fs::read(dir.join(file)).unwrap()).unwrap();
        }
        fs::write(below.join("cgroup.procs"), pid.to_string()).unwrap();
        if runtime::is_cgroup_v2() {
            fs::write(dir.join("cgroup.subtree_control"), "+memory").unwrap();
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_container_with_cgroups_of_its_own_is_listed_entered_and_checked() {
    let world = World::new();
    let (spec, config) = world.container("exec sleep 1000");
    let id = spec.id.clone();
    let init = world.start(spec, config).await.unwrap().pid;
    move_down(&id, init);
    let only_init = || match world.runtime.processes(&id).unwrap() {
        listed if listed == [init] => Ok(()),
        listed => Err(format!("{listed:?} instead of {init}")),
    };
    only_init().unwrap();
    assert_eq!(
        output(world.exec(&id, "echo in", ExecSpec::default()).await).await,
        ["in"]
    );
    let (mut check, args) = (
        RepeatedCommand::default(),
        words(&["sh", "-c", "sleep 2000 & exit 4"]),
    );
    assert_eq!(check.run(&world.runtime, &id, &args).await.unwrap().0, 4);
    eventually(only_init).await;
    world.clean(&id).await;
}
