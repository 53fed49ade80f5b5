//! Lists and prunes the build cache: `POST /build/prune`, and BuildKit's `DiskUsage` and `Prune`.

use super::messages::{PruneRequest, Usage, UsageRecord, UsageRequest};
use crate::Api;
use crate::protocol::{ApiError, Request, Response, Result, response};
use builder::{CacheKind, CacheRecord, Prune};
use docker_types::models::BuildPruneResponse;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use support::task::spawn_blocking;
use tonic::Status;

pub(super) async fn prune(api: Arc<Api>, request: Request) -> Result<Response> {
    // `docker system prune` passes its filters on. The cache has no labels.
    let filters = request.filters(&["until", "label", "label!", "id", "type"])?;
    let bytes = |name| Ok::<i64, ApiError>(request.number(name)?.unwrap_or_default());
    let limits = PruneRequest {
        all: request.flag("all"),
        reserved_bytes: bytes("reserved-space")?.max(bytes("keep-storage")?),
        used_bytes_max: bytes("max-used-space")?,
        free_bytes_min: bytes("min-free-space")?,
        ..PruneRequest::default()
    };
    let until = match filters.until()? {
        Some(until) => SystemTime::try_from(until)
            .map_err(|_| ApiError::invalid("the filter until is out of range"))?,
        None => SystemTime::now(),
    };
    let filter = move |record: &CacheRecord| {
        filters.labels(&Default::default())
            && filters.any("id", |id| record.id.hex().starts_with(id))
            && filters.any("type", |name| kind(record) == name)
    };
    let removed = spawn_blocking(move || remove(&api, &limits, until, &filter)).await??;
    Ok(response::json(&BuildPruneResponse {
        caches_deleted: Some(removed.iter().map(|record| record.id.short()).collect()),
        space_reclaimed: Some(
            removed
                .iter()
                .map(|record| record.bytes.cast_signed())
                .sum(),
        ),
    }))
}

pub(super) async fn prune_records(
    api: Arc<Api>,
    request: PruneRequest,
) -> Result<Vec<UsageRecord>, Status> {
    let (filter, until) = (Filter::parse(&request.filters)?, ago(request.unused_ns));
    let removed =
        spawn_blocking(move || remove(&api, &request, until, &|record| filter.matches(record)));
    let removed = removed
        .await
        .map_err(|error| Status::internal(error.to_string()))?;
    let removed = removed.map_err(|error| Status::unknown(error.to_string()))?;
    Ok(removed.iter().map(describe).collect())
}

pub(super) async fn usage(api: Arc<Api>, request: UsageRequest) -> Result<Usage, Status> {
    let filter = Filter::parse(&request.filters)?;
    let all = spawn_blocking(move || api.builder.cache()).await;
    let all = all.map_err(|error| Status::internal(error.to_string()))?;
    let until = ago(request.unused_ns);
    let chosen = all
        .iter()
        .filter(|record| record.used_at <= until && filter.matches(record));
    Ok(Usage {
        records: chosen.map(describe).collect(),
    })
}

fn remove(
    api: &Api,
    limits: &PruneRequest,
    until: SystemTime,
    filter: &dyn Fn(&CacheRecord) -> bool,
) -> builder::Result<Vec<CacheRecord>> {
    let bytes = |limit: i64| u64::try_from(limit).ok().filter(|limit| *limit > 0);
    let for_free_space = bytes(limits.free_bytes_min).map(|wanted| {
        let disk = nix::sys::statvfs::statvfs(&api.state_dir);
        let free = disk.map_or(0, |disk| disk.blocks_available() * disk.fragment_size());
        let own = api
            .builder
            .cache()
            .into_iter()
            .filter(|record| !record.is_shared);
        let used: u64 = own.map(|record| record.bytes).sum();
        used.saturating_sub(wanted.saturating_sub(free))
    });
    let ceiling = bytes(limits.used_bytes_max)
        .into_iter()
        .chain(for_free_space)
        .min();
    let prune = Prune {
        all: limits.all,
        until,
        keep_bytes: ceiling
            .max(bytes(limits.reserved_bytes))
            .unwrap_or_default(),
        filter,
    };
    api.builder.prune(&prune, &api.engine.images_to_keep())
}

