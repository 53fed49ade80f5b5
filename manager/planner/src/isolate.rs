//! The settings that a temporary container loses when it is made from a service.
//!
//! Each struct is taken apart without `..`, so a new setting doesn't compile until its fate is decided here. A setting with `_`
//! stays. The callers choose the command, the mounts and the networks.

use api::model::{
    BACKGROUND_LABEL, ContainerSpec, HealthCheck, LogSettings, Resources, RestartCondition,
    RestartPolicy, TaskTemplate,
};

/// Reason for a temporary container.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    /// A one-off command, beside the service and with its data.
    Command,
    /// A service of a clone or a restore test. `clone::close` refuses one whose remaining settings reach the node.
    Clone,
    /// The database that loads a dump into an empty volume. It is no task, and has no network.
    DumpLoader,
}

/// Resets the settings that don't suit the purpose.
pub fn isolate(template: &mut TaskTemplate, purpose: Purpose) {
    let TaskTemplate {
        container,
        restart,
        placement,
        networks,
        force,
        disconnect,
        network_mode: _,
        payloads: _,
        one_off: _,
    } = template;
    isolate_container(container, purpose);
    match purpose {
        Purpose::Command => {
            *restart = RestartPolicy {
                condition: RestartCondition::None,
                ..RestartPolicy::default()
            };
            placement.ignore_volumes = false;
            for network in networks {
                network.aliases.clear();
            }
        }
        Purpose::Clone => {
            reset(disconnect);
            reset(force);
            placement.ignore_volumes = false;
            container.make_background();
        }
        Purpose::DumpLoader => {}
    }
}

fn isolate_container(container: &mut ContainerSpec, purpose: Purpose) {
    let ContainerSpec {
        labels,
        logging,
        healthcheck,
        cgroup_parent,
        read_only,
        tty,
        host_namespaces,
        pid_service,
        ipc_service,
        resources,
        assets,
        image: _,
        pinned_image: _,
        entrypoint: _,
        command: _,
        env: _,
        mounts: _,
        working_dir: _,
        user: _,
        group_add: _,
        hostname: _,
        domainname: _,
        extra_hosts: _,
        dns: _,
        stdin_open: _,
        init: _,
        shm_size: _,
        ulimits: _,
        sysctls: _,
        cap_add: _,
        cap_drop: _,
        privileged: _,
        devices: _,
        device_requests: _,
        device_cgroup_rules: _,
        security: _,
        oom_score_adj: _,
        stop_signal: _,
        stop_grace_ms: _,
        platform: _,
        pull_policy: _,
    } = container;

    // No browser has a page of this container's predecessor.
    assets.clear();
    // A proxy that finds its back ends by their labels would send requests to the container.
    labels.retain(|key, _| key == BACKGROUND_LABEL);
    release_reservations(resources, purpose);
    match purpose {
        Purpose::Command => {
            *logging = LogSettings {
                driver: "none".into(),
                ..LogSettings::default()
            };
            *healthcheck = Some(HealthCheck {
                test: vec!["NONE".into()],
                ..HealthCheck::default()
            });
        }
        Purpose::Clone => {
            reset(logging);
            reset(cgroup_parent);
        }
        Purpose::DumpLoader => {
            reset(logging);
            reset(read_only);
            reset(tty);
            reset(host_namespaces);
            reset(pid_service);
            reset(ipc_service);
        }
    }
}

/// Keeps the limits. The node with the data may have no capacity for a second reservation.
fn release_reservations(resources: &mut Resources, purpose: Purpose) {
    let Resources {
        nano_cpus_reserved,
        memory_bytes_reserved,
        generic,
        cpuset,
        nano_cpus_max: _,
        memory_bytes_max: _,
        pids_max: _,
        cpu_shares: _,
        memory_swap_bytes_max: _,
        memory_swappiness: _,
        oom_kill_disable: _,
    } = resources;
    reset(nano_cpus_reserved);
    reset(memory_bytes_reserved);
    if purpose == Purpose::Clone {
        reset(generic);
        reset(cpuset);
    }
}

fn reset<T: Default>(setting: &mut T) {
    *setting = T::default();
}

#[cfg(test)]
mod tests {
    use super::*;
    use support::background::{CPU_SHARES, OOM_SCORE_ADJ};

    #[test]
    fn only_a_clone_and_its_commands_are_background_work() {
        let mut template = TaskTemplate::default();
        template.container.oom_score_adj = Some(OOM_SCORE_ADJ);
        template.container.resources.cpu_shares = Some(CPU_SHARES);
        isolate(&mut template, Purpose::Command);
        assert!(!template.container.is_background());

        isolate(&mut template, Purpose::Clone);
        isolate(&mut template, Purpose::Command);
        assert!(template.container.is_background());
    }
}
