//! The shim of one container: starts the container, writes its log, waits for its end, and records the exit status.

use super::attachments::Attachments;
use super::lease_enforcer::LeaseEnforcer;
use super::log::{Lines, Log};
use super::process_setup::{DefaultSignals, NeutralOomScore, become_subreaper, reset_inherited};
use super::program::{Program, Role};
use super::start_error::{exit_code, with_causes, without_prefix};
use super::streams::{self, Streams};
use crate::cgroup;
use crate::container_dir::{
    ContainerDir, EXIT, ExitRecord, LIBCONTAINER_STATE, RUNNING, RunningRecord, START, StartRecord,
    now_ms,
};
use crate::lease;
use crate::memory;
use crate::process::ProcessId;
use crate::shim_protocol::{ATTACH_FD, HELD_FROM, STDERR_FRAME, STDOUT_FRAME, StatusPipe};
use crate::spec::ContainerSpec;
use crate::stop_cause::StopCause;
use crate::write_watch;
use libcontainer::container::Container;
use libcontainer::container::builder::ContainerBuilder;
use libcontainer::syscall::syscall::SyscallType;
use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::signal::{SigSet, Signal};
use nix::sys::signalfd::{SfdFlags, SignalFd};
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::{ForkResult, Pid, fork, setsid};
use std::os::fd::{AsFd, OwnedFd};
use std::path::Path;
use std::time::{Duration, Instant};

/// Maximum time for reading the output pipes after the container's end. Another process of the host may keep them open.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(1);

/// Forks and ends, so that the shim becomes an orphan and outlives the daemon. The forked process runs the container.
pub(super) fn main(dir: &Path) -> i32 {
    let status = StatusPipe::take();
    let dir = ContainerDir(dir.to_owned());
    let record = match dir.read::<StartRecord>(START) {
        Ok(Some(record)) => record,
        Ok(None) => {
            status.error(
                128,
                &format!("{} does not exist", dir.file(START).display()),
            );
            return 1;
        }
        Err(error) => {
            status.error(128, &with_causes(&error));
            return 1;
        }
    };
    if let Err(error) = setsid() {
        status.error(128, &format!("setsid: {error}"));
        return 1;
    }
    // SAFETY: this process has one thread.
    match unsafe { fork() } {
        Ok(ForkResult::Parent { .. }) => 0,
        Ok(ForkResult::Child) => supervise(&dir, &record, status),
        Err(error) => {
            status.error(128, &format!("fork: {error}"));
            1
        }
    }
}

fn supervise(dir: &ContainerDir, record: &StartRecord, status: StatusPipe) -> i32 {
    if let Err(error) = become_subreaper() {
        status.error(128, &error.to_string());
        return 1;
    }
    set_close_on_exec(record.held);
    reset_inherited();
    let mut started = match start(dir, record) {
        Ok(started) => started,
        Err(_) if support::kernel::lacks_mount_setattr() => {
            status.error(
                128,
                "the kernel lacks mount_setattr; install Linux 5.12 or newer, and reboot",
            );
            return 1;
        }
        Err(text) => {
            status.error(exit_code(&text), &without_prefix(&text));
            return 1;
        }
    };
    // Blocks SIGCHLD and receives it through a descriptor. Only now, because the container would inherit the blocked signal.
    let mut signals = SigSet::empty();
    signals.add(Signal::SIGCHLD);
    let waiting = signals.thread_block().and_then(|()| {
        SignalFd::with_flags(&signals, SfdFlags::SFD_CLOEXEC | SfdFlags::SFD_NONBLOCK)
    });
    let signals = match waiting {
        Ok(signals) => signals,
        Err(error) => {
            status.error(128, &error.to_string());
            let mut container = started.container;
            // The first error is reported; the daemon removes what is left.
            let _ = container.delete(true);
            return 1;
        }
    };
    status.ok(started.running.init.pid);
    memory::release_unused();
    let mut lease = LeaseEnforcer::new(dir, record);
    let (code, signal) = run_until_end(&mut started, &record.spec, &signals, &mut lease);
    if let Some((watch, events)) = record
        .spec
        .write_watch
        .as_ref()
        .zip(started.writes.as_ref())
        && !write_watch::has_written(events)
    {
        // Without the marker, the container counts as a writer.
        let _ = std::fs::write(&watch.marker, "");
    }
    let oom_killed = cgroup::was_oom_killed(&started.running.cgroups);
    let exit = ExitRecord {
        // A container that ends with 0 after the stop signal has not completed its work.
        code: if lease.has_stopped() && code == 0 {
            128 + libc::SIGTERM
        } else {
            code
        },
        signal,
        oom_killed,
        finished_at_ms: now_ms(),
        message: lease.exit_message(),
        cause: lease.has_stopped().then_some(StopCause::LeaseExpired),
    };
    if let Err(error) = dir.write(EXIT, &exit) {
        eprintln!("clusterd shim: {}", with_causes(&error));
    }
    if let Err(error) = delete(dir, record, started) {
        // The daemon removes the rest when it deletes the container.
        eprintln!("clusterd shim: {error}");
    }
    0
}

