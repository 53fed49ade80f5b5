//! Exec sessions: processes that start others, signals, terminals.

use super::*;
use runtime::{TerminalSize, written_output};

/// Returns the commands of a container's processes, without those of the first one and of reapers.
fn commands(id: &str) -> Vec<String> {
    let dir = cgroups_named(id).into_iter().next().expect("a cgroup");
    let pids = fs::read_to_string(dir.join("cgroup.procs")).unwrap();
    let command = |pid| fs::read_to_string(format!("/proc/{pid}/cmdline"));
    let mut commands: Vec<String> = pids
        .lines()
        .filter_map(|pid| command(pid).ok())
        .map(|text| text.trim_end_matches('\0').replace('\0', " "))
        .filter(|text| !text.is_empty() && !text.contains("sleep 1000"))
        .filter(|text| !text.contains(" exec /"))
        .collect();
    commands.sort();
    commands
}

/// Waits until the result of [`commands`] meets a condition.
async fn wait_for_commands(id: &str, condition: impl Fn(&[String]) -> bool) {
    let met = async {
        while !condition(&commands(id)) {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    let waited = tokio::time::timeout(LONG, met).await;
    assert!(waited.is_ok(), "{:?}", commands(id));
}

async fn wait(session: &mut ExecSession) -> i32 {
    tokio::time::timeout(LONG, session.wait())
        .await
        .expect("the session did not end")
        .unwrap()
}

/// Reads until the output contains `expected`.
async fn read_until(session: &mut ExecSession, expected: &str) -> String {
    let stdout = session.stdout.as_mut().unwrap();
    let mut output = String::new();
    while !output.contains(expected) {
        let mut buffer = [0; 1000];
        let read = tokio::time::timeout(LONG, stdout.read(&mut buffer)).await;
        let count = read.unwrap_or_else(|_| panic!("no {expected:?} in {output:?}"));
        output.push_str(&String::from_utf8_lossy(&buffer[..count.unwrap()]));
    }
    output
}

#[tokio::test(flavor = "multi_thread")]
async fn a_session_ends_with_its_first_process_and_others_live_on() {
    let world = World::new();
    let id = world.run("sleep 1000").await;
    let script = "echo begin; sleep 2000 & echo end; exit 7";
    let mut session = world.exec(&id, script, ExecSpec::default()).await;
    assert_eq!(wait(&mut session).await, 7);
    let output = written_output(session.stdout.as_ref().unwrap());
    assert_eq!(output, b"begin\nend\n");
    drop(session);
    // The shell's child has the shell's command until it has started its own.
    wait_for_commands(&id, |all| all == ["sleep 2000"]).await;
    world.clean(&id).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_signal_reaches_all_processes_of_the_group() {
    let world = World::new();
    let id = world.run("sleep 1000").await;
    let script = "echo ready; sleep 2000; echo still here";
    let mut session = world.exec(&id, script, ExecSpec::default()).await;
    read_until(&mut session, "ready").await;
    // A signal before the child's start would reach only the shell.
    wait_for_commands(&id, |all| all.iter().any(|command| command == "sleep 2000")).await;
    session.control().signal(libc::SIGINT).unwrap();
    assert_eq!(wait(&mut session).await, 128 + libc::SIGINT);
    assert_eq!(written_output(session.stdout.as_ref().unwrap()), b"");
    assert_eq!(commands(&id), [] as [String; 0]);
    world.clean(&id).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_session_that_has_stopped_its_parent_ends_with_its_exit_code() {
    let world = World::new();
    let id = world.run("sleep 1000").await;
    let script = "kill -STOP $PPID; exit 7";
    let mut session = world.exec(&id, script, ExecSpec::default()).await;
    assert_eq!(wait(&mut session).await, 7);
    world.clean(&id).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_end_of_a_session_kills_all_that_it_has_started() {
    let world = World::new();
    let id = world.run("sleep 1000").await;
    let script = "(sleep 2000 &); setsid sleep 3000 & sh -c 'sleep 4000; true' & \
                  echo ready; wait";
    for is_killed in [true, false] {
        let mut session = world.exec(&id, script, ExecSpec::default()).await;
        read_until(&mut session, "ready").await;
        wait_for_commands(&id, |all| all.len() >= 5).await;
        if is_killed {
            session.kill();
            assert_eq!(wait(&mut session).await, 128 + libc::SIGKILL);
        } else {
            // Has the same effect as the end of the daemon.
            drop(session);
        }
        wait_for_commands(&id, <[String]>::is_empty).await;
    }
    world.clean(&id).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_terminal_has_a_name_a_size_and_ctrl_c() {
    let world = World::new();
    let id = world.run("sleep 1000").await;
    let size = |rows, columns| TerminalSize { rows, columns };
    let spec = ExecSpec {
        terminal: Some(size(40, 120)),
        user: Some(User {
            uid: 1000,
            ..User::default()
        }),
        ..ExecSpec::default()
    };
    let script = "trap 'stty size' WINCH; tty; stty size; echo $TERM > /dev/stdout; \
                  while true; do sleep 0.1; done";
    let mut session = world.exec(&id, script, spec).await;
    let output = read_until(&mut session, "xterm").await;
    assert!(output.starts_with("/dev/pts/0\r\n40 120\r\n"), "{output:?}");
    session.control().resize(size(50, 90)).unwrap();
    read_until(&mut session, "50 90").await;
    session
        .stdin
        .as_mut()
        .unwrap()
        .write_all(b"\x03")
        .await
        .unwrap();
    assert_eq!(wait(&mut session).await, 128 + libc::SIGINT);
    world.clean(&id).await;
}

/// The container's PID 1 reaps nothing, so each process that passes to it stays as a zombie.
#[tokio::test(flavor = "multi_thread")]
async fn no_process_of_a_session_passes_to_pid_1() {
    let world = World::new();
    let (id, init) = repeated::start(&world).await;

    let script = format!("{}; echo ready; sleep 2000 | cat", repeated::BACKGROUND);
    let mut dropped = world.exec(&id, &script, ExecSpec::default()).await;
    read_until(&mut dropped, "ready").await;
    drop(dropped);
    repeated::until_alone(init).await;

    let script = "sleep 2000 & echo ready; wait";
    let mut signalled = world.exec(&id, script, ExecSpec::default()).await;
    read_until(&mut signalled, "ready").await;
    signalled.control().signal(libc::SIGKILL).unwrap();
    assert_eq!(wait(&mut signalled).await, 128 + libc::SIGKILL);
    repeated::until_alone(init).await;

    // The first session leaves a process behind, which the second one kills.
    for script in [
        "sleep 2000 & echo $! >/tmp/pid",
        "kill -KILL $(cat /tmp/pid)",
    ] {
        let mut session = world.exec(&id, script, ExecSpec::default()).await;
        assert_eq!(wait(&mut session).await, 0);
    }
    repeated::until_alone(init).await;
    world.clean(&id).await;
}
