//! Catches a deploy that would replace another project, because both have a folder of the same name, such as `docker`.

use crate::client::Client;
use crate::commands::stack::history;
use crate::{screen, terminal};
use anyhow::{Result, ensure};
use api::model::{StackSpec, repository_of};
use api::proto::{ReleaseImage, ReleaseRow};
use api::text::{few, inert};
use api::{message, warning};
use std::io::{IsTerminal, stderr, stdin};

/// A stack that seems to belong to another project.
#[derive(Debug, PartialEq, Eq)]
struct OtherProject<'a> {
    /// Folder of its last deploy; absent if an earlier version has deployed it.
    folder: Option<&'a str>,
    /// Its services that the deploy would remove, or give another program.
    replaced: Vec<&'a str>,
}

/// Asks on a terminal before a deploy from `folder` replaces another project. A script gets a warning, and goes on.
pub async fn check(client: &Client, spec: &StackSpec, folder: &str, is_plan: bool) -> Result<()> {
    let name = &spec.name;
    // A new stack has no history.
    let releases = history::fetch(client, name)
        .await
        .unwrap_or_default()
        .releases;
    let Some(other) = find(&releases, spec, folder) else {
        return Ok(());
    };
    let origin = match other.folder {
        Some(folder) => format!("was deployed from {}", inert(folder)),
        None => "has other services than this project".to_owned(),
    };
    let replaced = few(other.replaced);
    let problem = format!("stack {name} {origin}, and this deploy replaces {replaced}");
    let advice = "to run both projects, add name: NAME to this Compose file";
    if is_plan {
        screen::remark(warning!("{problem}"; "{advice}"));
    } else if stdin().is_terminal() && stderr().is_terminal() {
        screen::remark(warning!("{problem}"));
        eprint!("Replace them? [y/N] ");
        let is_confirmed = support::task::spawn_blocking(terminal::read_yes).await??;
        ensure!(is_confirmed, message!("nothing was deployed"; "{advice}"));
    } else {
        screen::remark(
            warning!("{problem}"; "{advice}"; "undo this deploy with {command}" => stack_rollback(name)),
        );
    }
    Ok(())
}

/// Compares a deploy with the releases of its stack, the newest first. Unrelated projects may both have a `db` or a `redis`, so
/// from another folder it suffices that most services are replaced.
fn find<'a>(
    releases: &'a [ReleaseRow],
    spec: &StackSpec,
    folder: &str,
) -> Option<OtherProject<'a>> {
    let newest = releases.first()?;
    let current = running_release(releases, newest);
    let known_folder = Some(current.folder.as_str()).filter(|folder| !folder.is_empty());
    if known_folder == Some(folder) || !spec.only.is_empty() {
        return None;
    }
    let replaced: Vec<&str> = current
        .images
        .iter()
        .filter(|old| is_replaced(old, spec))
        .map(|old| old.service.as_str())
        .collect();
    let is_other = match known_folder {
        Some(_) => replaced.len() * 2 >= current.images.len(),
        None => current
            .images
            .iter()
            .all(|old| !spec.services.contains_key(&old.service)),
    };
    (is_other && !replaced.is_empty()).then_some(OtherProject {
        folder: known_folder,
        replaced,
    })
}

/// Returns the deploy whose services run after a release: itself, or the one that it has returned to.
fn running_release<'a>(releases: &'a [ReleaseRow], release: &'a ReleaseRow) -> &'a ReleaseRow {
    let restored = release.returned_to.or(release.restores);
    let earlier = releases
        .iter()
        .find(|earlier| Some(earlier.number) == restored && earlier.number < release.number);
    earlier.map_or(release, |earlier| running_release(releases, earlier))
}

fn is_replaced(old: &ReleaseImage, spec: &StackSpec) -> bool {
    spec.services.get(&old.service).is_none_or(|new| {
        repository_of(&new.spec.template.container.image) != repository_of(&old.image)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use api::model::StackService;

    /// Returns a release whose services are written as `NAME=IMAGE`.
    fn release(number: u32, folder: &str, services: &[&str]) -> ReleaseRow {
        let images = services.iter().map(|service| {
            let (service, image) = service.split_once('=').unwrap();
            ReleaseImage {
                service: service.into(),
                image: image.into(),
                ..ReleaseImage::default()
            }
        });
        ReleaseRow {
            number,
            folder: folder.into(),
            images: images.collect(),
            ..ReleaseRow::default()
        }
    }

    fn stack(services: &[&str]) -> StackSpec {
        let mut stack = StackSpec::default();
        for image in release(0, "", services).images {
            let mut service = StackService::default();
            service.spec.template.container.image = image.image;
            stack.services.insert(image.service, service);
        }
        stack
    }

    #[test]
    fn another_project_is_found_although_both_have_a_database() {
        let releases = [release(
            1,
            "/wiki/docker",
            &["app=wiki:1", "db=postgres:17"],
        )];
        let shop = stack(&["app=shop:1", "db=postgres:17"]);
        let expected = OtherProject {
            folder: Some("/wiki/docker"),
            replaced: vec!["app"],
        };
        assert_eq!(find(&releases, &shop, "/shop/docker"), Some(expected));
    }

    #[test]
    fn the_same_project_may_come_from_another_folder_or_change_completely() {
        let releases = [release(
            1,
            "/wiki/docker",
            &["app=wiki:1", "db=postgres:17"],
        )];
        let newer = stack(&["app=wiki:2", "db=postgres:18"]);
        assert_eq!(find(&releases, &newer, "/ci/docker"), None);
        assert_eq!(
            find(&releases, &stack(&["site=blog:1"]), "/wiki/docker"),
            None
        );
    }

    #[test]
    fn after_a_rollback_the_stack_belongs_to_the_first_project_again() {
        let rollback = ReleaseRow {
            restores: Some(1),
            ..release(3, "", &["app=wiki:1"])
        };
        let releases = [
            rollback,
            release(2, "/shop/docker", &["app=shop:1"]),
            release(1, "/wiki/docker", &["app=wiki:1"]),
        ];
        assert!(find(&releases, &stack(&["app=shop:1"]), "/shop/docker").is_some());
        assert_eq!(
            find(&releases, &stack(&["app=wiki:1"]), "/wiki/docker"),
            None
        );
    }

    #[test]
    fn without_a_known_folder_only_a_stack_without_a_common_service_counts() {
        let releases = [release(1, "", &["app=wiki:1"])];
        assert_eq!(
            find(&releases, &stack(&["app=mirror/wiki:1"]), "/docker"),
            None
        );
        assert!(find(&releases, &stack(&["shop=shop:1"]), "/docker").is_some());
    }
}
