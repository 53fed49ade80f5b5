//! `pid:` and `ipc:` with `service:NAME`.

use super::Scope;
use super::depends_on::Dependencies;
use crate::field::{Field, Report};
use crate::keys;
use api::model::TaskTemplate;
use api::yaml::shorten;

/// Returns the name in a value such as `service:db` or `container:db`.
pub(super) fn other_service<'n>(key: &Field<'n>) -> Option<&'n str> {
    let text = key.node.value.text()?;
    text.strip_prefix("service:")
        .or_else(|| text.strip_prefix("container:"))
}

/// Reads both keys, after `network_mode:`. Returns the other service, which has to start first.
pub(super) fn read<'n>(
    scope: &Scope<'_, 'n>,
    own: &str,
    fields: &[Field<'n>],
    template: &mut TaskTemplate,
    report: &mut Report<'_>,
) -> Dependencies<'n> {
    let mut services = Dependencies::new();
    for key in fields.iter().filter(|key| matches!(key.key, "pid" | "ipc")) {
        let Some(name) = other_service(key) else {
            continue;
        };
        let Some(found) = scope.services.find(name) else {
            let cure = match keys::nearest(name, &scope.services.keys) {
                Some(near) => format!("did you mean {near}?"),
                None => "use service:NAME with a service of this file".into(),
            };
            let problem = format!("there is no service {:?} in this file", shorten(name));
            report.refuse_with(key, problem, cure);
            continue;
        };
        let full = scope.full_name(found);
        if found == own {
            report.refuse_with(
                key,
                "a service can't join its own namespace",
                "remove this key",
            );
        } else if template.host_service().is_some_and(|host| host != full) {
            report.refuse_with(
                key,
                "network_mode, pid and ipc name different services, which may run on different nodes",
                "name the same service in all of them",
            );
        } else {
            match key.key {
                "pid" => template.container.pid_service = Some(full),
                _ => template.container.ipc_service = Some(full),
            }
            services.push((found, key.clone()));
        }
    }
    services
}
