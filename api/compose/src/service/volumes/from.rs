//! `volumes_from:`, the volumes of another service at the same paths.

use super::read;
use crate::field::{Field, Report};
use crate::keys;
use crate::service::Scope;
use crate::service::depends_on::Dependencies;
use api::model::{Mount, MountSource};
use api::yaml::shorten;

/// Reads a list of `SERVICE[:ro|rw]`. Returns the mounts, and the services, which have to start first.
pub(in crate::service) fn read_from<'n>(
    scope: &Scope<'_, 'n>,
    field: &Field<'n>,
    report: &mut Report<'_>,
) -> (Vec<Mount>, Dependencies<'n>) {
    let (mut mounts, mut targets) = (Vec::new(), Dependencies::new());
    for item in field
        .items(report, "a list of services")
        .unwrap_or_default()
    {
        let Some(text) = item.text(report, "a service, or SERVICE:ro") else {
            continue;
        };
        let name = text.strip_prefix("container:").unwrap_or(text);
        let (name, read_only) = match name.rsplit_once(':') {
            Some((name, "ro")) => (name, true),
            Some((name, "rw")) => (name, false),
            _ => (name, false),
        };
        let Some(key) = scope.services.find(name) else {
            let cure = match keys::nearest(name, &scope.services.keys) {
                Some(near) => format!("did you mean {near}?"),
                None => "list the volumes under volumes:".into(),
            };
            let problem = format!("there is no service {:?} in this file", shorten(name));
            report.refuse_with(&item, problem, cure);
            continue;
        };
        let Some(volumes) = scope.services.volumes(key) else {
            targets.push((key, item));
            continue;
        };
        for mut mount in read(scope, &volumes, report) {
            if mount.source == MountSource::Anonymous {
                report.refuse_with(
                    &item,
                    format!(
                        "the volume {:?} of the service {:?} has no name, so its data can't be shared",
                        shorten(&mount.target),
                        shorten(key)
                    ),
                    "declare a volume under volumes:, and use its name there",
                );
                continue;
            }
            mount.read_only |= read_only;
            mounts.push(mount);
        }
        targets.push((key, item));
    }
    (mounts, targets)
}