/// Removes the cgroups and libcontainer's state of a container that has ended.
fn delete(
    dir: &ContainerDir,
    record: &StartRecord,
    mut started: StartedContainer,
) -> Result<(), String> {
    if record.has_hooks {
        return started.container.delete(true).map_err(|e| with_causes(&e));
    }
    // libcontainer would search the node's mounts again for each controller.
    cgroup::kill_and_remove(&started.running.cgroups).map_err(|e| with_causes(&e))?;
    let state = dir.file(LIBCONTAINER_STATE);
    std::fs::remove_dir_all(&state).map_err(|e| format!("can't remove {}: {e}", state.display()))
}

/// Keeps the container from inheriting the descriptors that the shim holds.
fn set_close_on_exec(held: usize) {
    let count = i32::try_from(held).unwrap_or(0);
    for fd in (HELD_FROM..HELD_FROM + count).chain([ATTACH_FD]) {
        // SAFETY: sets a flag of a descriptor that this process was started with.
        unsafe { libc::fcntl(fd, libc::F_SETFD, libc::FD_CLOEXEC) };
    }
}

/// A started container with its standard streams.
struct StartedContainer {
    container: Container,
    running: RunningRecord,
    streams: Streams,
    /// Events of the write watch, until the first one.
    writes: Option<OwnedFd>,
}

/// Refuses the start of a container whose lease has expired.
fn check_lease(dir: &ContainerDir, spec: &ContainerSpec) -> Result<(), String> {
    let Some(terms) = &spec.lease else {
        return Ok(());
    };
    let now = lease::boot_ms().map_err(|e| e.to_string())?;
    if !terms.is_valid(dir.lease_renewed(), now) {
        return Err("the node has no lease: it has no contact with a manager".into());
    }
    match spec.start_deadline {
        Some(deadline) if now >= deadline => {
            Err("the lease for the start expired before the container had started".into())
        }
        _ => Ok(()),
    }
}

fn start(dir: &ContainerDir, record: &StartRecord) -> Result<StartedContainer, String> {
    let spec = &record.spec;
    check_lease(dir, spec)?;
    let state = dir.file(LIBCONTAINER_STATE);
    // Not `create_dir_all`: the daemon aborts a start by moving the container's directory away.
    std::fs::create_dir(&state).map_err(|e| format!("can't create {}: {e}", state.display()))?;
    let program = Program {
        seccomp: spec.seccomp.clone(),
        role: Role::First { init: spec.init },
    };
    let _default_signals = DefaultSignals::set();
    let _neutral_oom_score = NeutralOomScore::set();
    let builder = ContainerBuilder::new(spec.id.clone(), SyscallType::Linux)
        .with_root_path(&state)
        .and_then(ContainerBuilder::validate_id)
        .map_err(|e| with_causes(&e))?
        .with_executor(program);
    let (builder, streams) = streams::connect(builder, dir, record)?;
    // The terminal, if any, arrives over the console socket.
    let (mut container, _terminal) = builder
        .as_init(&dir.0)
        .with_systemd(false)
        .with_detach(true)
        .build()
        .map_err(|e| with_causes(&e))?;
    let started = (|| {
        let pid = container
            .pid()
            .ok_or("libcontainer reports no process")?
            .as_raw();
        let init = ProcessId::of(pid).ok_or("the container's process has ended")?;
        let own = i32::try_from(std::process::id()).map_err(|e| e.to_string())?;
        let shim = ProcessId::of(own).ok_or("/proc can't be read")?;
        let streams = streams.receive(record)?;
        let running = RunningRecord {
            stdin: streams.input(),
            shim,
            init,
            started_at_ms: now_ms(),
            cgroups: cgroup::of_process(pid, spec.cgroup_name()),
        };
        dir.write(RUNNING, &running).map_err(|e| with_causes(&e))?;
        if let Some(filter) = &record.devices {
            filter
                .attach(&running.cgroups)
                .map_err(|e| format!("can't apply the rules for devices: {e}"))?;
        }
        if spec.oom_kill_disable {
            cgroup::disable_oom_kill(&running.cgroups)
                .map_err(|e| format!("oom_kill_disable can't be set: {e}"))?;
        }
        let writes = spec
            .write_watch
            .as_ref()
            .and_then(|watch| write_watch::begin(watch, pid));
        // Checked again, because creating the container takes time.
        check_lease(dir, spec)?;
        container.start().map_err(|e| with_causes(&e))?;
        Ok::<_, String>((running, streams, writes))
    })();
    match started {
        Ok((running, streams, writes)) => Ok(StartedContainer {
            container,
            running,
            streams,
            writes,
        }),
        Err(text) => {
            // The first error is reported; the daemon removes what is left.
            let _ = container.delete(true);
            let _ = std::fs::remove_file(dir.file(RUNNING));
            Err(text)
        }
    }
}

