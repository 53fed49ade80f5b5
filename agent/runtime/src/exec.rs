//! Additional processes in a running container, with pipes or a terminal as their standard streams.

use crate::client::{Runtime, run_blocking};
use crate::error::{Error, IoContext, Result};
use crate::passed_fds;
use crate::process::ProcessId;
use crate::shim_protocol::{
    DETACH, EXEC_CONTROL_FD, EXEC_RESULT_FD, KILL_ALL, STATUS_FD, parse_status, write_exec_spec,
};
use crate::signal::Signal;
use crate::spec::{ExecSpec, validate_process};
use crate::start::{START_TIMEOUT, read_to_end};
use crate::terminal::{self, Terminal, TerminalSize};
use nix::fcntl::{FcntlArg, OFlag, fcntl};
use std::io::{self, Write};
use std::os::fd::{AsRawFd, OwnedFd};
use std::path::Path;
use std::sync::Arc;
use tokio::io::AsyncReadExt;
use tokio::net::unix::pipe;

/// Maximum size of a pipe in bytes, as the kernel sets it by default.
const PIPE_LEN_MAX: usize = 1 << 20;

/// A process started by [`Runtime::exec`]. Dropping the session kills the process with all that it has started. They are
/// also killed when the daemon ends.
#[derive(Debug)]
pub struct ExecSession {
    /// Standard input. Take and drop it to signal the end of the input, which a terminal doesn't have.
    pub stdin: Option<pipe::Sender>,
    /// Standard output, or the output of the terminal.
    pub stdout: Option<pipe::Receiver>,
    /// Standard error. A terminal has none.
    pub stderr: Option<pipe::Receiver>,
    /// Id of the process on the node.
    pub pid: i32,
    /// Receives the exit code from the helper, which may outlive the process.
    result: pipe::Receiver,
    exit_code: Option<i32>,
    control: ExecControl,
}

/// Controls an exec process while another task waits for its end.
#[derive(Debug, Clone)]
pub struct ExecControl {
    pipe: Arc<io::PipeWriter>,
    terminal: Option<Arc<OwnedFd>>,
}

impl ExecControl {
    /// Sends a signal to the process and its process group, as a terminal does. Succeeds without effect if the process has
    /// ended.
    ///
    /// # Errors
    /// When the number is not a signal's.
    pub fn signal(&self, number: i32) -> Result<()> {
        let signal = Signal::try_from(number)?;
        self.send(u8::try_from(signal.number()).unwrap_or(KILL_ALL));
        Ok(())
    }

    /// Sets the size of the terminal, if the process has one.
    ///
    /// # Errors
    /// When the kernel refuses the size.
    pub fn resize(&self, size: TerminalSize) -> Result<()> {
        match &self.terminal {
            Some(terminal) => terminal::resize(terminal, size)
                .context(|| "can't set the size of a terminal".to_owned()),
            None => Ok(()),
        }
    }

    fn send(&self, message: u8) {
        // Fails if the helper has ended, and the process with it.
        let _ = (&*self.pipe).write_all(&[message]);
    }
}

/// Our ends of a process's standard streams.
struct Streams {
    stdin: OwnedFd,
    stdout: OwnedFd,
    stderr: Option<OwnedFd>,
    /// The terminal, if the process has one.
    terminal: Option<OwnedFd>,
}

impl Streams {
    /// Creates pipes. Returns the process's ends first.
    fn pipes() -> io::Result<([OwnedFd; 3], Self)> {
        let (process_stdin, stdin) = io::pipe()?;
        let (stdout, process_stdout) = io::pipe()?;
        let (stderr, process_stderr) = io::pipe()?;
        let own = Self {
            stdin: nonblocking(stdin.into())?,
            stdout: nonblocking(stdout.into())?,
            stderr: Some(nonblocking(stderr.into())?),
            terminal: None,
        };
        let process = [
            process_stdin.into(),
            process_stdout.into(),
            process_stderr.into(),
        ];
        Ok((process, own))
    }

