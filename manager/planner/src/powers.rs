//! Finds the services that have root access to their node.

use crate::shared_names::volumes::may_be_same;
use api::model::{MountSource, NetworkMode, TaskTemplate};
use api::state::State;
use std::collections::BTreeSet;

/// Returns the names of the named volumes that a task mounts. They may contain templates.
pub fn volumes(template: &TaskTemplate) -> impl Iterator<Item = &str> {
    let mounts = template.container.mounts.iter();
    mounts.filter_map(|mount| match &mount.source {
        MountSource::Volume(name) => Some(name.as_str()),
        _ => None,
    })
}

/// Named volumes and network namespaces that pass power on to each task that uses them.
#[derive(Debug, Clone, Default)]
pub struct Powers {
    /// Volumes of tasks with power, which may have their sockets and programs there.
    shared: BTreeSet<String>,
    /// Volumes that were created with driver options, such as a bind of a path.
    pub with_options: BTreeSet<String>,
    /// Services whose network namespace a task with power joins, and may listen in.
    joined: BTreeSet<String>,
}

impl Powers {
    /// Returns the volumes of the cluster's services, also those that a rollback would bring back.
    pub fn of_cluster(state: &State) -> Self {
        let mut powers = Self::default();
        let services = state.services_with_power();
        powers.add(services.flat_map(|service| service.templates()));
        powers
    }

    /// Adds the volumes of further services.
    pub fn add<'t>(&mut self, templates: impl IntoIterator<Item = &'t TaskTemplate>) {
        for template in templates {
            if template.power().is_some() {
                self.shared.extend(volumes(template).map(str::to_owned));
            }
            if let Some(host) = template.host_service() {
                let mut alone = template.clone();
                if matches!(alone.network_mode, NetworkMode::Service(_)) {
                    alone.network_mode = NetworkMode::None;
                }
                (alone.container.pid_service, alone.container.ipc_service) = (None, None);
                // Shared processes show their files in /proc, whatever power those may have.
                if alone.power().is_some() || template.container.pid_service.is_some() {
                    self.joined.insert(host.to_owned());
                }
            }
        }
    }

    /// Returns the power of a service's task, as the predicate of a sentence about it.
    pub fn of(&self, service: &str, template: &TaskTemplate) -> Option<&'static str> {
        let mounts_any = |names: &BTreeSet<String>| {
            volumes(template).any(|own| names.iter().any(|name| may_be_same(own, name)))
        };
        template.power().or_else(|| {
            if mounts_any(&self.with_options) {
                Some("mounts a volume with driver options")
            } else if self.joined.contains(service) {
                Some("shares its network with a service that has power over its node")
            } else {
                mounts_any(&self.shared)
                    .then_some("shares a volume with a service that has power over its node")
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{apply, mount, service, state_of};
    use api::model::Device;
    use api::state::Op;

    fn with(change: impl FnOnce(&mut TaskTemplate)) -> TaskTemplate {
        let mut template = TaskTemplate::default();
        change(&mut template);
        template
    }

    fn with_volume(name: &str) -> TaskTemplate {
        with(|t| t.container.mounts = vec![mount(MountSource::Volume(name.into()))])
    }

    #[test]
    fn a_service_whose_processes_are_shared_has_power() {
        let (app, mut powers) = (TaskTemplate::default(), Powers::default());
        assert_eq!(powers.of("app", &app), None);
        powers.add([&with(|t| t.container.pid_service = Some("app".into()))]);
        assert!(powers.of("app", &app).is_some());
    }

    #[test]
    fn each_way_out_of_a_container_is_a_power() {
        let ways: [fn(&mut TaskTemplate); 16] = [
            |t| t.container.privileged = true,
            |t| t.container.mounts = vec![mount(MountSource::Bind("/run/docker.sock".into()))],
            |t| {
                t.container.mounts = vec![mount(MountSource::Volume("etc".into()))];
                t.container.mounts[0].options.driver_opts = [("o".into(), "bind".into())].into();
            },
            |t| t.container.devices = vec![Device::default()],
            |t| t.container.device_cgroup_rules = vec!["b 8:* rwm".into()],
            |t| t.container.cap_add = vec!["SYS_ADMIN".into()],
            |t| t.container.host_namespaces.pid = true,
            |t| t.container.host_namespaces.ipc = true,
            |t| t.container.host_namespaces.uts = true,
            |t| t.container.host_namespaces.cgroup = true,
            |t| t.network_mode = NetworkMode::Host,
            |t| t.network_mode = NetworkMode::Service("vpn".into()),
            |t| t.container.security.seccomp = Some("unconfined".into()),
            |t| t.container.security.apparmor = Some("unconfined".into()),
            |t| t.container.security.selinux = vec!["disable".into()],
            |t| t.container.security.unmask_paths = true,
        ];
        for (number, way) in ways.into_iter().enumerate() {
            assert!(with(way).power().is_some(), "way {number}");
        }
        let harmless = with(|t| {
            let sources = [
                MountSource::Volume("data".into()),
                MountSource::Anonymous,
                MountSource::Tmpfs(vec![]),
            ];
            t.container.mounts = sources.map(mount).into();
            t.container.cap_drop = vec!["ALL".into()];
            t.container.security.no_new_privileges = true;
            t.network_mode = NetworkMode::None;
        });
        assert_eq!(harmless.power(), None);
    }

    #[test]
    fn a_service_has_power_while_a_rollback_can_bring_it_back() {
        let mut agent = service(1, "agent");
        let (id, harmless) = (agent.id, agent.spec.clone());
        agent.spec.template.container.privileged = true;
        let services = [agent, service(2, "web")];
        let mut state = state_of(services.map(|new| Op::CreateService(Box::new(new))).into());
        let with_power = |state: &State| Vec::from_iter(state.services_with_power().map(|s| s.id));
        assert_eq!(with_power(&state), [id]);
        let update = Op::UpdateService {
            id,
            spec: Box::new(harmless),
            vips: state.services()[&id].vips.clone(),
            at_revision: state.services()[&id].meta.revision,
            update: None,
        };
        apply(&mut state, vec![update]);
        assert_eq!(with_power(&state), [id]);
        apply(&mut state, vec![Op::RemoveService(id)]);
        apply(
            &mut state,
            vec![Op::CreateService(Box::new(service(1, "agent")))],
        );
        assert_eq!(with_power(&state), []);
    }

    #[test]
    fn a_volume_passes_power_on() {
        let mut privileged = with_volume("sockets");
        privileged.container.privileged = true;
        let mut powers = Powers::default();
        powers.add([&privileged, &with_volume("data")]);
        powers.with_options.insert("disk-1".into());
        for (name, has_power) in [
            ("sockets", true),
            ("disk-1", true),
            ("disk-{{.Task.Slot}}", true),
            ("data", false),
            ("data-{{.Task.Slot}}", false),
        ] {
            assert_eq!(
                powers.of("app", &with_volume(name)).is_some(),
                has_power,
                "{name}"
            );
        }
    }

    #[test]
    fn a_task_with_power_passes_it_to_the_service_whose_network_it_joins() {
        for privileged in [false, true] {
            let mut joiner = TaskTemplate {
                network_mode: NetworkMode::Service("app".into()),
                ..TaskTemplate::default()
            };
            joiner.container.privileged = privileged;
            let mut powers = Powers::default();
            powers.add([&joiner]);
            assert_eq!(
                powers.of("app", &TaskTemplate::default()).is_some(),
                privileged
            );
        }
    }
}
