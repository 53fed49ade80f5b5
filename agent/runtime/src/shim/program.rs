//! Last step of a container's process before its program: installs the seccomp filter, and stays as init process if the
//! container has one.

use super::executable;
use super::init_process;
use super::repeated;
use super::start_error::exit_code;
use crate::oci::Spec;
use crate::seccomp::SeccompFilter;
use crate::terminal;
use libcontainer::workload::{Executor, ExecutorError, ExecutorValidationError};

/// Executes a container's program.
#[derive(Clone)]
pub(super) struct Program {
    /// Filter for the program and all processes that it starts.
    pub seccomp: Option<SeccompFilter>,
    /// Starts the program as a child of an init process.
    pub init: bool,
    /// The standard input is a terminal that the program's session has to take. libcontainer does that for the first process.
    pub has_terminal: bool,
    /// Starts the program for each request on the standard input.
    pub repeated: bool,
    /// The process is the container's first, whose start is reported before it executes the program.
    pub is_first: bool,
}

impl Executor for Program {
    fn exec(&self, spec: &Spec) -> Result<(), ExecutorError> {
        let other =
            |what: &str, error: std::io::Error| ExecutorError::Other(format!("{what}: {error}"));
        if self.has_terminal {
            terminal::take_control().map_err(|error| other("can't use the terminal", error))?;
        }
        if let Some(filter) = &self.seccomp {
            filter
                .install()
                .map_err(|error| other("can't apply the seccomp profile", error))?;
        }
        if self.init {
            let profile = spec
                .process()
                .as_ref()
                .and_then(|p| p.apparmor_profile().as_deref());
            init_process::fork_program(profile)
                .map_err(|error| other("can't start the init process", error))?;
        }
        if self.repeated {
            repeated::fork_for_each_request()
                .map_err(|error| other("can't start the program", error))?;
        }
        let failure = executable::execute(spec);
        if self.is_first || self.repeated {
            // The start has been reported already, so the error goes to the output.
            eprintln!("{failure}");
            // SAFETY: ends this process without the exit handlers of the shim that it is a copy of.
            unsafe { libc::_exit(exit_code(&failure)) };
        }
        Err(ExecutorError::Other(failure))
    }

    fn validate(&self, spec: &Spec) -> Result<(), ExecutorValidationError> {
        executable::check(spec).map_err(ExecutorValidationError::ArgValidationError)
    }
}
