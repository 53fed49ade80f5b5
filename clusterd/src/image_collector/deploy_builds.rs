//! Removes the images that `clusterctl deploy` has built, once no release, task or container uses them.

use api::model::{DEPLOY_BUILD_LABEL, SOURCE_TAG};
use images::{ImageId, ImageInfo, Pruned, Reference, Store};
use jiff::{SignedDuration, Timestamp};

/// Time for which a named build waits for its deploy, which may build further images first.
pub(super) const GRACE: SignedDuration = SignedDuration::from_hours(1);

/// An image that a deploy has built.
struct Build {
    id: ImageId,
    /// Names that the image has now.
    names: Vec<Reference>,
    /// Names that the deploy gave it.
    built_as: Vec<Reference>,
    created: Timestamp,
}

impl Build {
    /// Returns true for a name that the deploy has given, and not a user.
    fn was_built_as(&self, name: &Reference) -> bool {
        self.built_as.iter().any(|own| {
            own == name
                || name.familiar().starts_with(&format!("{}-", own.familiar()))
                    && own.tag() == Some(SOURCE_TAG)
        })
    }
}

fn build(store: &Store, image: ImageInfo) -> Option<Build> {
    let config = store.config_json(image.id).ok()?;
    let label = config["config"]["Labels"][DEPLOY_BUILD_LABEL].as_str()?;
    Some(Build {
        id: image.id,
        names: image.references,
        built_as: label.split(' ').filter_map(|it| it.parse().ok()).collect(),
        created: image.created?.parse().ok()?,
    })
}

/// Returns the unused builds that have lost their names, or that a later build with another tag has replaced. One that a user
/// has given a name stays.
fn unneeded(builds: &[Build], in_use: &[ImageId], built_before: Timestamp) -> Vec<ImageId> {
    let (used, unused): (Vec<_>, Vec<_>) = builds.iter().partition(|it| in_use.contains(&it.id));
    let is_replaced = |build: &Build, name: &Reference| {
        let later = used.iter().filter(|later| later.created > build.created);
        let mut others = later.flat_map(|later| &later.built_as);
        build.created <= built_before
            && build.was_built_as(name)
            && others
                .any(|it| (it.registry(), it.repository()) == (name.registry(), name.repository()))
    };
    let unused = unused.into_iter();
    let unneeded = unused.filter(|it| it.names.iter().all(|name| is_replaced(it, name)));
    unneeded.map(|build| build.id).collect()
}

/// Removes the unneeded builds, with the steps that no other image has.
pub(super) fn collect(
    store: &Store,
    in_use: &[ImageId],
    grace: SignedDuration,
) -> images::Result<Pruned> {
    remove(
        store,
        unneeded(&builds(store), in_use, Timestamp::now() - grace),
        in_use,
    )
}

/// Does the same as [`collect`], also for unused builds that no later one has replaced.
pub(super) fn collect_undeployed(store: &Store, in_use: &[ImageId]) -> images::Result<Pruned> {
    let mut unused = builds(store);
    unused.retain(|build| {
        !in_use.contains(&build.id) && build.names.iter().all(|name| build.was_built_as(name))
    });
    remove(store, unused.iter().map(|build| build.id).collect(), in_use)
}

fn builds(store: &Store) -> Vec<Build> {
    let own = store.list().into_iter();
    let own = own.filter(|image| !image.is_build_step && !image.pulled);
    own.filter_map(|image| build(store, image)).collect()
}

fn remove(
    store: &Store,
    mut candidates: Vec<ImageId>,
    in_use: &[ImageId],
) -> images::Result<Pruned> {
    let steps: Vec<_> = candidates
        .iter()
        .flat_map(|id| store.build_steps(*id))
        .collect();
    candidates.extend(steps);
    store.prune(&candidates, true, in_use)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_build_stays_while_it_is_used_is_the_last_one_or_has_a_name_of_the_user() {
        let names = |text: &str| {
            text.split_whitespace()
                .map(|it| it.parse().unwrap())
                .collect()
        };
        let hour = |hours: i64| Timestamp::from_second(hours * 3_600).unwrap();
        let id = |hours: i64| format!("sha256:{hours:064}").parse::<ImageId>().unwrap();
        let builds = [
            (1, "", "shop_web"),
            (2, "", "shop_web"),
            (3, "app:a", "app:a"),
            (4, "app:b app:stable", "app:b"),
            (5, "other:a", "other:a"),
            (6, "app:c", "app:c"),
            (7, "app:d", "app:d"),
            (8, "app:e", "app:e"),
        ];
        let builds = builds.map(|(hours, now, built_as)| Build {
            id: id(hours),
            names: names(now),
            built_as: names(built_as),
            created: hour(hours),
        });
        let in_use = [id(2), id(7)];
        assert_eq!(unneeded(&builds, &in_use, hour(6) - GRACE), [id(1), id(3)]);
        assert_eq!(
            unneeded(&builds, &in_use, hour(20) - GRACE),
            [id(1), id(3), id(6)]
        );
    }
}
