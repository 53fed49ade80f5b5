//! Names the place that applies each setting of a container, so that a new field doesn't compile until it has one.

use api::model::{
    ContainerSpec, DnsSettings, HealthCheck, HostNamespaces, LogSettings, Resources,
    SecurityOptions, TaskTemplate,
};

#[rustfmt::skip]
const _: fn(TaskTemplate, HealthCheck) = |template, check| {
    let TaskTemplate {
        container,
        // The supervisor.
        restart: _, network_mode: _, networks: _, payloads: _, disconnect: _, one_off: _,
        // Only the managers.
        placement: _, force: _,
    } = template;
    let ContainerSpec {
        // The supervisor.
        image: _, pinned_image: _, assets: _, platform: _, pull_policy: _, labels: _, pid_service: _, ipc_service: _,
        // `Launch`.
        mounts: _, user: _, group_add: _, device_requests: _,
        // `shim_spec` and `oci_config`.
        tty: _, stdin_open: _, init: _, stop_signal: _, stop_grace_ms: _, cgroup_parent: _, read_only: _, hostname: _, domainname: _,
        // `process`, `capabilities` and `limits`.
        entrypoint: _, command: _, env: _, working_dir: _, cap_add: _, cap_drop: _, privileged: _, ulimits: _, oom_score_adj: _,
        // `system_mounts` and `devices`.
        shm_size: _, devices: _, device_cgroup_rules: _,
        // `etc_files`.
        extra_hosts: _, dns: DnsSettings { servers: _, search: _, options: _ },
        // `namespaces`.
        sysctls: _, host_namespaces: HostNamespaces { pid: _, ipc: _, uts: _, cgroup: _ },
        // `seccomp`, `process`, `apparmor` and `confinement`.
        security: SecurityOptions { seccomp: _, no_new_privileges: _, apparmor: _, selinux: _, unmask_paths: _ },
        // `resources`, and the managers for reservations.
        resources: Resources {
            nano_cpus_max: _, memory_bytes_max: _, pids_max: _, nano_cpus_reserved: _, memory_bytes_reserved: _, generic: _,
            cpu_shares: _, cpuset: _, memory_swap_bytes_max: _, memory_swappiness: _, oom_kill_disable: _,
        },
        // `logging`.
        logging: LogSettings { driver: _, options: _ },
        healthcheck: _,
    } = container;
    // `health`.
    let HealthCheck { test: _, interval_ms: _, timeout_ms: _, start_period_ms: _, start_interval_ms: _, retries: _ } = check;
};
