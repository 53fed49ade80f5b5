//! Seccomp filters, which limit the system calls of a container's processes.
//!
//! - `default_profile`: the rules of containers without a profile of their own
//! - `docker_profile`: reads profiles in Docker's JSON format
//! - `machine`: the numbers of system calls
//! - `program`: compiles a profile for the kernel

mod default_profile;
mod docker_profile;
mod machine;
mod profile;
mod program;

use super::capabilities::CapabilitySet;
use super::input::ContainerError;
use api::model::ContainerSpec;
use runtime::SeccompFilter;
use std::sync::{Mutex, PoisonError};

/// Default filter that was compiled last. Nearly all containers of a node have the same capabilities.
static LAST_DEFAULT: Mutex<Option<(CapabilitySet, SeccompFilter)>> = Mutex::new(None);

/// Returns the filter for a container with these capabilities, or `None` if it is unconfined.
///
/// # Errors
/// When the service's profile is invalid.
pub(super) fn filter(
    spec: &ContainerSpec,
    capabilities: CapabilitySet,
) -> Result<Option<SeccompFilter>, ContainerError> {
    match spec.security.seccomp.as_deref() {
        Some("unconfined") => Ok(None),
        None | Some("" | "builtin") if spec.privileged => Ok(None),
        None | Some("" | "builtin") => Ok(Some(default_filter(capabilities))),
        Some(text) => {
            let profile = docker_profile::parse(text, capabilities, kernel_version(), machine::OWN);
            let profile = profile.map_err(|cause| ContainerError::Setting {
                setting: "security_opt seccomp",
                cause: format!("the profile is invalid: {cause}"),
                cure: "write it in Docker's JSON format, or use `unconfined`".into(),
            })?;
            Ok(Some(program::compile(&profile, machine::OWN)))
        }
    }
}

fn default_filter(capabilities: CapabilitySet) -> SeccompFilter {
    let mut last = LAST_DEFAULT.lock().unwrap_or_else(PoisonError::into_inner);
    match &*last {
        Some((compiled_for, filter)) if *compiled_for == capabilities => filter.clone(),
        _ => {
            let filter = program::compile(
                &default_profile::default_profile(capabilities),
                machine::OWN,
            );
            *last = Some((capabilities, filter.clone()));
            filter
        }
    }
}

/// Returns the first two numbers of the kernel's version.
fn kernel_version() -> (u32, u32) {
    let release = std::fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
    let mut numbers = release
        .split(|c: char| !c.is_ascii_digit())
        .map(|number| number.parse().unwrap_or(0));
    (numbers.next().unwrap_or(0), numbers.next().unwrap_or(0))
}

#[cfg(test)]
mod tests;
