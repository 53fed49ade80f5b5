//! Reads seccomp profiles in Docker's JSON format.

use super::machine::Machine;
use super::profile::{Action, Comparison, Condition, Profile, Rule};
use crate::container::capabilities::CapabilitySet;
use serde::Deserialize;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct File {
    default_action: String,
    default_errno_ret: Option<u16>,
    #[serde(default)]
    architectures: Vec<String>,
    #[serde(default)]
    arch_map: Vec<ArchitectureEntry>,
    #[serde(default)]
    syscalls: Vec<Entry>,
    // Flags change logging and mitigations, not the answers.
    #[serde(default, rename = "flags")]
    _flags: Vec<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct ArchitectureEntry {
    architecture: String,
    #[serde(default)]
    sub_architectures: Option<Vec<String>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct Entry {
    #[serde(default)]
    name: String,
    #[serde(default)]
    names: Vec<String>,
    action: String,
    errno_ret: Option<u16>,
    #[serde(default)]
    args: Option<Vec<Argument>>,
    #[serde(default)]
    includes: Scope,
    #[serde(default)]
    excludes: Scope,
    #[serde(default, rename = "comment")]
    _comment: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct Argument {
    index: u8,
    value: u64,
    #[serde(default)]
    value_two: u64,
    op: String,
}

/// Condition under which an entry applies.
#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
struct Scope {
    caps: Vec<String>,
    arches: Vec<String>,
    min_kernel: String,
}

/// Reads a profile for a container with these capabilities. `kernel` is the version of the node's kernel.
///
/// # Errors
/// Returns the fault.
pub(super) fn parse(
    text: &str,
    capabilities: CapabilitySet,
    kernel: (u32, u32),
    machine: Machine,
) -> Result<Profile, String> {
    let file: File = serde_json::from_str(text).map_err(|error| error.to_string())?;
    let default = action(&file.default_action, file.default_errno_ret)?;
    let mut rules = Vec::new();
    for entry in &file.syscalls {
        if !applies(entry, capabilities, kernel, machine)? {
            continue;
        }
        let names = entry.names.iter().chain(Some(&entry.name));
        let arguments = entry.args.iter().flatten();
        rules.push(Rule {
            names: names.filter(|name| !name.is_empty()).cloned().collect(),
            action: action(&entry.action, entry.errno_ret)?,
            conditions: arguments.map(condition).collect::<Result<_, _>>()?,
        });
    }
    let own = file
        .arch_map
        .iter()
        .filter(|entry| entry.architecture == machine.native.name);
    let listed = own
        .flat_map(|entry| entry.sub_architectures.iter().flatten())
        .chain(&file.architectures)
        .any(|name| name == machine.compatible.name);
    Ok(Profile {
        default,
        allows_32_bit: listed,
        rules,
    })
}

fn applies(
    entry: &Entry,
    capabilities: CapabilitySet,
    kernel: (u32, u32),
    machine: Machine,
) -> Result<bool, String> {
    let has = |name: &String| capabilities.has(name);
    let is_own = |name: &String| name == machine.name;
    let is_kernel = |version: &str| -> Result<bool, String> {
        let fault = || format!("minKernel: {version:?} is not a version such as 4.8");
        let (major, minor) = version.split_once('.').ok_or_else(fault)?;
        let parsed = major.parse().ok().zip(minor.parse().ok());
        Ok(kernel >= parsed.ok_or_else(fault)?)
    };
    let (includes, excludes) = (&entry.includes, &entry.excludes);
    let included = includes.caps.iter().all(has)
        && (includes.arches.is_empty() || includes.arches.iter().any(is_own))
        && (includes.min_kernel.is_empty() || is_kernel(&includes.min_kernel)?);
    let excluded = excludes.caps.iter().any(has)
        || excludes.arches.iter().any(is_own)
        || (!excludes.min_kernel.is_empty() && is_kernel(&excludes.min_kernel)?);
    Ok(included && !excluded)
}

fn action(name: &str, errno: Option<u16>) -> Result<Action, String> {
    const EPERM: u16 = 1;
    Ok(match name {
        "SCMP_ACT_ALLOW" => Action::Allow,
        "SCMP_ACT_ERRNO" => Action::Errno(errno.unwrap_or(EPERM)),
        "SCMP_ACT_KILL" | "SCMP_ACT_KILL_THREAD" => Action::KillThread,
        "SCMP_ACT_KILL_PROCESS" => Action::KillProcess,
        "SCMP_ACT_TRAP" => Action::Trap,
        "SCMP_ACT_TRACE" => Action::Trace(errno.unwrap_or(EPERM)),
        "SCMP_ACT_LOG" => Action::Log,
        other => {
            return Err(format!(
                "{other:?} is not supported; use SCMP_ACT_ALLOW, _ERRNO, _KILL, _KILL_PROCESS, _TRAP, _TRACE or _LOG"
            ));
        }
    })
}

fn condition(argument: &Argument) -> Result<Condition, String> {
    let (comparison, value) = match argument.op.as_str() {
        "SCMP_CMP_EQ" => (Comparison::Equal, argument.value),
        "SCMP_CMP_NE" => (Comparison::NotEqual, argument.value),
        "SCMP_CMP_LT" => (Comparison::Less, argument.value),
        "SCMP_CMP_LE" => (Comparison::LessOrEqual, argument.value),
        "SCMP_CMP_GT" => (Comparison::Greater, argument.value),
        "SCMP_CMP_GE" => (Comparison::GreaterOrEqual, argument.value),
        // The first value is the mask, the second the expected result.
        "SCMP_CMP_MASKED_EQ" => (Comparison::MaskedEqual(argument.value), argument.value_two),
        other => return Err(format!("{other:?} is not a comparison; use SCMP_CMP_EQ")),
    };
    if argument.index > 5 {
        return Err(format!(
            "argument {}: a system call has the arguments 0 to 5",
            argument.index
        ));
    }
    Ok(Condition {
        argument: argument.index,
        comparison,
        value,
    })
}
