//! The images that a service ran before a task's. Nodes take the files of `x-assets` from them, and compare them with volumes.

use api::model::{ContainerSpec, LEVEL_0_6, ReleaseResult, Service, Task};
use api::state::State;

/// Largest number of images that are not from a release that worked. A failed release serves pages for some seconds, too.
const UNPROVEN_MAX: usize = 2;

/// Returns the other images of a task's service, from the newest back to that of a release that worked.
#[must_use]
pub fn of_task(state: &State, task: &Task) -> Vec<ContainerSpec> {
    match (state.services().get(&task.service), state.template(task)) {
        (Some(service), Some(template)) if state.level() >= LEVEL_0_6 => {
            other_images(state, service, &template.container)
        }
        _ => Vec::new(),
    }
}

fn other_images(state: &State, service: &Service, own: &ContainerSpec) -> Vec<ContainerSpec> {
    let mut images = Vec::new();
    // `service update` makes no release.
    if let Some(previous) = &service.previous
        && is_other_build(&previous.template.container, own)
    {
        add(&mut images, &previous.template.container);
    }
    let releases = service
        .spec
        .stack
        .iter()
        .flat_map(|stack| state.applied_releases(stack));
    for release in releases {
        let Some(spec) = release.service(&service.spec.name) else {
            continue;
        };
        let container = &spec.template.container;
        if !is_other_build(container, own) {
            continue;
        }
        if release.result == ReleaseResult::Succeeded {
            add(&mut images, container);
            break;
        }
        if images.len() < UNPROVEN_MAX {
            add(&mut images, container);
        }
    }
    images
}

fn is_other_build(container: &ContainerSpec, own: &ContainerSpec) -> bool {
    match (&container.pinned_image, &own.pinned_image) {
        (Some(build), Some(own)) => !build.is_same(own),
        (Some(_), None) => true,
        (None, _) => container.image.contains('@') && container.image != own.image,
    }
}

fn add(images: &mut Vec<ContainerSpec>, container: &ContainerSpec) {
    if images.iter().all(|known| is_other_build(container, known)) {
        images.push(ContainerSpec {
            image: container.image.clone(),
            pinned_image: container.pinned_image.clone(),
            pull_policy: container.pull_policy,
            ..ContainerSpec::default()
        });
    }
}
