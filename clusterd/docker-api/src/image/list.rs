//! `docker images`, and the images of `docker system df`.

use super::names::{repo_digests, repo_tags, repository};
use super::store::{blocking, created, labels};
use crate::Api;
use crate::protocol::{ApiError, Filters, Request, Response, Result, response};
use docker_types::image::Summary;
use images::{Digest, ImageId, ImageInfo};
use jiff::Timestamp;
use regex::Regex;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

/// First version of the API in which an image without names has empty lists instead of `<none>`.
const EMPTY_NAMES_SINCE: u32 = 43;

/// Images to list.
#[derive(Default)]
struct Selection {
    /// Includes the steps of builds.
    all: bool,
    filters: Filters,
    patterns: Vec<Regex>,
}

pub(super) async fn list(api: &Arc<Api>, request: Request) -> Result<Response> {
    let filters =
        request.filters(&["reference", "dangling", "label", "before", "since", "until"])?;
    // Clients before API 1.25 send the parameter `filter`.
    let patterns = filters
        .values("reference")
        .iter()
        .map(String::as_str)
        .chain(request.param("filter"));
    let selection = Selection {
        all: request.flag("all"),
        patterns: patterns.map(glob).collect::<Result<_>>()?,
        filters,
    };
    let mut rows = blocking(api, move |api| summaries(api, &selection)).await?;
    if request.version < EMPTY_NAMES_SINCE {
        for row in rows
            .iter_mut()
            .filter(|row| row.repo_tags.is_empty() && row.repo_digests.is_empty())
        {
            row.repo_tags.push("<none>:<none>".into());
            row.repo_digests.push("<none>@<none>".into());
        }
    }
    Ok(response::json(&rows))
}

/// Returns `LayersSize` and `Images` of `/system/df`.
pub(crate) async fn disk_usage(api: &Arc<Api>) -> Result<(u64, Vec<Summary>)> {
    blocking(api, |api| {
        Ok((
            api.images.size_bytes(),
            summaries(api, &Selection::default())?,
        ))
    })
    .await
}

/// Describes the selected images, newest first.
fn summaries(api: &Api, selection: &Selection) -> Result<Vec<Summary>> {
    let Selection {
        all,
        filters,
        patterns,
    } = selection;
    let times = |key| -> Result<Vec<Timestamp>> {
        filters
            .values(key)
            .iter()
            .map(|name| Ok(created(&api.images.describe(name)?)))
            .collect()
    };
    let before = times("before")?.into_iter().chain(filters.until()?).min();
    let since = times("since")?.into_iter().max();
    let dangling = filters.flag("dangling")?;
    let in_use = api.engine.images_of_containers();
    let mut images = api.images.list();
    images.sort_by_cached_key(|image| Reverse(created(image)));
    let mut users = BTreeMap::new();
    for layer in images
        .iter()
        .filter(|image| !image.is_build_step)
        .flat_map(|image| &image.rootfs)
    {
        *users.entry(layer.chain_id).or_default() += 1;
    }
    let matches = |name: &String| {
        let bare = name
            .split_once('@')
            .map_or(repository(name), |(bare, _)| bare);
        patterns.is_empty()
            || patterns
                .iter()
                .any(|pattern| pattern.is_match(name) || pattern.is_match(bare))
    };
    let mut rows = Vec::new();
    for image in &images {
        let tags: Vec<String> = repo_tags(image).into_iter().filter(matches).collect();
        let digests: Vec<String> = repo_digests(image).into_iter().filter(matches).collect();
        if (*all || !image.is_build_step)
            && (patterns.is_empty() || !tags.is_empty() || !digests.is_empty())
            && dangling.is_none_or(|wanted| {
                wanted == (image.references.is_empty() && !image.is_build_step)
            })
            && before.is_none_or(|time| created(image) < time)
            && since.is_none_or(|time| created(image) > time)
            && let Some(labels) = labels(api, image.id)?
            && filters.labels(&labels)
        {
            rows.push(Summary {
                id: image.id.to_string(),
                parent_id: image
                    .parent
                    .as_ref()
                    .map(ImageId::to_string)
                    .unwrap_or_default(),
                repo_tags: tags,
                repo_digests: digests,
                created: created(image).as_second(),
                size: image.size_bytes,
                virtual_size: image.size_bytes,
                shared_size: shared_bytes(image, &users),
                labels,
                containers: in_use.iter().filter(|id| **id == image.id).count(),
                manifest_digest: image.manifest_digest.to_string(),
                layer_count: image.layers,
            });
        }
    }
    Ok(rows)
}

/// Returns the size of the layers that several images have. `users` counts images by chain id.
fn shared_bytes(image: &ImageInfo, users: &BTreeMap<Digest, usize>) -> u64 {
    let shared = image
        .rootfs
        .iter()
        .filter(|layer| users.get(&layer.chain_id).is_some_and(|count| *count > 1));
    shared.map(|layer| layer.bytes).sum()
}

/// Converts a shell pattern whose wildcards match no slash.
fn glob(pattern: &str) -> Result<Regex> {
    let parts = pattern.chars().map(|character| match character {
        '*' => "[^/]*".to_owned(),
        '?' => "[^/]".to_owned(),
        '[' | ']' | '-' | '^' => character.to_string(),
        _ => regex::escape(&character.to_string()),
    });
    Regex::new(&format!("^{}$", parts.collect::<String>())).map_err(|_| {
        ApiError::invalid(format!(
            "invalid filter 'reference={pattern}'; write a name with *, ? or [a-z]"
        ))
    })
}