fn ago(nanos: i64) -> SystemTime {
    let age = Duration::from_nanos(nanos.max(0).unsigned_abs());
    SystemTime::now().checked_sub(age).unwrap_or(UNIX_EPOCH)
}

/// Returns BuildKit's name for the kind of a record.
fn kind(record: &CacheRecord) -> &'static str {
    match record.kind {
        CacheKind::Step => "regular",
        CacheKind::Mount => "exec.cachemount",
        CacheKind::Context => "source.local",
    }
}

fn describe(record: &CacheRecord) -> UsageRecord {
    UsageRecord {
        id: record.id.short(),
        mutable: record.kind != CacheKind::Step,
        in_use: record.is_in_use,
        bytes: record.bytes.cast_signed(),
        created_at: Some(record.used_at.into()),
        used_at: Some(record.used_at.into()),
        description: record.description.clone(),
        kind: kind(record).into(),
        shared: record.is_shared,
    }
}

/// Returns the cache as `/system/df` lists it. Blocks.
pub(crate) fn disk_usage(api: &crate::Api) -> Vec<docker_types::models::BuildCache> {
    let show = |record: CacheRecord| {
        let used_at = jiff::Timestamp::try_from(record.used_at).ok();
        let used_at = used_at.map(crate::protocol::time::format);
        docker_types::models::BuildCache {
            id: Some(record.id.short()),
            typ: kind(&record).parse().ok(),
            in_use: Some(record.is_in_use),
            shared: Some(record.is_shared),
            size: Some(record.bytes.cast_signed()),
            created_at: used_at.clone(),
            last_used_at: used_at,
            description: Some(record.description),
            ..Default::default()
        }
    };
    api.builder.cache().into_iter().map(show).collect()
}

/// BuildKit's filters: alternatives, each a list of conditions such as `type==regular`.
struct Filter(Vec<Vec<Condition>>);

struct Condition {
    field: fn(&CacheRecord) -> String,
    pattern: regex::Regex,
    is_negated: bool,
}

impl Filter {
    /// Refuses what it can't apply: an ignored filter would remove the wrong records.
    fn parse(filters: &[String]) -> Result<Self, Status> {
        let condition = |text: &str| {
            Condition::parse(text).ok_or_else(|| {
                Status::invalid_argument(format!(
                    "invalid filter '{text}'; use until, id, type or description"
                ))
            })
        };
        let list = |text: &String| {
            text.split(',')
                .filter(|text| !text.is_empty())
                .map(condition)
                .collect()
        };
        filters.iter().map(list).collect::<Result<_, _>>().map(Self)
    }

    fn matches(&self, record: &CacheRecord) -> bool {
        let holds = |own: &Condition| own.pattern.is_match(&(own.field)(record)) != own.is_negated;
        self.0.is_empty() || self.0.iter().any(|list| list.iter().all(holds))
    }
}

impl Condition {
    fn parse(text: &str) -> Option<Self> {
        let (name, rest) = text.split_at(text.find(['=', '!', '~'])?);
        let (operator, value) = rest.split_at_checked(2)?;
        let pattern = match operator {
            "==" | "!=" => format!("^{}$", regex::escape(value)),
            "~=" => value.to_owned(),
            _ => return None,
        };
        Some(Self {
            field: match name {
                "id" => |record| record.id.short(),
                "type" => |record| kind(record).into(),
                "description" => |record| record.description.clone(),
                _ => return None,
            },
            pattern: regex::Regex::new(&pattern).ok()?,
            is_negated: operator == "!=",
        })
    }
}
