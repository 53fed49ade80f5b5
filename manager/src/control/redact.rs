//! Hides the values that viewers and operators may not see: the environment, and other settings that often contain
//! passwords. Names of variables and options stay.

use super::Control;
use api::model::is_folder;
use api::proto::{
    self, BackupOptions, ContainerSpec, ListServicesReply, ListStacksReply, ListVolumesReply,
    MountOptions, ServiceSpec, TaskTemplate,
};
use api::state::State;
use rpc::auth::HIDDEN;
use std::collections::BTreeMap;
use std::path::Path;

pub fn service(control: &Control, mut service: proto::Service) -> proto::Service {
    if !control.principal.sees_values() {
        hide_service(&mut service, &mut Vec::new());
    }
    service
}

pub fn services(control: &Control, mut reply: ListServicesReply) -> ListServicesReply {
    if !control.principal.sees_values() {
        let rows = reply.services.iter_mut();
        rows.flat_map(|row| &mut row.service)
            .for_each(|it| hide_service(it, &mut Vec::new()));
    }
    reply
}

pub fn stacks(control: &Control, mut reply: ListStacksReply) -> ListStacksReply {
    if !control.principal.sees_values() {
        let stacks = reply.stacks.iter_mut().flat_map(|row| &mut row.stack);
        let policies = stacks.flat_map(|stack| stack.policies.values_mut());
        policies.for_each(|it| hide_policy(it, &mut Vec::new()));
    }
    reply
}

pub fn volumes(control: &Control, mut reply: ListVolumesReply) -> ListVolumesReply {
    if !control.principal.sees_values() {
        // The option `device` of a volume makes its folder a row of its own.
        let hidden = control.read_own(values);
        reply.volumes.retain(|row| {
            !row.volume
                .iter()
                .any(|volume| is_hidden_folder(&volume.name, &hidden))
        });
        for volume in reply.volumes.iter_mut().flat_map(|row| &mut row.volume) {
            hide_options(&mut volume.options, &mut Vec::new());
        }
    }
    reply
}

fn is_hidden_folder(name: &str, hidden: &[String]) -> bool {
    is_folder(name)
        && hidden
            .iter()
            .any(|value| Path::new(value) == Path::new(name))
}

/// Returns all values that are hidden in the services and policies of a state.
pub(super) fn values(state: &State) -> Vec<String> {
    let mut found = Vec::new();
    for spec in state.kept_specs() {
        hide_spec(&mut spec.into(), &mut found);
    }
    for (_, policy) in state.all_policies() {
        hide_policy(&mut policy.into(), &mut found);
    }
    found
}

// Each pattern below names all fields, so that a new one doesn't compile without a decision. `_` is for those that all may see.
// The hidden values are added to `found`.

fn hide_service(service: &mut proto::Service, found: &mut Vec<String>) {
    let specs = service.spec.iter_mut().chain(&mut service.previous);
    specs.for_each(|it| hide_spec(it, found));
}

fn hide_policy(policy: &mut proto::VolumePolicy, found: &mut Vec<String>) {
    let scheduled = policy
        .backup
        .iter_mut()
        .flat_map(|backup| &mut backup.options);
    for options in scheduled.chain(&mut policy.ended_backup) {
        #[rustfmt::skip]
        let BackupOptions { before, after, dump, load, check, service: _, timeout_ms: _, stop: _, max_pause_ms: _, archive_every_ms: _, binds: _ } = options;
        for words in [before, after, dump, load, check] {
            hide_words(words, 0, found);
        }
    }
}

fn hide_spec(spec: &mut ServiceSpec, found: &mut Vec<String>) {
    #[rustfmt::skip]
    let ServiceSpec {
        docker_form, registry_auth, template, name: _, stack: _, labels: _, mode: _, endpoint_mode: _, ports: _, ingress_ports: _,
        port_access: _, routes: _, depends_on: _, update: _, rollback: _, job: _, gives_up: _, may_finish: _, schedule: _, addresses: _,
        max_concurrent: _, platforms: _, variables: _, container_name: _, expose: _,
    } = spec;
    // The form repeats parts of the spec as Docker's client wrote them.
    (*docker_form, *registry_auth) = (None, None);
    for template in template.iter_mut() {
        #[rustfmt::skip]
        let TaskTemplate {
            container, restart: _, constraints: _, networks: _, force: _, payloads: _, disconnect: _, network_mode: _, spread: _,
            max_replicas_per_node: _, ignore_volumes: _, one_off: _,
        } = template;
        container
            .iter_mut()
            .for_each(|it| hide_container(it, found));
    }
}

