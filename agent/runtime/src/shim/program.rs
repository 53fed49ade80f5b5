//! Last step of a container's process before its program: installs the seccomp filter, and stays as the init process or the
//! reaper if the program needs one.

use super::executable;
use super::init_process;
use super::reaper;
use super::repeated;
use super::start_error::exit_code;
use crate::oci::Spec;
use crate::seccomp::SeccompFilter;
use crate::terminal;
use libcontainer::workload::{Executor, ExecutorError, ExecutorValidationError};
use std::os::fd::AsFd;
use std::os::unix::net::UnixDatagram;
use std::sync::Arc;

/// Executes a container's program.
#[derive(Clone)]
pub(super) struct Program {
    /// Filter for the program and all processes that it starts.
    pub seccomp: Option<SeccompFilter>,
    pub role: Role,
}

/// Role of a program in its container.
#[derive(Clone)]
pub(super) enum Role {
    /// The container's own program. With `init`, it starts as the child of an init process.
    First { init: bool },
    /// An additional program that starts once.
    Exec {
        /// Connection to the exec helper; see [`reaper::fork_program`].
        reports: Arc<UnixDatagram>,
        /// The standard input is a terminal that the program's session has to take.
        has_terminal: bool,
    },
    /// An additional program that starts for each request on the standard input.
    Repeated,
}

fn failed(action: &str) -> impl FnOnce(std::io::Error) -> ExecutorError {
    move |error| ExecutorError::Other(format!("can't {action}: {error}"))
}

impl Program {
    fn install_filter(&self) -> Result<(), ExecutorError> {
        match &self.seccomp {
            Some(filter) => filter
                .install()
                .map_err(failed("apply the seccomp profile")),
            None => Ok(()),
        }
    }
}

impl Executor for Program {
    fn exec(&self, spec: &Spec) -> Result<(), ExecutorError> {
        match &self.role {
            Role::First { init: false } => self.install_filter()?,
            Role::First { init: true } => {
                self.install_filter()?;
                let process = spec.process().as_ref();
                let profile = process.and_then(|process| process.apparmor_profile().as_deref());
                init_process::fork_program(profile).map_err(failed("start the init process"))?;
            }
            Role::Repeated => {
                self.install_filter()?;
                repeated::fork_for_each_request().map_err(failed("start the program"))?;
            }
            Role::Exec {
                reports,
                has_terminal,
            } => {
                reaper::fork_program(reports.as_fd(), self.seccomp.as_ref())
                    .map_err(failed("start the program"))?;
                if *has_terminal {
                    terminal::take_control().map_err(failed("use the terminal"))?;
                }
                self.install_filter()?;
                return Err(ExecutorError::Other(executable::execute(spec)));
            }
        }
        let failure = executable::execute(spec);
        // The start has been reported already, so the error goes to the output.
        eprintln!("{failure}");
        // SAFETY: ends this process without the exit handlers of the shim that it is a copy of.
        unsafe { libc::_exit(exit_code(&failure)) }
    }

    fn validate(&self, spec: &Spec) -> Result<(), ExecutorValidationError> {
        executable::check(spec).map_err(ExecutorValidationError::ArgValidationError)
    }
}
