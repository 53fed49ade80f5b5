//! The checks. They judge what containers mount, what jobs copy and what the user reads, never `protection` itself.

pub mod data;
pub mod doctor;
pub mod protection;
pub mod releases;

use api::model::{Mount, MountSource};
use api::state::State;

/// Returns the volume or folder of a mount.
fn source(mount: &Mount) -> Option<&str> {
    match &mount.source {
        MountSource::Volume(name) | MountSource::Bind(name) => Some(name),
        MountSource::Anonymous | MountSource::Tmpfs(_) => None,
    }
}

/// Returns the mounts of a volume or folder in the configurations of all services.
pub fn mounts_of<'a>(state: &'a State, name: &'a str) -> impl Iterator<Item = &'a Mount> {
    let services = state.services().values();
    let mounts = services.flat_map(|it| &it.spec.template.container.mounts);
    mounts.filter(move |it| source(it) == Some(name))
}
