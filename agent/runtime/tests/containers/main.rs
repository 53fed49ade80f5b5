//! Tests with real containers, whose root file system contains only busybox. They need root.

mod cgroups;
mod exec;
mod freeze;
mod inherited;
mod programs;
mod repeated;
mod settings;
mod world;

use runtime::logs::{LogQuery, Stream};
use runtime::{
    ContainerSpec, Error, ExecSession, ExecSpec, ExitStatus, LogConfig, RepeatedCommand, Runtime,
    RuntimeConfig, ShimCommand, Signal, Started, User,
};
use serde_json::json;
use std::fs;
use std::io::{Read, Write};
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use world::*;

/// Timeout for events that the test expects.
const LONG: Duration = Duration::from_secs(30);

#[tokio::test(flavor = "multi_thread")]
async fn exit_code_and_output_are_recorded() {
    let world = World::new();
    let id = world.run("echo out; echo err >&2; hostname; exit 7").await;
    assert_eq!(world.wait(&id).await.code, 7);
    let lines = world.lines(&id, LogQuery::default()).await;
    assert!(
        lines.contains(&(Stream::Stdout, "out".into()))
            && lines.contains(&(Stream::Stderr, "err".into())),
        "{lines:?}"
    );
    world.clean(&id).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_container_that_ignores_the_stop_signal_is_killed_after_the_grace_period() {
    let world = World::new();
    let stubborn = world
        .run("trap '' TERM; sleep 1000 & while true; do wait; done")
        .await;
    let ended = world
        .runtime
        .stop(&stubborn, None, Duration::from_millis(200))
        .await
        .unwrap();
    assert_eq!((ended.code, ended.signal), (137, Some(9)));
    let polite = world
        .run("trap 'exit 3' TERM; echo ready; sleep 1000 & wait")
        .await;
    // Wait until the script has installed its signal handler.
    let query = LogQuery {
        follow: true,
        ..LogQuery::default()
    };
    let mut lines = world
        .runtime
        .logs(&polite, world.log(&polite), query)
        .await
        .unwrap();
    let first = tokio::time::timeout(LONG, lines.next())
        .await
        .expect("no output")
        .unwrap()
        .unwrap();
    assert_eq!(first.bytes, b"ready");
    let ended = world
        .runtime
        .stop(&polite, Some(Signal::TERM), LONG)
        .await
        .unwrap();
    assert_eq!(ended.code, 3, "{ended:?}");
    for id in [stubborn, polite] {
        world.clean(&id).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_start_names_the_program_and_leaves_nothing() {
    let world = World::new();
    let (spec, mut config) = world.container("");
    config["process"]["args"] = json!(["/bin/nothing-here"]);
    let id = spec.id.clone();
    match world.start(spec, config).await {
        Err(Error::Start { message, .. }) => assert!(message.contains("nothing-here"), "{message}"),
        other => panic!("{other:?}"),
    }
    assert!(world.runtime.list().await.unwrap().is_empty());
    assert!(cgroups_named(&id).is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn exec_forwards_streams_and_returns_the_exit_code() {
    let world = World::new();
    let id = world.run("sleep 1000").await;
    let spec = ExecSpec {
        args: ["/bin/sh", "-c", "cat; echo \"$A\" >&2; exit 5"]
            .map(str::to_owned)
            .to_vec(),
        env: vec!["A=b".into()],
        ..ExecSpec::default()
    };
    let mut session = world.runtime.exec(&id, spec).await.unwrap();
    let mut stdin = session.stdin.take().unwrap();
    stdin.write_all(b"through").await.unwrap();
    drop(stdin);
    let (mut out, mut err) = (String::new(), String::new());
    session
        .stdout
        .take()
        .unwrap()
        .read_to_string(&mut out)
        .await
        .unwrap();
    session
        .stderr
        .take()
        .unwrap()
        .read_to_string(&mut err)
        .await
        .unwrap();
    assert_eq!(
        (out.as_str(), err.as_str(), session.wait().await.unwrap()),
        ("through", "b\n", 5)
    );
    let missing = ExecSpec {
        args: vec!["/bin/nope".into()],
        ..ExecSpec::default()
    };
    match world.runtime.exec(&id, missing).await {
        Err(Error::Start { code, .. }) => assert_eq!(code, 127),
        other => panic!("{other:?}"),
    }
    let as_user = ExecSpec {
        args: ["/bin/sh", "-c", "id -u; pwd"].map(str::to_owned).to_vec(),
        cwd: Some("/tmp".into()),
        user: Some(User {
            uid: 1000,
            ..User::default()
        }),
        ..ExecSpec::default()
    };
    let mut session = world.runtime.exec(&id, as_user).await.unwrap();
    let mut out = String::new();
    let mut stdout = session.stdout.take().unwrap();
    stdout.read_to_string(&mut out).await.unwrap();
    assert_eq!(
        (out.as_str(), session.wait().await.unwrap()),
        ("1000\n/tmp\n", 0)
    );
    let mut long = world
        .runtime
        .exec(
            &id,
            ExecSpec {
                args: vec!["/bin/sleep".into(), "1000".into()],
                ..ExecSpec::default()
            },
        )
        .await
        .unwrap();
    long.kill();
    assert_eq!(
        tokio::time::timeout(LONG, long.wait())
            .await
            .unwrap()
            .unwrap(),
        137
    );
    world.clean(&id).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restarted_daemon_finds_containers_exit_codes_and_descriptors() {
    let world = World::new();
    let (spec, config) = world.container("cat /tmp/go; exit 4");
    let id = spec.id.clone();
    let root = PathBuf::from(config["root"]["path"].as_str().unwrap());
    nix::unistd::mkfifo(&root.join("tmp/go"), nix::sys::stat::Mode::S_IRWXU).unwrap();
    let (mut reader, mut writer) = std::io::pipe().unwrap();
    let held = vec![writer.try_clone().unwrap().into()];
    let config = serde_json::from_value(config).unwrap();
    let started = world.runtime.run(spec, config, held).await.unwrap();

    let later = runtime(&world.dir.path().join("run"));
    let list = later.list().await.unwrap();
    assert_eq!(
        list.iter()
            .map(|c| (c.id.as_str(), c.pid))
            .collect::<Vec<_>>(),
        [(id.as_str(), Some(started.pid))]
    );
    let back = later.held_fds(&id).await.unwrap();
    writer.write_all(b"x").unwrap();
    drop(writer);
    let mut again = fs::File::from(back.into_iter().next().unwrap());
    again.write_all(b"y").unwrap();
    let mut got = [0; 2];
    reader.read_exact(&mut got).unwrap();
    assert_eq!(&got, b"xy");

    fs::write(root.join("tmp/go"), "").unwrap();
    let ended = tokio::time::timeout(LONG, later.wait(&id))
        .await
        .unwrap()
        .unwrap();
    assert_eq!(ended.code, 4);
    // The exit record remains until the container is deleted.
    assert_eq!(later.wait(&id).await.unwrap().code, 4);
    world.clean(&id).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_container_is_killed_after_its_shim_was_killed() {
    let world = World::new();
    let id = world.run("sleep 1000").await;
    let record =
        fs::read_to_string(world.dir.path().join("run").join(&id).join("running.json")).unwrap();
    let record: serde_json::Value = serde_json::from_str(&record).unwrap();
    let pid = |who: &str| {
        nix::unistd::Pid::from_raw(i32::try_from(record[who]["pid"].as_i64().unwrap()).unwrap())
    };
    nix::sys::signal::kill(pid("shim"), nix::sys::signal::Signal::SIGKILL).unwrap();
    let ended = world.wait(&id).await;
    assert!(ended.message.unwrap().contains("shim"));
    world.clean(&id).await;
    let init = fs::read_to_string(format!("/proc/{}/cmdline", pid("init"))).unwrap_or_default();
    assert!(!init.contains("sleep"), "the container still runs");
}

#[tokio::test(flavor = "multi_thread")]
async fn running_out_of_memory_is_recorded() {
    let world = World::new();
    let script = "x=$(head -c 200000000 /dev/zero | busybox tr '\\0' a); echo ${#x}";
    let (spec, mut config) = world.container(script);
    config["linux"]["resources"]["memory"] = json!({ "limit": 32 << 20 });
    let id = spec.id.clone();
    world.start(spec, config).await.unwrap();
    let ended = world.wait(&id).await;
    assert!(ended.oom_killed, "{ended:?}");
    world.clean(&id).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn thirty_containers_start_at_the_same_time() {
    let world = World::new();
    let containers: Vec<_> = (0..30)
        .map(|n| world.container(&format!("echo {n}; sleep 1000")))
        .collect();
    let ids: Vec<String> = containers.iter().map(|c| c.0.id.clone()).collect();
    let runs = containers.into_iter().map(|(spec, config)| {
        let runtime = world.runtime.clone();
        let config = serde_json::from_value(config).unwrap();
        tokio::spawn(async move { runtime.run(spec, config, vec![]).await })
    });
    for run in runs.collect::<Vec<_>>() {
        run.await.unwrap().unwrap();
    }
    assert_eq!(world.runtime.list().await.unwrap().len(), 30);
    for id in &ids {
        world.clean(id).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_followed_log_continues_over_rotation_and_ends_with_the_container() {
    let world = World::new();
    let (mut spec, config) = world.container("for i in $(seq 2000); do echo line $i; done; exit 0");
    spec.log = LogConfig {
        max_bytes: 8192,
        max_files: 50,
        ..LogConfig::new(world.log(&spec.id))
    };
    let id = spec.id.clone();
    world.start(spec, config).await.unwrap();
    let lines = world
        .lines(
            &id,
            LogQuery {
                follow: true,
                ..LogQuery::default()
            },
        )
        .await;
    let wanted: Vec<_> = (1..=2000)
        .map(|n| (Stream::Stdout, format!("line {n}")))
        .collect();
    assert_eq!(lines.len(), wanted.len());
    assert_eq!(lines, wanted);
    let tail = world
        .lines(
            &id,
            LogQuery {
                tail: Some(3),
                ..LogQuery::default()
            },
        )
        .await;
    assert_eq!(tail, wanted[1997..]);
    world.clean(&id).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_oci_configuration_is_applied() {
    let world = World::new();
    let (spec, mut config) = world.container("id -u; pwd; echo $A; hostname; cat /etc/hosts");
    config["process"]["user"]["uid"] = json!(1000);
    config["process"]["env"] = json!(["PATH=/bin", "A=b"]);
    config["process"]["cwd"] = json!("/tmp");
    config["hostname"] = json!("inside");
    let hosts = world.dir.path().join("hosts");
    fs::write(&hosts, "127.0.0.1 localhost\n").unwrap();
    let bind = json!({ "destination": "/etc/hosts", "type": "bind", "source": hosts, "options": ["rbind", "ro"] });
    config["mounts"].as_array_mut().unwrap().push(bind);
    let id = spec.id.clone();
    world.start(spec, config).await.unwrap();
    assert_eq!(world.wait(&id).await.code, 0);
    let output: Vec<String> = world
        .lines(&id, LogQuery::default())
        .await
        .into_iter()
        .map(|l| l.1)
        .collect();
    assert_eq!(
        output,
        ["1000", "/tmp", "b", "inside", "127.0.0.1 localhost"]
    );
    world.clean(&id).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_container_starts_with_default_signal_handling() {
    let world = World::new();
    let id = world.run("cat /proc/self/status").await;
    assert_eq!(world.wait(&id).await.code, 0);
    let lines = world.lines(&id, LogQuery::default()).await;
    for field in ["SigBlk:", "SigIgn:"] {
        let line = lines.iter().find(|l| l.1.starts_with(field)).expect(field);
        let mask = u64::from_str_radix(line.1.split_whitespace().last().unwrap(), 16).unwrap();
        // The shell may ignore other signals itself. These two would be inherited from the shim.
        let inherited = (1 << (libc::SIGPIPE - 1)) | (1 << (libc::SIGCHLD - 1));
        assert_eq!(mask & inherited, 0, "{}", line.1);
    }
    world.clean(&id).await;
}

/// Returns the processes of a container's shim that have not executed another program.
fn shims_of(dir: &Path) -> Vec<String> {
    let needle = dir.display().to_string();
    fs::read_dir("/proc")
        .unwrap()
        .filter_map(|entry| entry.ok()?.file_name().into_string().ok())
        .filter(|name| name.parse::<u32>().is_ok())
        .filter(|pid| {
            fs::read_to_string(format!("/proc/{pid}/cmdline"))
                .is_ok_and(|words| words.split('\0').any(|word| word == needle))
        })
        .collect()
}

/// Deletes containers at different moments of their start, as a daemon does after an earlier one was killed during a start.
#[tokio::test(flavor = "multi_thread")]
async fn an_aborted_start_leaves_nothing() {
    let world = World::new();
    let aborts = (0..32).map(|after_ms| {
        let (world, (spec, config)) = (&world, world.container("sleep 1000"));
        async move {
            let id = spec.id.clone();
            let runtime = world.runtime.clone();
            let config = serde_json::from_value(config).unwrap();
            let dir = world.dir.path().join("run").join(&id);
            let starting = tokio::spawn(async move { runtime.run(spec, config, vec![]).await });
            while !dir.exists() && !starting.is_finished() {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
            tokio::time::sleep(Duration::from_millis(after_ms)).await;
            world.runtime.delete(&id).await.unwrap();
            let was_aborted = starting.await.unwrap().is_err();
            // The start may have created the directory, or completed, just after the first deletion.
            world.runtime.delete(&id).await.unwrap();
            assert!(!dir.exists(), "{after_ms} ms");
            assert!(!dir.with_added_extension("gone").exists());
            assert_eq!(cgroups_named(&id), [] as [PathBuf; 0], "{after_ms} ms");
            assert_eq!(shims_of(&dir), [] as [String; 0], "{after_ms} ms");
            was_aborted
        }
    });
    let aborted = futures_util::future::join_all(aborts).await;
    assert!(aborted.contains(&true), "all starts had completed");
}

#[tokio::test]
async fn a_container_is_stopped_when_its_lease_expires_and_does_not_start_without_one() {
    use runtime::lease::{LeaseTerms, boot_ms};
    let world = World::new();
    let with_lease = |lease_ms, script: &str| {
        let (mut spec, config) = world.container(script);
        spec.lease = Some(LeaseTerms {
            lease_ms,
            grace_ms: 300,
        });
        (spec, config)
    };
    let (spec, config) = with_lease(60_000, "sleep 60");
    let refused = world.start(spec, config).await.unwrap_err().to_string();
    assert!(refused.contains("the node has no lease"), "{refused}");
    world.runtime.renew_lease(boot_ms().unwrap()).unwrap();
    let (mut spec, config) = with_lease(60_000, "sleep 60");
    spec.start_deadline = Some(boot_ms().unwrap());
    let refused = world.start(spec, config).await.unwrap_err().to_string();
    assert!(
        refused.contains("expired before the container had started"),
        "{refused}"
    );
    // One container ignores the stop signal; the lease of the other is valid for long.
    let (short, short_config) = with_lease(700, "trap '' TERM; while true; do sleep 1; done");
    let (long, long_config) = with_lease(600_000, "sleep 60");
    let (short_id, long_id) = (short.id.clone(), long.id.clone());
    // The start may take longer than the lease.
    let renew = async {
        loop {
            world.runtime.renew_lease(boot_ms().unwrap()).unwrap();
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::select! {
        biased;
        () = renew => {}
        started = world.start(short, short_config) => assert!(started.unwrap().pid > 0),
    }
    world.start(long, long_config).await.unwrap();
    let exit = world.wait(&short_id).await;
    assert_eq!(exit.code, 137);
    let reason = exit.message.unwrap_or_default();
    assert!(
        reason.contains("no contact with a manager for 700 ms"),
        "{reason}"
    );
    let running = world.runtime.list().await.unwrap();
    let running = running.iter().find(|state| state.id == long_id).unwrap();
    assert!(running.pid.is_some() && running.exit.is_none());
    world.clean(&short_id).await;
    world.clean(&long_id).await;
}
