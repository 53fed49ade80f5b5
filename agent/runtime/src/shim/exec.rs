//! The exec helper: starts an additional process in a running container on its own standard streams.

use super::exec_process::exec_process;
use super::exec_wait::ExecProcess;
use super::process_setup::{
    DefaultSignals, NeutralOomScore, become_subreaper, give_to_user, reset_inherited,
};
use super::program::{Program, Role};
use super::start_error::{exit_code, with_causes, without_prefix};
use crate::cgroup;
use crate::container_dir::{
    CONFIG, ContainerDir, LIBCONTAINER_STATE, RUNNING, RunningRecord, START, StartRecord,
};
use crate::oci;
use crate::seccomp;
use crate::shim_protocol::{EXEC_CONTROL_FD, EXEC_RESULT_FD, StatusPipe, read_exec_spec};
use crate::start::START_TIMEOUT;
use libcontainer::container::builder::ContainerBuilder;
use libcontainer::syscall::syscall::SyscallType;
use nix::sys::socket::{
    ControlMessageOwned, MsgFlags, UnixCredentials, recvmsg, setsockopt, sockopt,
};
use std::fs::{self, File};
use std::io;
use std::os::fd::{AsFd, AsRawFd, FromRawFd, OwnedFd};
use std::os::unix::net::UnixDatagram;
use std::path::Path;
use support::background;

pub(super) fn main(dir: &Path) -> i32 {
    let status = StatusPipe::take();
    // SAFETY: the daemon passes the pipe at this number, and nothing else in this process owns it.
    let mut control = unsafe { File::from_raw_fd(EXEC_CONTROL_FD) };
    // SAFETY: the same.
    let result = unsafe { File::from_raw_fd(EXEC_RESULT_FD) };
    let dir = ContainerDir(dir.to_owned());
    match start(&dir, &mut control) {
        Ok(process) => {
            status.ok(process.leader);
            remove_old_sockets(&dir);
            process.supervise(control, result);
            0
        }
        Err(text) => {
            let code = exit_code(&text);
            status.error(code, &without_prefix(&text));
            code
        }
    }
}

fn start(dir: &ContainerDir, control: &mut File) -> Result<ExecProcess, String> {
    // A signal to the daemon's process group, such as Ctrl-C, must not end this process before it has cleaned up.
    nix::unistd::setsid().map_err(|e| format!("setsid: {e}"))?;
    become_subreaper().map_err(|e| e.to_string())?;
    reset_inherited();
    let config: oci::Spec = dir
        .read(CONFIG)
        .map_err(|e| with_causes(&e))?
        .ok_or("the container was removed")?;
    let exec = read_exec_spec(control).map_err(|e| e.to_string())?;
    let mut process = exec_process(&config, &exec)?;
    let usual_oom_score = process.oom_score_adj().unwrap_or(0);
    if exec.background {
        background::lower_priority();
        process.set_oom_score_adj(Some(background::OOM_SCORE_ADJ));
    }
    let record: StartRecord = dir
        .read(START)
        .map_err(|e| with_causes(&e))?
        .ok_or("the container was removed")?;
    let running: Option<RunningRecord> = dir.read(RUNNING).map_err(|e| with_causes(&e))?;
    // With cgroup v2, a cgroup that passes controllers on to its children takes no process.
    let sub_cgroup = running.and_then(|r| cgroup::sub_cgroup_of(r.init.pid, &record.spec.cgroup()));
    let (reports, reapers_end) = report_sockets().map_err(|error| error.to_string())?;
    let role = if exec.repeated {
        Role::Repeated
    } else {
        Role::Exec {
            reports: reapers_end.into(),
            has_terminal: exec.terminal.is_some(),
        }
    };
    // The filter of the container applies to all of its processes.
    let program = Program {
        seccomp: record.spec.seccomp,
        role,
    };
    if program.seccomp.is_some() {
        seccomp::keep_privilege(&mut process);
    }
    let file = dir.file(&format!("exec-{}.json", std::process::id()));
    let text = serde_json::to_vec(&process).map_err(|e| e.to_string())?;
    fs::write(&file, text).map_err(|e| format!("can't write {}: {e}", file.display()))?;
    // The directory is named by the container's id.
    let id = dir.0.file_name().unwrap_or_default().to_string_lossy();
    let _default_signals = DefaultSignals::set();
    let _neutral_oom_score = NeutralOomScore::set();
    let built = own_streams(process.user().uid())
        .map_err(|e| e.to_string())
        .and_then(|[stdin, stdout, stderr]| {
            ContainerBuilder::new(id.into_owned(), SyscallType::Linux)
                .with_root_path(dir.file(LIBCONTAINER_STATE))
                .map(|builder| {
                    builder
                        .with_stdin(stdin)
                        .with_stdout(stdout)
                        .with_stderr(stderr)
                        .with_executor(program)
                })
                .and_then(|builder| {
                    builder
                        .as_tenant()
                        .with_process(Some(&file))
                        .with_sub_cgroup(sub_cgroup)
                        .with_detach(true)
                        .as_sibling(false)
                        .build()
                })
                .map_err(|e| with_causes(&e))
        });
    // Left over, it only takes some memory until the container is removed.
    let _ = fs::remove_file(&file);
    close_own_streams();
    let (reaper, _terminal) =
        built.map_err(|text| explain(text, exec.cwd.as_deref(), |cwd| has_directory(dir, cwd)))?;
    let reaper = reaper.as_raw();
    if exec.background {
        // The reaper must outlive its processes. Fails if it has ended.
        let _ = fs::write(
            format!("/proc/{reaper}/oom_score_adj"),
            usual_oom_score.to_string(),
        );
    }
    Ok(ExecProcess {
        reaper,
        leader: sender_of_report(&reports).unwrap_or(reaper),
        reports,
        dir: ContainerDir(dir.0.clone()),
    })
}