    /// Creates a terminal. Returns the process's ends first.
    fn terminal(init: ProcessId, size: TerminalSize) -> io::Result<([OwnedFd; 3], Self)> {
        let Terminal { master, slave } = Terminal::open(init, size)?;
        let own = Self {
            stdin: master.try_clone()?,
            stdout: master.try_clone()?,
            stderr: None,
            terminal: Some(master),
        };
        Ok(([slave.try_clone()?, slave.try_clone()?, slave], own))
    }
}

fn nonblocking(fd: OwnedFd) -> io::Result<OwnedFd> {
    fcntl(&fd, FcntlArg::F_SETFL(OFlag::O_NONBLOCK))?;
    Ok(fd)
}

impl Runtime {
    /// Starts an additional process in a container.
    ///
    /// # Errors
    /// [`Error::Start`] with the shell's exit code (126, 127) when the program can't be executed. Other errors when the
    /// container doesn't exist or doesn't run.
    pub async fn exec(&self, id: &str, spec: ExecSpec) -> Result<ExecSession> {
        let init = self.check_exec(id, &spec)?;
        let (runtime, name) = (self.clone(), id.to_owned());
        let started = run_blocking(move || {
            let (process, own) = match spec.terminal {
                Some(size) => Streams::terminal(init, size)
                    .context(|| format!("container {name}: can't create a terminal"))?,
                None => {
                    Streams::pipes().context(|| format!("container {name}: can't create pipes"))?
                }
            };
            Ok((runtime.start_helper(&name, &spec, process)?, own))
        });
        let (mut session, streams) = started.await?;
        let context = || format!("container {id}: can't use the streams of a process");
        // A terminal is read and written like a pipe.
        let stdin = pipe::Sender::from_owned_fd_unchecked(streams.stdin).context(context)?;
        let stdout = pipe::Receiver::from_owned_fd_unchecked(streams.stdout).context(context)?;
        let stderr = streams.stderr.map(pipe::Receiver::from_owned_fd_unchecked);
        session.stdin = Some(stdin);
        session.stdout = Some(stdout);
        session.stderr = stderr.transpose().context(context)?;
        session.control.terminal = streams.terminal.map(Arc::new);
        Ok(session)
    }

    /// Starts a process without input and output, which outlives its session and the daemon. Fails like [`Self::exec`].
    pub async fn exec_detached(&self, id: &str, spec: ExecSpec) -> Result<ExecSession> {
        self.check_exec(id, &spec)?;
        let (runtime, id) = (self.clone(), id.to_owned());
        run_blocking(move || {
            let null = || {
                let file = std::fs::File::options()
                    .read(true)
                    .write(true)
                    .open("/dev/null");
                file.map(OwnedFd::from)
                    .context(|| "can't open /dev/null".to_owned())
            };
            let spec = ExecSpec {
                terminal: None,
                ..spec
            };
            let session = runtime.start_helper(&id, &spec, [null()?, null()?, null()?])?;
            session.control.send(DETACH);
            Ok(session)
        })
        .await
    }

    /// Checks that a process can start, and returns the container's first one.
    fn check_exec(&self, id: &str, spec: &ExecSpec) -> Result<ProcessId> {
        validate_process(
            id,
            &spec.args,
            &spec.env,
            spec.cwd.as_deref().unwrap_or(Path::new("/")),
        )?;
        let running = self.running(id)?;
        if !running.init.exists() || !running.shim.exists() {
            return Err(Error::NotRunning(id.to_owned()));
        }
        Ok(running.init)
    }

