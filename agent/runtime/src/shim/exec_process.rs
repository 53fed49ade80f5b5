//! OCI process of an exec: the container's own process with the settings that the exec overrides.

use crate::oci::{Capabilities, Process, Spec, UserBuilder};
use crate::spec::ExecSpec;

/// Returns the process to start. All other settings of the container's process, such as its limits, apply to it as well.
pub(super) fn exec_process(container: &Spec, exec: &ExecSpec) -> Result<Process, String> {
    let mut process = container
        .process()
        .clone()
        .ok_or("the container's configuration has no process")?;
    let mut env = merged_env(process.env().as_deref().unwrap_or_default(), &exec.env);
    if exec.terminal.is_some() && !env.iter().any(|entry| key(entry) == "TERM") {
        env.push("TERM=xterm".to_owned());
    }
    process
        .set_args(Some(exec.args.clone()))
        .set_env(Some(env))
        .set_terminal(Some(false));
    if let Some(cwd) = &exec.cwd {
        process.set_cwd(cwd.clone());
    }
    if let Some(user) = &exec.user {
        let oci_user = UserBuilder::default()
            .uid(user.uid)
            .gid(user.gid)
            .additional_gids(user.additional_gids.clone())
            .build()
            .map_err(|e| e.to_string())?;
        process.set_user(oci_user);
    }
    if (exec.user.is_some() || exec.capabilities.is_some())
        && let Some(mut capabilities) = process.capabilities().clone()
    {
        if exec.capabilities.is_some() {
            capabilities.set_bounding(exec.capabilities.clone());
        }
        // Only root starts with capabilities. Others can gain them through a set-uid program.
        let own = match process.user().uid() {
            0 => capabilities.bounding().clone(),
            _ => Some(Capabilities::new()),
        };
        capabilities.set_effective(own.clone()).set_permitted(own);
        process.set_capabilities(Some(capabilities));
    }
    Ok(process)
}

fn key(entry: &str) -> &str {
    entry.split_once('=').map_or(entry, |(key, _)| key)
}

/// Merges two lists of `KEY=value`. Entries of `overrides` replace those of `base` with the same key.
fn merged_env(base: &[String], overrides: &[String]) -> Vec<String> {
    let is_overridden = |entry: &String| overrides.iter().any(|other| key(other) == key(entry));
    let kept = base.iter().filter(|entry| !is_overridden(entry));
    kept.chain(overrides).cloned().collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::spec::User;
    use serde_json::json;

    fn container() -> Spec {
        let capabilities = ["CAP_CHOWN", "CAP_KILL"];
        serde_json::from_value(json!({
            "ociVersion": "1.0.2",
            "process": {
                "user": { "uid": 0, "gid": 0 },
                "args": ["sleep"],
                "env": ["A=1", "B=1"],
                "cwd": "/srv",
                "capabilities": { "bounding": capabilities, "effective": capabilities, "permitted": capabilities },
                "rlimits": [{ "type": "RLIMIT_NOFILE", "hard": 5, "soft": 5 }],
            },
        }))
        .unwrap()
    }

    #[test]
    fn an_exec_overrides_the_environment_and_keeps_other_settings() {
        let exec = ExecSpec {
            args: vec!["x".into()],
            env: vec!["B=2".into()],
            ..ExecSpec::default()
        };
        let process = exec_process(&container(), &exec).unwrap();
        assert_eq!(process.env().as_deref().unwrap(), ["A=1", "B=2"]);
        assert_eq!(process.args().as_deref().unwrap(), ["x"]);
        assert_eq!(process.cwd().to_str(), Some("/srv"));
        assert_eq!(process.rlimits().as_ref().map(Vec::len), Some(1));
        assert_eq!(
            process.capabilities(),
            container().process().as_ref().unwrap().capabilities()
        );
    }

    #[test]
    fn only_root_starts_with_capabilities() {
        let effective = |uid| {
            let user = User {
                uid,
                ..User::default()
            };
            let exec = ExecSpec {
                user: Some(user),
                ..ExecSpec::default()
            };
            let process = exec_process(&container(), &exec).unwrap();
            let capabilities = process.capabilities().clone().unwrap();
            assert_eq!(capabilities.bounding().as_ref().unwrap().len(), 2);
            capabilities.effective().as_ref().unwrap().len()
        };
        assert_eq!((effective(0), effective(7)), (2, 0));
    }
}