/// Returns the helper's and the reaper's end of their connection.
fn report_sockets() -> io::Result<(UnixDatagram, UnixDatagram)> {
    let (own, reapers) = UnixDatagram::pair()?;
    own.set_nonblocking(true)?;
    setsockopt(&own, sockopt::PassCred, &true)?;
    Ok((own, reapers))
}

/// Takes the next report, and returns the PID that its sender has on the node. A repeated program sends none.
fn sender_of_report(reports: &UnixDatagram) -> Option<i32> {
    let mut byte = [0];
    let mut data = [io::IoSliceMut::new(&mut byte)];
    let mut space = nix::cmsg_space!(UnixCredentials);
    let message = recvmsg::<()>(
        reports.as_raw_fd(),
        &mut data,
        Some(&mut space),
        MsgFlags::empty(),
    )
    .ok()?;
    match message.cmsgs().ok()?.next()? {
        ControlMessageOwned::ScmCredentials(sender) if sender.pid() > 0 => Some(sender.pid()),
        _ => None,
    }
}

/// Removes the sockets that libcontainer leaves behind, one for each exec. Keeps those that another start may still need.
fn remove_old_sockets(dir: &ContainerDir) {
    let id = dir.0.file_name().unwrap_or_default();
    let entries = fs::read_dir(dir.file(LIBCONTAINER_STATE).join(id));
    for entry in entries.into_iter().flatten().flatten() {
        let is_socket = entry
            .file_name()
            .to_string_lossy()
            .starts_with("tenant-notify-");
        let age = || entry.metadata().ok()?.modified().ok()?.elapsed().ok();
        if is_socket && age().is_some_and(|age| age > START_TIMEOUT) {
            // Another helper may have removed it.
            let _ = fs::remove_file(entry.path());
        }
    }
}

/// Returns true if the container has this directory. Doesn't find one behind an absolute symbolic link.
fn has_directory(container: &ContainerDir, path: &Path) -> bool {
    let Ok(Some(running)) = container.read::<RunningRecord>(RUNNING) else {
        return false;
    };
    let root = Path::new("/proc").join(running.init.pid.to_string());
    let below = path.strip_prefix("/").unwrap_or(path);
    root.join("root").join(below).is_dir()
}

/// Names the working directory in an error if it doesn't exist. libcontainer reports only a failed system call then.
fn explain(text: String, cwd: Option<&Path>, exists: impl Fn(&Path) -> bool) -> String {
    match cwd {
        Some(dir) if !exists(dir) && text.contains("failed to unix syscall") => format!(
            "can't enter the working directory {}: no such file or directory in the container, or no permission",
            dir.display()
        ),
        _ => text,
    }
}

/// Duplicates this process's standard streams, for a process of the user `uid`.
fn own_streams(uid: u32) -> io::Result<[OwnedFd; 3]> {
    give_to_user(io::stdin(), uid)?;
    give_to_user(io::stdout(), uid)?;
    give_to_user(io::stderr(), uid)?;
    Ok([
        io::stdin().as_fd().try_clone_to_owned()?,
        io::stdout().as_fd().try_clone_to_owned()?,
        io::stderr().as_fd().try_clone_to_owned()?,
    ])
}

/// Closes this process's standard streams, so that the daemon sees their end when the container's process closes them.
fn close_own_streams() {
    let Ok(null) = fs::OpenOptions::new()
        .read(true)
        .write(true)
        .open("/dev/null")
    else {
        return;
    };
    for fd in 0..3 {
        // SAFETY: replaces a standard stream of this process, which nothing here uses any more.
        unsafe { libc::dup2(null.as_raw_fd(), fd) };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_names_the_missing_working_directory() {
        let text = "exec process failed with error failed to unix syscall";
        let explained = explain(text.into(), Some(Path::new("/nosuch")), |_| false);
        assert!(
            explained.starts_with("can't enter the working directory /nosuch: "),
            "{explained}"
        );
        assert_eq!(exit_code(&explained), 127);
        assert_eq!(explain(text.into(), None, |_| false), text);
        let existing = Some(Path::new("/tmp"));
        assert_eq!(explain(text.into(), existing, |_| true), text);
    }
}
