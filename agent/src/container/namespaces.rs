//! Sections `linux.namespaces` and `linux.sysctl` of the OCI configuration.

use super::input::{ContainerError, ContainerInput};
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// Kernel parameters of the IPC namespace, beside those in `fs.mqueue`.
const IPC_PARAMETERS: [&str; 8] = [
    "kernel.msgmax",
    "kernel.msgmnb",
    "kernel.msgmni",
    "kernel.sem",
    "kernel.shmall",
    "kernel.shmmax",
    "kernel.shmmni",
    "kernel.shm_rmid_forced",
];

/// Returns the container's own namespaces. It uses the node's for all others.
pub(super) fn namespaces(input: &ContainerInput<'_>) -> Vec<Value> {
    let host = input.spec.host_namespaces;
    let mut namespaces = vec![json!({ "type": "mount" })];
    let optional = [
        ("pid", !host.pid),
        ("ipc", !host.ipc),
        ("uts", !host.uts),
        // With cgroup v1, a container's own cgroups are mounted instead, as in Docker.
        ("cgroup", input.support.cgroup_v2 && !host.cgroup),
    ];
    let own = optional.iter().filter(|(_, is_own)| *is_own);
    namespaces.extend(own.map(|(kind, _)| {
        let other = match *kind {
            "pid" => input.shared.pid,
            "ipc" => input.shared.ipc,
            _ => None,
        };
        match other {
            Some(pid) => json!({ "type": kind, "path": format!("/proc/{pid}/ns/{kind}") }),
            None => json!({ "type": kind }),
        }
    }));
    if let Some(path) = input.network_namespace {
        namespaces.push(json!({ "type": "network", "path": path }));
    }
    namespaces
}

/// Returns the kernel parameters of the container's namespaces.
///
/// # Errors
/// When a parameter would change the node.
pub(super) fn kernel_parameters(
    input: &ContainerInput<'_>,
) -> Result<BTreeMap<String, String>, ContainerError> {
    let mut parameters = BTreeMap::new();
    for (name, value) in &input.spec.sysctls {
        let name = name.replace('/', ".");
        let refuse = |cause: &str, cure: &str| {
            Err(ContainerError::Setting {
                setting: "sysctls",
                cause: format!("{name} {cause}"),
                cure: cure.into(),
            })
        };
        let is_ipc = IPC_PARAMETERS.contains(&name.as_str()) || name.starts_with("fs.mqueue.");
        if name.starts_with("net.") {
            if input.network_namespace.is_none() {
                return refuse(
                    "would change the node, because the container uses the node's network",
                    "set it on the node, or remove `network_mode: host`",
                );
            }
        } else if is_ipc {
            if input.spec.host_namespaces.ipc {
                return refuse(
                    "would change the node, because the container uses the node's IPC namespace",
                    "set it on the node, or remove `ipc: host`",
                );
            }
        } else {
            return refuse(
                "exists only once for the whole node",
                "set it on the nodes, in /etc/sysctl.d; containers can have parameters in net. and fs.mqueue., and \
                 kernel.msg*, kernel.sem and kernel.shm*",
            );
        }
        parameters.insert(name, value.clone());
    }
    Ok(parameters)
}
