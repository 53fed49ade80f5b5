//! Repeated commands, which health checks use, leave no process behind. The containers' first process reaps none.

use super::*;

/// Starts processes in the background: a child, an orphan, one in a session of its own, and one of another user.
pub const BACKGROUND: &str = "sleep 2000 & (sleep 2000 &); (setsid sleep 2000 &); (true &); \
    busybox su app -c 'sleep 2000 &'";

/// Starts a container that can't signal the processes of other users.
pub async fn start(world: &World) -> (String, i32) {
    let (spec, mut config) = world.container("exec sleep 1000");
    let root = Path::new(config["root"]["path"].as_str().unwrap());
    fs::write(root.join("etc/passwd"), "app:x:1000:1000::/:/bin/sh\n").unwrap();
    for set in ["bounding", "effective", "permitted"] {
        config["process"]["capabilities"][set] = json!(["CAP_SETUID", "CAP_SETGID"]);
    }
    let id = spec.id.clone();
    (id, world.start(spec, config).await.unwrap().pid)
}

/// Returns the `stat` lines of all processes in a container but the first. Includes zombies, which no cgroup lists.
fn others(init: i32) -> Vec<String> {
    let entries = fs::read_dir(format!("/proc/{init}/root/proc"))
        .unwrap()
        .flatten();
    let is_other = |entry: &fs::DirEntry| {
        entry
            .file_name()
            .to_string_lossy()
            .parse()
            .is_ok_and(|pid: i32| pid > 1)
    };
    let stat = |entry: fs::DirEntry| fs::read_to_string(entry.path().join("stat")).ok();
    entries.filter(is_other).filter_map(stat).collect()
}

pub async fn until_alone(init: i32) {
    eventually(|| match others(init) {
        left if left.is_empty() => Ok(()),
        left => Err(format!("{left:#?}")),
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn one_process_starts_all_runs_and_the_end_of_the_output_is_kept() {
    let world = World::new();
    let (id, init) = start(&world).await;
    let args = words(&["sh", "-c", "seq 5000; kill $PPID; echo $PPID >&2; exit 3"]);
    let mut command = RepeatedCommand::default();
    let first = command.run(&world.runtime, &id, &args).await.unwrap();
    assert_eq!((first.0, first.1.len()), (3, 4096));
    assert!(first.1.ends_with(b"5000\n2\n"));
    assert_eq!(
        command.run(&world.runtime, &id, &args).await.unwrap(),
        first
    );
    drop(command);
    until_alone(init).await;
    world.clean(&id).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn background_processes_end_with_the_command() {
    let world = World::new();
    let (id, init) = start(&world).await;
    let args = words(&["sh", "-c", &format!("{BACKGROUND}; echo done")]);
    let mut command = RepeatedCommand::default();
    for _ in 0..2 {
        let result = command.run(&world.runtime, &id, &args).await.unwrap();
        assert_eq!(result, (0, b"done\n".to_vec()));
        until_alone(init).await;
    }
    world.clean(&id).await;
}

/// A timeout and the daemon's death both close the pipes of a run.
#[tokio::test(flavor = "multi_thread")]
async fn a_cancelled_run_leaves_no_process() {
    let world = World::new();
    let (id, init) = start(&world).await;
    let script = format!("{BACKGROUND}; kill -STOP $PPID; echo > /tmp/ready; sleep 2000 | cat");
    let args = words(&["sh", "-c", &script]);
    let mut command = RepeatedCommand::default();
    let ready =
        || fs::remove_file(format!("/proc/{init}/root/tmp/ready")).map_err(|e| e.to_string());
    tokio::select! {
        ended = command.run(&world.runtime, &id, &args) => panic!("{ended:?}"),
        () = eventually(ready) => {}
    }
    until_alone(init).await;
    world.clean(&id).await;
}
