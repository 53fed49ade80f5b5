//! Finds the settings of an override file that suit a developer's laptop, and rarely a server.

use crate::output::few;
use api::model::{Message, MountSource, ServiceSpec, StackSpec};
use api::text::shell_word;
use api::warning;
use std::path::Path;

/// A stack as a file describes it.
pub struct Described<'a> {
    pub file: &'a Path,
    pub stack: &'a StackSpec,
}

/// Returns the warning about an override file that opens ports, or mounts the project into a built image.
pub fn warning(main: &Described<'_>, overridden: &Described<'_>) -> Option<Message> {
    let absent = ServiceSpec::default();
    let mut effects = Vec::new();
    for (name, service) in &overridden.stack.services {
        let before = main
            .stack
            .services
            .get(name)
            .map_or(&absent, |before| &before.spec);
        effects.extend(opened_ports(before, &service.spec));
        if service.is_built {
            effects.extend(mounted_folders(before, &service.spec));
        }
    }
    if effects.is_empty() {
        return None;
    }
    let effects = few(effects.iter().map(String::as_str));
    let main_file = main.file.display().to_string();
    Some(warning!(
        "{} {effects}", overridden.file.display();
        "if that file is for development, deploy with -c {}", shell_word(&main_file)
    ))
}

fn opened_ports(before: &ServiceSpec, after: &ServiceSpec) -> Vec<String> {
    after
        .published()
        .filter(|port| !before.published().any(|known| known == *port))
        .map(|(port, _)| format!("publishes port {} of {}", port.target, after.name))
        .collect()
}

fn mounted_folders(before: &ServiceSpec, after: &ServiceSpec) -> Vec<String> {
    let mut effects = Vec::new();
    for mount in &after.template.container.mounts {
        if let MountSource::Bind(path) = &mount.source
            && let Some(project) = &mount.options.project
            && Path::new(path).is_dir()
            && !before.template.container.mounts.contains(mount)
        {
            effects.push(format!(
                "mounts {} over {} of {}",
                project.written, mount.target, after.name
            ));
        }
    }
    effects
}
