//! Freezes, their watchdog, and holds on starts.

use super::*;
use runtime::StopCause;
use runtime::lease::{LeaseTerms, boot_ms};
use serde_json::Value;
use std::process::{Command, Stdio};
use std::slice::from_ref;
use tokio::time::timeout;

const SLEEPER: &str = "sleep 1000";
const BRIEF: Duration = Duration::from_millis(300);
/// Longer than [`LONG`], so that a test fails if the limit has to end the freeze.
const LIMIT: Duration = Duration::from_secs(100);

fn is_frozen(id: &str) -> bool {
    let files = cgroups_named(id).into_iter();
    let files = files.flat_map(|dir| [dir.join("freezer.state"), dir.join("cgroup.freeze")]);
    let mut states = files.filter_map(|file| fs::read_to_string(file).ok());
    states.any(|state| matches!(state.trim(), "FROZEN" | "FREEZING" | "1"))
}

async fn until_frozen(id: &str, expected: bool) {
    let is_as_expected = || (is_frozen(id) == expected).then_some(());
    eventually(|| is_as_expected().ok_or(format!("frozen is not {expected}"))).await;
}

fn with_bind(world: &World, source: &Path, access: &str) -> (ContainerSpec, Value) {
    let (spec, mut config) = world.container(SLEEPER);
    let bind = json!({ "destination": "/tmp", "type": "bind", "source": source, "options": ["rbind", access] });
    config["mounts"].as_array_mut().unwrap().push(bind);
    (spec, config)
}

#[tokio::test(flavor = "multi_thread")]
async fn writers_are_found_and_new_ones_wait_for_the_hold() {
    let world = World::new();
    let folders = [world.dir.path().join("data")];
    let below = folders[0].join("below");
    fs::create_dir_all(&below).unwrap();
    let hold = world.runtime.hold_starts(&folders).await.unwrap();
    let (reader, writer) = (
        with_bind(&world, &below, "ro"),
        with_bind(&world, &below, "rw"),
    );
    let ids = [reader.0.id.clone(), writer.0.id.clone()];
    let start = world.start(writer.0, writer.1);
    tokio::pin!(start);
    assert!(timeout(BRIEF, &mut start).await.is_err());
    world.start(reader.0, reader.1).await.unwrap();
    assert_eq!(world.runtime.writers(&folders).await.unwrap(), []);
    drop(hold);
    start.await.unwrap();
    let writers = world.runtime.writers(&folders).await.unwrap();
    assert_eq!(
        Vec::from_iter(writers.iter().map(|writer| &writer.id)),
        [&ids[1]]
    );
    for id in ids {
        world.clean(&id).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn pauses_of_users_outlast_a_freeze_and_their_end_breaks_it() {
    let world = World::new();
    let runtime = &world.runtime;
    let ids = [
        world.run(SLEEPER).await,
        world.run(SLEEPER).await,
        world.run(SLEEPER).await,
    ];
    let frozen = || ids.each_ref().map(|id| is_frozen(id));
    runtime.set_paused(&ids[0], true).unwrap();
    let freeze = runtime.freeze(&ids, LIMIT).await.unwrap();
    assert_eq!(frozen(), [true; 3]);
    runtime.set_paused(&ids[1], true).unwrap();
    assert!(freeze.has_held());
    drop(freeze);
    assert_eq!(frozen(), [true, true, false]);

    let freeze = runtime.freeze(&ids, LIMIT).await.unwrap();
    runtime.set_paused(&ids[0], false).unwrap();
    runtime.set_paused(&ids[0], true).unwrap();
    assert!(!freeze.has_held());
    drop(freeze);
    for id in ids {
        world.clean(&id).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn stops_kills_and_leases_end_a_frozen_container() {
    let world = World::new();
    let runtime = &world.runtime;
    for way in ["stop", "kill", "lease"] {
        let (mut spec, config) = world.container(SLEEPER);
        let id = spec.id.clone();
        spec.stop_grace_ms = Some(50);
        spec.lease = Some(LeaseTerms {
            lease_ms: 1_000_000,
            grace_ms: 50,
        });
        runtime.renew_lease(boot_ms().unwrap()).unwrap();
        world.start(spec, config).await.unwrap();
        let freeze = runtime.freeze(from_ref(&id), LIMIT).await.unwrap();
        match way {
            "stop" => runtime
                .interrupt(&id, StopCause::VolumeSnapshot, "for a test")
                .await
                .unwrap(),
            "kill" => runtime.signal(&id, Signal::KILL).await.unwrap(),
            _ => runtime.renew_lease(u64::MAX).unwrap(),
        }
        let exit = world.wait(&id).await;
        assert_eq!(exit.message.as_deref() == Some("for a test"), way == "stop");
        let cause = match way {
            "stop" => Some(StopCause::VolumeSnapshot),
            "kill" => None,
            _ => Some(StopCause::LeaseExpired),
        };
        assert_eq!(exit.cause, cause);
        assert!(!freeze.has_held(), "{way}");
        drop(freeze);
        world.clean(&id).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_watchdog_thaws_at_the_limit() {
    let world = World::new();
    let id = world.run(SLEEPER).await;
    let freeze = world.runtime.freeze(from_ref(&id), BRIEF).await.unwrap();
    until_frozen(&id, false).await;
    assert!(!freeze.has_held());
    drop(freeze);
    world.clean(&id).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_time_limit_does_not_count_a_freeze() {
    let world = World::new();
    let id = world.run(SLEEPER).await;
    let work = async {
        let _freeze = world.runtime.freeze(from_ref(&id), LIMIT).await.unwrap();
        tokio::time::sleep(Duration::from_secs(3)).await;
    };
    let limited = world
        .runtime
        .timeout_outside_freezes(&id, Duration::from_secs(2), work);
    assert_eq!(limited.await, (Some(()), true));
    let limited = world
        .runtime
        .timeout_outside_freezes(&id, BRIEF, std::future::pending::<()>());
    assert_eq!(limited.await, (None, false));
    world.clean(&id).await;
}

/// Runs a second time in a child process, which has the part of the daemon.
#[tokio::test(flavor = "multi_thread")]
async fn a_container_is_thawed_after_a_kill_of_the_daemon() {
    const CONTAINER: &str = "FREEZE_TEST_CONTAINER";
    if let Some(dir) = std::env::var_os(CONTAINER).map(PathBuf::from) {
        let id = dir.file_name().unwrap().to_str().unwrap().to_owned();
        let _freeze = runtime(dir.parent().unwrap())
            .freeze(&[id], LIMIT)
            .await
            .unwrap();
        return tokio::time::sleep(LIMIT).await;
    }
    let world = World::new();
    let id = world.run(SLEEPER).await;
    let run_dir = world.dir.path().join("run");
    let mut daemon = Command::new(std::env::current_exe().unwrap())
        .arg("a_container_is_thawed_after_a_kill_of_the_daemon")
        .env(CONTAINER, run_dir.join(&id))
        .stdout(Stdio::null())
        .spawn()
        .unwrap();
    until_frozen(&id, true).await;
    daemon.kill().unwrap();
    daemon.wait().unwrap();
    until_frozen(&id, false).await;

    // Without a watchdog that acts, the next daemon thaws.
    let freeze = world.runtime.freeze(from_ref(&id), LIMIT).await.unwrap();
    runtime(&run_dir);
    assert!(!is_frozen(&id) && !freeze.has_held());
    drop(freeze);
    world.clean(&id).await;
}
