//! Images that a strict worker may locate: those of its tasks, and those that the leader is telling it to fetch.

use super::origin::key;
use api::model::{ContainerSpec, NodeId, RegistryAuth, Task};
use api::state::State;
use std::sync::{Arc, Mutex, PoisonError, Weak};

type Permission = (NodeId, ContainerSpec, Option<RegistryAuth>);
/// Permission of a node to locate a container's image, and to pull it with a login, until it is dropped.
pub type Grant = Arc<Permission>;

/// Grants in use.
#[derive(Default)]
pub struct Grants(Mutex<Vec<Weak<Permission>>>);

impl Grants {
    pub fn add(
        &self,
        node: NodeId,
        container: &ContainerSpec,
        login: Option<&RegistryAuth>,
    ) -> Grant {
        let grant = Arc::new((node, container.clone(), login.cloned()));
        let mut grants = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        grants.retain(|grant| grant.strong_count() > 0);
        grants.push(Arc::downgrade(&grant));
        grant
    }

    /// Returns the login with which a node is to pull the image with this name or id.
    pub fn login(&self, node: NodeId, name: &str) -> Option<RegistryAuth> {
        let grants = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let own = grants.iter().filter_map(Weak::upgrade);
        let mut own = own.filter(|grant| grant.0 == node && is_image_of(&grant.1, name));
        own.find_map(|grant| grant.2.clone())
    }

    /// Returns whether a strict worker may locate the image with this name or id.
    pub fn allow(&self, state: &State, worker: NodeId, name: &str) -> bool {
        let grants = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let mut grants = grants.iter().filter_map(Weak::upgrade);
        let mut tasks = state
            .tasks_of_node(worker)
            .filter(|task| !task.status.state.is_ended());
        grants.any(|grant| grant.0 == worker && is_image_of(&grant.1, name))
            || tasks.any(|task| needs_image(state, task, name))
    }
}

fn needs_image(state: &State, task: &Task, name: &str) -> bool {
    let Some(template) = state.template(task) else {
        return false;
    };
    if is_image_of(&template.container, name) {
        return true;
    }
    !template.container.assets.is_empty()
        && super::earlier::of_task(state, task)
            .iter()
            .any(|earlier| is_image_of(earlier, name))
}

fn is_image_of(container: &ContainerSpec, name: &str) -> bool {
    let name = key(name);
    let is_pinned = container
        .pinned_image
        .as_ref()
        .is_some_and(|pin| pin.id == name || pin.digest.as_ref() == Some(&name));
    is_pinned || key(&container.image) == name
}