fn hide_container(container: &mut ContainerSpec, found: &mut Vec<String>) {
    #[rustfmt::skip]
    let ContainerSpec {
        env, entrypoint, command, healthcheck, logging, mounts,
        image: _, pinned_image: _, assets: _, labels: _, working_dir: _, user: _, group_add: _, hostname: _, domainname: _, extra_hosts: _,
        dns: _, tty: _, stdin_open: _, read_only: _, init: _, shm_size: _, ulimits: _, sysctls: _, cap_add: _, cap_drop: _,
        privileged: _, devices: _, device_requests: _, device_cgroup_rules: _, security: _, host_namespaces: _, pid_service: _,
        ipc_service: _, cgroup_parent: _, oom_score_adj: _, stop_signal: _, stop_grace_ms: _, resources: _, platform: _,
        pull_policy: _,
    } = container;
    for variable in env {
        if let Some((name, value)) = variable.split_once('=') {
            found.push(value.to_owned());
            *variable = format!("{name}={HIDDEN}");
        }
    }
    // Compose puts the values of variables into command lines, too.
    for line in entrypoint.iter_mut().chain(command) {
        hide_words(&mut line.values, 0, found);
    }
    if let Some(check) = healthcheck {
        // The first word is CMD, CMD-SHELL or NONE.
        hide_words(&mut check.test, 1, found);
    }
    if let Some(logging) = logging {
        hide_options(&mut logging.options, found);
    }
    for options in mounts.iter_mut().flat_map(|mount| &mut mount.options) {
        #[rustfmt::skip]
        let MountOptions { driver_opts, subpath: _, no_copy: _, propagation: _, create_source: _, labels: _, project: _, driver: _ } = options;
        hide_options(driver_opts, found);
    }
}

fn hide_words(words: &mut Vec<String>, kept: usize, found: &mut Vec<String>) {
    if words.len() > kept {
        found.extend(words.drain(kept..));
        words.push(HIDDEN.to_owned());
    }
}

fn hide_options(options: &mut BTreeMap<String, String>, found: &mut Vec<String>) {
    for value in options.values_mut() {
        // An error may name one part of `addr=nas,password=x`, or the host of a URL.
        let parts = value.split(',').map(|it| {
            it.split_once('=')
                .or(it.split_once("://"))
                .map_or(it, |it| it.1)
        });
        found.extend(parts.map(str::to_owned));
        found.push(std::mem::replace(value, HIDDEN.to_owned()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_value_of_the_current_or_the_previous_spec_remains() {
        let words = || vec!["CMD".to_owned(), "planted".to_owned()];
        let options = || BTreeMap::from([("token".to_owned(), "planted".to_owned())]);
        let container = ContainerSpec {
            image: "redis:7".into(),
            env: vec!["KEY=planted=planted".into(), "UNSET".into()],
            entrypoint: Some(proto::StringList { values: words() }),
            command: Some(proto::StringList { values: words() }),
            healthcheck: Some(proto::HealthCheck {
                test: words(),
                ..Default::default()
            }),
            logging: Some(proto::LogSettings {
                driver: "gelf".into(),
                options: options(),
            }),
            mounts: vec![proto::Mount {
                options: Some(proto::MountOptions {
                    driver_opts: options(),
                    ..Default::default()
                }),
                ..Default::default()
            }],
            ..Default::default()
        };
        let spec = ServiceSpec {
            template: Some(proto::TaskTemplate {
                container: Some(container),
                ..Default::default()
            }),
            docker_form: Some(proto::DockerForm {
                spelling: "planted".into(),
                based_on: 1,
            }),
            ..Default::default()
        };
        let mut service = proto::Service {
            spec: Some(spec.clone()),
            previous: Some(spec),
            ..Default::default()
        };
        hide_service(&mut service, &mut Vec::new());
        let shown = format!("{service:?}");
        assert!(!shown.contains("planted"), "{shown}");
        for kept in ["redis:7", "KEY=(hidden)", "UNSET", "token"] {
            assert!(shown.contains(kept), "{kept}: {shown}");
        }
    }
}
