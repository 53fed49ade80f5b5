//! Section `process` of the OCI configuration: command, environment, user and working directory.

use super::apparmor;
use super::capabilities;
use super::input::{ContainerError, ContainerInput};
use super::limits::process_limits;
use api::model::ContainerSpec;
use images::ImageConfig;
use serde_json::{Value, json};
use std::path::{Path, PathBuf};

const DEFAULT_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

pub(super) fn process(input: &ContainerInput<'_>) -> Result<Value, ContainerError> {
    let spec = input.spec;
    let args = command(spec, input.image);
    if args.is_empty() {
        return Err(ContainerError::NoCommand(spec.image.clone()));
    }
    let user = input.user;
    let bounding = capabilities::bounding(spec, input.support)?;
    let mut process = json!({
        "user": { "uid": user.uid, "gid": user.gid, "additionalGids": user.additional_gids },
        "args": args,
        "env": with_device_variables(environment(spec, input.image, input.hostname, &user.home), &input.device_edits.env),
        "cwd": working_dir(spec, input.image),
        "capabilities": capabilities::sets(bounding, user.uid),
        "rlimits": process_limits(input)?,
        "noNewPrivileges": spec.security.no_new_privileges,
        // Set without a value of the service too, because containers would inherit clusterd's.
        "oomScoreAdj": spec.oom_score_adj.unwrap_or(0),
    });
    if let Some(profile) = apparmor::profile(spec, input.support.apparmor_profiles.as_deref())? {
        process["apparmorProfile"] = json!(profile);
    }
    Ok(process)
}

/// Adds the variables of the container's devices, which override all others.
fn with_device_variables(mut env: Vec<String>, of_devices: &[String]) -> Vec<String> {
    for entry in of_devices {
        env.retain(|other| other.split('=').next() != entry.split('=').next());
        env.push(entry.clone());
    }
    env
}

/// Returns the working directory of the first process.
pub(crate) fn working_dir(spec: &ContainerSpec, image: &ImageConfig) -> PathBuf {
    let own = spec.working_dir.as_deref().filter(|dir| !dir.is_empty());
    Path::new("/").join(own.unwrap_or(&image.working_dir))
}

/// Returns the command with its arguments. As in Docker, a service's entrypoint also replaces the image's command.
pub(super) fn command(spec: &ContainerSpec, image: &ImageConfig) -> Vec<String> {
    let (entrypoint, inherited) = match &spec.entrypoint {
        Some(own) => (own.clone(), Vec::new()),
        None => (image.entrypoint.clone(), image.cmd.clone()),
    };
    let command = spec.command.clone().unwrap_or(inherited);
    entrypoint.into_iter().chain(command).collect()
}

/// Returns the environment. The service's variables override the image's, and an entry `KEY` without a value removes the
/// variable.
fn environment(
    spec: &ContainerSpec,
    image: &ImageConfig,
    hostname: &str,
    home: &str,
) -> Vec<String> {
    let mut env: Vec<(String, Option<String>)> = Vec::new();
    let mut set = |entry: &str| {
        let (key, value) = match entry.split_once('=') {
            Some((key, value)) => (key, Some(value.to_owned())),
            None => (entry, None),
        };
        match env.iter_mut().find(|(k, _)| k == key) {
            Some(slot) => slot.1 = value,
            None => env.push((key.to_owned(), value)),
        }
    };
    let home = if home.is_empty() { "/" } else { home };
    set(&format!("PATH={DEFAULT_PATH}"));
    set(&format!("HOSTNAME={hostname}"));
    set(&format!("HOME={home}"));
    if spec.tty {
        set("TERM=xterm");
    }
    for entry in image.env.iter().chain(&spec.env) {
        set(entry);
    }
    // These two are reset instead of removed: programs rely on them.
    for (key, value) in &mut env {
        if value.is_none() {
            *value = match key.as_str() {
                "PATH" => Some(DEFAULT_PATH.to_owned()),
                "HOME" => Some("/".to_owned()),
                _ => None,
            };
        }
    }
    env.into_iter()
        .filter_map(|(key, value)| Some(format!("{key}={}", value?)))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn image() -> ImageConfig {
        ImageConfig {
            entrypoint: vec!["entry".into()],
            cmd: vec!["a".into(), "b".into()],
            env: vec!["A=image".into(), "B=image".into()],
            ..ImageConfig::default()
        }
    }

    #[test]
    fn entrypoint_and_command_override_the_image_as_in_docker() {
        let command = |entrypoint: Option<&[&str]>, command: Option<&[&str]>| {
            let list = |l: Option<&[&str]>| l.map(|l| l.iter().map(|s| (*s).to_owned()).collect());
            let spec = ContainerSpec {
                entrypoint: list(entrypoint),
                command: list(command),
                ..ContainerSpec::default()
            };
            super::command(&spec, &image()).join(" ")
        };
        assert_eq!(command(None, None), "entry a b");
        assert_eq!(command(None, Some(&["c"])), "entry c");
        assert_eq!(command(Some(&["new"]), None), "new");
        assert_eq!(command(Some(&["new"]), Some(&["c"])), "new c");
        assert_eq!(command(Some(&[]), Some(&["c"])), "c");
        assert_eq!(command(None, Some(&[])), "entry");
    }

    #[test]
    fn the_services_environment_overrides_the_images() {
        let spec = ContainerSpec {
            env: vec!["B=mine".into(), "C=".into(), "A".into(), "PATH".into()],
            ..ContainerSpec::default()
        };
        let env = environment(&spec, &image(), "host", "/home/x");
        for entry in ["B=mine", "C=", "HOSTNAME=host", "HOME=/home/x"] {
            assert!(env.contains(&entry.to_owned()), "{entry}: {env:?}");
        }
        assert!(!env.iter().any(|e| e.starts_with("A=")), "{env:?}");
        assert!(env.contains(&format!("PATH={DEFAULT_PATH}")), "{env:?}");
        assert_eq!(env.iter().filter(|e| e.starts_with("B=")).count(), 1);
    }
}