    /// Starts the helper, and returns a session without streams once it has started the process.
    fn start_helper(
        &self,
        id: &str,
        spec: &ExecSpec,
        [stdin, stdout, stderr]: [OwnedFd; 3],
    ) -> Result<ExecSession> {
        let context = || format!("container {id}: can't create pipes");
        let (mut status, helpers_status) = io::pipe().context(context)?;
        let (helpers_control, mut control) = io::pipe().context(context)?;
        let (result, helpers_result) = io::pipe().context(context)?;
        let passed = passed_fds::send([
            (stdin.as_raw_fd(), libc::STDIN_FILENO),
            (helpers_status.as_raw_fd(), STATUS_FD),
            (helpers_control.as_raw_fd(), EXEC_CONTROL_FD),
            (helpers_result.as_raw_fd(), EXEC_RESULT_FD),
        ])
        .context(context)?;
        let mut command = self.shim_command("exec", &self.container_dir(id));
        command.stdin(passed).stdout(stdout).stderr(stderr);
        let mut command = tokio::process::Command::from(command);
        let spawned = command.spawn();
        // A pipe reports its end only once all copies of the other end are closed, including ours.
        drop((
            command,
            stdin,
            helpers_status,
            helpers_control,
            helpers_result,
        ));
        let mut helper = spawned.map_err(|source| Error::Spawn {
            id: id.to_owned(),
            program: self.shim().program.clone(),
            source,
        })?;
        // Fails if the helper has failed, which its status then reports.
        let _ = write_exec_spec(&mut control, spec);
        let started = read_to_end(&mut status, START_TIMEOUT)
            .context(|| format!("container {id}: can't read the status of the exec helper"))
            .and_then(|output| parse_status(id, "exec helper", &output, String::new));
        // Killing fails if the helper has ended.
        let pid = started.inspect_err(|_| drop(helper.start_kill()))?;
        // A helper that doesn't read must not block the daemon.
        fcntl(&control, FcntlArg::F_SETFL(OFlag::O_NONBLOCK)).context(context)?;
        support::task::spawn(async move { helper.wait().await });
        Ok(ExecSession {
            stdin: None,
            stdout: None,
            stderr: None,
            pid,
            result: pipe::Receiver::from_owned_fd(result.into()).context(context)?,
            exit_code: None,
            control: ExecControl {
                pipe: Arc::new(control),
                terminal: None,
            },
        })
    }
}

impl ExecSession {
    /// Returns a handle that controls the process while [`Self::wait`] borrows the session.
    #[must_use]
    pub fn control(&self) -> ExecControl {
        self.control.clone()
    }

    /// Kills the process with all that it has started.
    pub fn kill(&self) {
        self.control.send(KILL_ALL);
    }

    /// Waits until the process has ended. Returns its exit code, or 128 + signal if a signal killed it. Processes that it
    /// has left behind live on.
    ///
    /// # Errors
    /// When the helper's result can't be read.
    pub async fn wait(&mut self) -> Result<i32> {
        if let Some(code) = self.exit_code {
            return Ok(code);
        }
        // A helper that was killed writes nothing.
        let mut code = [u8::MAX];
        let read = self.result.read(&mut code).await;
        read.context(|| "can't wait for an exec process".to_owned())?;
        Ok(*self.exit_code.insert(code[0].into()))
    }
}

impl Drop for ExecSession {
    fn drop(&mut self) {
        self.kill();
    }
}

/// Returns the output that a pipe or terminal contains now, without waiting for more.
#[must_use]
pub fn written_output(from: &pipe::Receiver) -> Vec<u8> {
    let mut output = Vec::new();
    let mut buffer = [0; 16 * 1024];
    // Bounded, because a process may write on meanwhile.
    while output.len() < PIPE_LEN_MAX {
        match nix::unistd::read(from, &mut buffer) {
            Ok(count) if count > 0 => {
                output.extend_from_slice(buffer.get(..count).unwrap_or_default());
            }
            Err(nix::errno::Errno::EINTR) => {}
            _ => break,
        }
    }
    output
}

/// Returns the next output of an exec process. Returns `None` at the end of the stream, or when the process has `ended` and its
/// output is read: processes that it has left behind may keep the stream open for long.
pub async fn next_output(
    stream: &mut Option<pipe::Receiver>,
    ended: impl Future,
) -> Option<Vec<u8>> {
    let mut pipe = stream.take()?;
    let mut data = Vec::with_capacity(32 * 1024);
    tokio::select! {
        biased;
        _ = ended => {
            data = written_output(&pipe);
            // A process in the background would be killed when it writes to a closed pipe.
            support::task::spawn(async move { tokio::io::copy(&mut pipe, &mut tokio::io::sink()).await });
        }
        _ = pipe.read_buf(&mut data) => *stream = Some(pipe),
    }
    (!data.is_empty()).then_some(data)
}
