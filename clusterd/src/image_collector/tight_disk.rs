//! Shrinks the caches of builds and images below their limits, while the disk is tight.

use super::{announce, deploy_builds};
use anyhow::Result;
use builder::Prune;
use docker_api::Parts;
use images::CacheLimit;
use std::sync::Weak;
use std::time::{Duration, SystemTime};

const WHY: &str = "because the disk is getting full";
/// Time for which an image stays after its pull or build, because a container may be about to start.
const GRACE: Duration = Duration::from_secs(10);

/// The caches of this node.
#[derive(Debug)]
pub struct NodeCaches(pub Weak<Parts>);

impl agent::shared::Caches for NodeCaches {
    fn shrink(&self, is_tight: &dyn Fn() -> bool) {
        let Some(node) = self.0.upgrade() else { return };
        for step in [
            remove_superseded_builds,
            shrink_build_cache,
            remove_pulled_images,
        ] {
            if is_tight()
                && let Err(error) = step(&node, is_tight)
            {
                tracing::warn!("can't free disk space: {error:#}");
            }
        }
    }

    fn remove_undeployed_builds(&self) {
        let Some(node) = self.0.upgrade() else { return };
        match deploy_builds::collect_undeployed(&node.images, &node.engine.images_to_keep()) {
            Ok(pruned) => announce(&node.engine, &pruned, WHY),
            Err(error) => tracing::warn!("can't free disk space: {error}"),
        }
    }
}

fn remove_superseded_builds(node: &Parts, _: &dyn Fn() -> bool) -> Result<()> {
    let in_use = node.engine.images_to_keep();
    let pruned = deploy_builds::collect(&node.images, &in_use, GRACE.try_into()?)?;
    announce(&node.engine, &pruned, WHY);
    Ok(())
}

/// Halves the build cache until the disk has room. The most recently used part stays.
fn shrink_build_cache(node: &Parts, is_tight: &dyn Fn() -> bool) -> Result<()> {
    let records = node.builder.cache();
    let removable = records
        .iter()
        .filter(|record| !record.is_shared && !record.is_in_use);
    let bytes: u64 = removable.map(|record| record.bytes).sum();
    let mut freed_bytes = 0;
    for keep_bytes in [bytes / 2, bytes / 4, 0] {
        if freed_bytes >= bytes || !is_tight() {
            break;
        }
        let prune = Prune {
            all: false,
            until: SystemTime::now(),
            keep_bytes,
            filter: &|_| true,
        };
        let removed = node.builder.prune(&prune, &node.engine.images_to_keep())?;
        freed_bytes += removed.iter().map(|record| record.bytes).sum::<u64>();
    }
    if freed_bytes > 0 {
        tracing::info!(
            "removed {} of the build cache {WHY}",
            api::text::bytes(freed_bytes)
        );
    }
    Ok(())
}

fn remove_pulled_images(node: &Parts, is_tight: &dyn Fn() -> bool) -> Result<()> {
    let limit = CacheLimit {
        bytes_max: 0,
        grace: GRACE,
        now: SystemTime::now(),
    };
    while is_tight() {
        let pruned = node
            .images
            .remove_oldest_pulled(&node.engine.images_to_keep(), &limit)?;
        if pruned.removed.is_empty() {
            break;
        }
        announce(&node.engine, &pruned, WHY);
    }
    Ok(())
}