/// Writes the log and enforces the lease until the container has ended and its output pipes are empty. Returns the exit
/// code and the signal that killed the container.
fn run_until_end(
    started: &mut StartedContainer,
    spec: &ContainerSpec,
    signals: &SignalFd,
    lease: &mut LeaseEnforcer<'_>,
) -> (i32, Option<i32>) {
    let mut log = Log::open(spec.log.clone());
    let mut attachments = Attachments::take();
    let mut lines = [Lines::new("stdout"), Lines::new("stderr")];
    let mut is_open = [true, started.streams.stderr.is_some()];
    let end_of_stream = if spec.raw_output {
        Lines::flush
    } else {
        Lines::end
    };
    let mut ended: Option<((i32, Option<i32>), Instant)> = None;
    let init = Pid::from_raw(started.running.init.pid);
    loop {
        // Called in each round, because the container may have ended before SIGCHLD was blocked.
        if let Some(how) = reap(init)
            && ended.is_none()
        {
            ended = Some((how, Instant::now() + DRAIN_TIMEOUT));
        }
        if ended.is_none() {
            lease.check(&started.running.init);
        }
        let timeout = match &ended {
            None => lease.check_interval(),
            Some((how, end)) => {
                let left = end.saturating_duration_since(Instant::now());
                if left.is_zero() || is_open == [false; 2] {
                    for lines in &mut lines {
                        end_of_stream(lines, &mut log);
                    }
                    attachments.finish();
                    return *how;
                }
                PollTimeout::try_from(left).unwrap_or(PollTimeout::ZERO)
            }
        };
        // Queued events would keep deleted files on the disk.
        started
            .writes
            .take_if(|events| write_watch::has_written(events));
        // A running container waits for its slowest client.
        let may_read = ended.is_some() || !attachments.is_behind();
        let outputs = [&started.streams.stdout]
            .into_iter()
            .chain(&started.streams.stderr);
        let outputs: Vec<_> = outputs
            .enumerate()
            .filter(|(n, _)| may_read && is_open[*n])
            .collect();
        let readable = outputs
            .iter()
            .map(|(_, fd)| fd.as_fd())
            .chain([signals.as_fd()])
            .chain(started.writes.as_ref().map(AsFd::as_fd));
        let mut fds: Vec<_> = readable
            .map(|fd| PollFd::new(fd, PollFlags::POLLIN))
            .collect();
        fds.extend(attachments.poll_fds());
        if poll(&mut fds, timeout).is_err() {
            continue;
        }
        let ready: Vec<bool> = fds.iter().map(|fd| fd.any().unwrap_or(false)).collect();
        let mut closes_stdin = false;
        // Before the output is read, so that clients that have waited for the start get all of it.
        if ready[outputs.len()..].contains(&true) {
            while let Ok(Some(_)) = signals.read_signal() {}
            closes_stdin = attachments.serve();
        }
        for ((n, fd), _) in outputs.into_iter().zip(ready).filter(|(_, ready)| *ready) {
            let mut buffer = [0; 16 * 1024];
            match nix::unistd::read(fd, &mut buffer) {
                Ok(count @ 1..) => {
                    lines[n].push(&buffer[..count], &mut log);
                    attachments.send([STDOUT_FRAME, STDERR_FRAME][n], &buffer[..count]);
                }
                Err(Errno::EINTR | Errno::EAGAIN) => {}
                _ => {
                    end_of_stream(&mut lines[n], &mut log);
                    is_open[n] = false;
                }
            }
        }
        if closes_stdin {
            started.streams.close_stdin();
        }
    }
}

/// Reaps all children that have ended. Returns the exit code and signal of the container's first process if it is among them.
fn reap(init: Pid) -> Option<(i32, Option<i32>)> {
    let mut how = None;
    while let Ok(status) = waitpid(Pid::from_raw(-1), Some(WaitPidFlag::WNOHANG)) {
        let ended = match status {
            WaitStatus::Exited(pid, code) => (pid, (code, None)),
            WaitStatus::Signaled(pid, signal, _) => {
                (pid, (128 + signal as i32, Some(signal as i32)))
            }
            WaitStatus::StillAlive => break,
            _ => continue,
        };
        if ended.0 == init {
            how = Some(ended.1);
        }
    }
    how
}
