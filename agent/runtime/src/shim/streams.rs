//! Standard streams of a container's first process: pipes, or a terminal.

use super::process_setup::{give_to_user, pipe};
use crate::container_dir::{ContainerDir, StartRecord};
use crate::terminal::{open_slave, resize};
use libcontainer::container::builder::ContainerBuilder;
use nix::cmsg_space;
use nix::fcntl::{FcntlArg, OFlag, fcntl};
use nix::sys::socket::{ControlMessageOwned, MsgFlags, recvmsg};
use nix::sys::termios::{OutputFlags, SetArg, tcgetattr, tcsetattr};
use std::fs::File;
use std::io::{self, IoSliceMut};
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd, RawFd};
use std::os::unix::net::UnixListener;

/// Socket in the container's directory over which libcontainer passes the terminal.
const TERMINAL_SOCKET: &str = "tty";

/// The shim's ends of the streams.
pub(super) struct Streams {
    /// Standard output, or all output of a terminal.
    pub stdout: OwnedFd,
    /// Standard error; `None` with a terminal.
    pub stderr: Option<OwnedFd>,
    /// Other end of the standard input, which stays open as long as this exists.
    stdin: Option<OwnedFd>,
}

impl Streams {
    /// Returns the descriptor that takes the container's input.
    pub fn input(&self) -> Option<RawFd> {
        let terminal = self.stderr.is_none().then_some(&self.stdout);
        self.stdin.as_ref().or(terminal).map(AsRawFd::as_raw_fd)
    }

    /// Ends the standard input. Its number stays taken, because the daemon may still duplicate it.
    pub fn close_stdin(&mut self) {
        if let Some(stdin) = &mut self.stdin {
            // The shim's own input is /dev/null, and both descriptors are open.
            let _ = nix::unistd::dup2(io::stdin(), stdin);
        }
    }
}

/// Streams that the container's process is about to receive.
pub(super) enum Connected {
    Pipes(Streams),
    Terminal(UnixListener),
}

/// Gives the container's process its streams.
pub(super) fn connect(
    builder: ContainerBuilder,
    dir: &ContainerDir,
    record: &StartRecord,
) -> Result<(ContainerBuilder, Connected), String> {
    connect_with(builder, dir, record)
        .map_err(|error| format!("can't create the standard streams: {error}"))
}

fn connect_with(
    builder: ContainerBuilder,
    dir: &ContainerDir,
    record: &StartRecord,
) -> io::Result<(ContainerBuilder, Connected)> {
    if record.spec.tty {
        let listener = dir.with_socket_path(TERMINAL_SOCKET, |path| UnixListener::bind(path))?;
        let builder = builder.with_console_socket(Some(dir.file(TERMINAL_SOCKET)));
        return Ok((builder, Connected::Terminal(listener)));
    }
    let (stdout, out) = pipe()?;
    let (stderr, err) = pipe()?;
    give_to_user(&out, record.uid)?;
    give_to_user(&err, record.uid)?;
    let (input, stdin) = if record.spec.stdin_open {
        let (input, stdin) = pipe()?;
        give_to_user(&input, record.uid)?;
        fcntl(&stdin, FcntlArg::F_SETFL(OFlag::O_NONBLOCK))?;
        (input, Some(stdin))
    } else {
        (File::open("/dev/null")?.into(), None)
    };
    let streams = Streams {
        stdout,
        stderr: Some(stderr),
        stdin,
    };
    let builder = builder.with_stdin(input).with_stdout(out).with_stderr(err);
    Ok((builder, Connected::Pipes(streams)))
}

impl Connected {
    /// Returns the streams. Call it when the container is created and before its program
    /// runs.
    pub fn receive(self, record: &StartRecord) -> Result<Streams, String> {
        match self {
            Self::Pipes(streams) => Ok(streams),
            Self::Terminal(listener) => receive_terminal(&listener, record)
                .map_err(|error| format!("can't receive the terminal: {error}")),
        }
    }
}

fn receive_terminal(listener: &UnixListener, record: &StartRecord) -> io::Result<Streams> {
    // Otherwise this would wait forever if libcontainer had not connected.
    listener.set_nonblocking(true)?;
    let (socket, _) = listener.accept()?;
    let mut name = [0; 64];
    let mut parts = [IoSliceMut::new(&mut name)];
    let mut space = cmsg_space!([i32; 1]);
    let flags = MsgFlags::MSG_CMSG_CLOEXEC;
    let message = recvmsg::<()>(socket.as_raw_fd(), &mut parts, Some(&mut space), flags)?;
    let fd = message.cmsgs()?.find_map(|part| match part {
        ControlMessageOwned::ScmRights(fds) => fds.first().copied(),
        _ => None,
    });
    let fd = fd.ok_or_else(|| io::Error::other("the message contains no descriptor"))?;
    // SAFETY: the kernel has just given us this descriptor.
    let terminal = unsafe { OwnedFd::from_raw_fd(fd) };
    give_to_user(open_slave(&terminal)?, record.uid)?;
    resize(&terminal, record.spec.terminal_size)?;
    fcntl(&terminal, FcntlArg::F_SETFL(OFlag::O_NONBLOCK))?;
    if !record.spec.raw_output {
        // Lines of the log end without a carriage return.
        let mut settings = tcgetattr(&terminal)?;
        settings.output_flags.remove(OutputFlags::ONLCR);
        tcsetattr(&terminal, SetArg::TCSANOW, &settings)?;
    }
    Ok(Streams {
        stdout: terminal,
        stderr: None,
        stdin: None,
    })
}
