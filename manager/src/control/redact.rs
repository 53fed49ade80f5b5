//! Hides the values that viewers and operators may not see: the environment, and other settings that often contain
//! passwords. Names of variables and options stay.

use super::Control;
use api::proto::{
    self, ContainerSpec, ListServicesReply, ListStacksReply, ListVolumesReply, ServiceSpec,
};
use rpc::auth::HIDDEN;
use std::collections::BTreeMap;

pub fn service(control: &Control, mut service: proto::Service) -> proto::Service {
    if !control.principal.sees_values() {
        hide_service(&mut service);
    }
    service
}

pub fn services(control: &Control, mut reply: ListServicesReply) -> ListServicesReply {
    if !control.principal.sees_values() {
        let rows = reply.services.iter_mut();
        rows.flat_map(|row| &mut row.service).for_each(hide_service);
    }
    reply
}

pub fn stacks(control: &Control, mut reply: ListStacksReply) -> ListStacksReply {
    if !control.principal.sees_values() {
        let stacks = reply.stacks.iter_mut().flat_map(|row| &mut row.stack);
        let policies = stacks.flat_map(|stack| stack.policies.values_mut());
        for options in policies.filter_map(|policy| policy.backup.as_mut()?.options.as_mut()) {
            hide_words(&mut options.before, 0);
            hide_words(&mut options.after, 0);
            hide_words(&mut options.dump, 0);
        }
    }
    reply
}

pub fn volumes(control: &Control, mut reply: ListVolumesReply) -> ListVolumesReply {
    if !control.principal.sees_values() {
        for volume in reply.volumes.iter_mut().flat_map(|row| &mut row.volume) {
            hide_options(&mut volume.options);
        }
    }
    reply
}

fn hide_service(service: &mut proto::Service) {
    let specs = service.spec.iter_mut().chain(&mut service.previous);
    specs.for_each(hide_spec);
}

fn hide_spec(spec: &mut ServiceSpec) {
    // It repeats parts of the spec as Docker's client wrote them.
    spec.docker_form = None;
    let templates = spec.template.iter_mut();
    templates
        .flat_map(|template| &mut template.container)
        .for_each(hide_container);
}

fn hide_container(container: &mut ContainerSpec) {
    for variable in &mut container.env {
        if let Some((name, _)) = variable.split_once('=') {
            *variable = format!("{name}={HIDDEN}");
        }
    }
    // Compose puts the values of variables into command lines, too.
    for line in container
        .entrypoint
        .iter_mut()
        .chain(&mut container.command)
    {
        hide_words(&mut line.values, 0);
    }
    if let Some(check) = &mut container.healthcheck {
        // The first word is CMD, CMD-SHELL or NONE.
        hide_words(&mut check.test, 1);
    }
    if let Some(logging) = &mut container.logging {
        hide_options(&mut logging.options);
    }
    for options in container
        .mounts
        .iter_mut()
        .flat_map(|mount| &mut mount.options)
    {
        hide_options(&mut options.driver_opts);
    }
}

fn hide_words(words: &mut Vec<String>, kept: usize) {
    if words.len() > kept {
        words.truncate(kept);
        words.push(HIDDEN.to_owned());
    }
}

fn hide_options(options: &mut BTreeMap<String, String>) {
    for value in options.values_mut() {
        *value = HIDDEN.to_owned();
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
        hide_service(&mut service);
        let shown = format!("{service:?}");
        assert!(!shown.contains("planted"), "{shown}");
        for kept in ["redis:7", "KEY=(hidden)", "UNSET", "token"] {
            assert!(shown.contains(kept), "{kept}: {shown}");
        }
    }
}
