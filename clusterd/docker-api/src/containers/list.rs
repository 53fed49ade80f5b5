//! `/containers/json`.

use super::describe;
use super::settings::read_back;
use crate::Api;
use crate::protocol::{API_VERSION, ApiError, Filters, Request, Response, Result, response};
use api::model::MountSource;
use docker_types::container::{Port, Summary, SummaryNetworks};
use engine::{Container, HealthStatus, Record, State, Status};
use jiff::Timestamp;

const FILTERS: [&str; 14] = [
    "ancestor", "before", "exited", "expose", "health", "id", "is-task", "label", "name",
    "network", "publish", "since", "status", "volume",
];
const STATUSES: [&str; 7] = [
    "created",
    "running",
    "paused",
    "restarting",
    "exited",
    "removing",
    "dead",
];

/// Blocks.
pub(super) fn list(api: &Api, request: &Request) -> Result<Response> {
    let filters = request.filters(&FILTERS)?;
    if let Some(status) = filters
        .values("status")
        .iter()
        .find(|status| !STATUSES.contains(&status.as_str()))
    {
        return Err(ApiError::invalid(format!(
            "invalid filter 'status={status}'; use one of: {}",
            STATUSES.join(", ")
        )));
    }
    let limit = request
        .number::<i64>("limit")?
        .and_then(|limit| usize::try_from(limit).ok())
        .filter(|limit| *limit > 0);
    let with_stopped =
        request.flag("all") || limit.is_some() || !filters.values("status").is_empty();
    let created = |key| {
        let name = filters
            .values(key)
            .first()
            .map(String::as_str)
            .or(request.param(key));
        name.map(|name| api.engine.find(name).map(|other| other.record().created))
            .transpose()
    };
    let (before, since) = (created("before")?, created("since")?);
    let (names, is_task) = (filters.patterns("name")?, filters.flag("is-task")?);
    let hides_tasks = is_search_by_compose(request, &filters);
    let chosen = api.engine.containers().into_iter().filter(|container| {
        let record = container.record();
        (with_stopped || record.state.status.is_active())
            && before.is_none_or(|before| record.created < before)
            && since.is_none_or(|since| record.created > since)
            && is_task.is_none_or(|is_task| is_task == record.is_task())
            && !(hides_tasks && record.is_task())
            && names.as_ref().is_none_or(|names| {
                record
                    .names()
                    .any(|name| names.is_match(name) || names.is_match(&format!("/{name}")))
            })
            && filters.any("ancestor", |ancestor| {
                descends_from(api, &record.image_id, ancestor)
            })
            && matches(&filters, &record)
    });
    let shown = chosen
        .take(limit.unwrap_or(usize::MAX))
        .map(|container| summary(api, &container, request.flag("size"), request.version));
    Ok(response::json(&shown.collect::<Vec<_>>()))
}

/// Returns true if Docker Compose searches for its own containers. Tasks have its labels, and `docker-compose down` would stop and
/// remove those of a stack with its project's name.
fn is_search_by_compose(request: &Request, filters: &Filters) -> bool {
    let client = request.header("user-agent").unwrap_or_default();
    let mut labels = filters.values("label").iter();
    (client.starts_with("docker-compose/") || client.starts_with("compose/"))
        && labels.any(|label| label.starts_with("com.docker.compose."))
}

fn descends_from(api: &Api, image: &str, ancestor: &str) -> bool {
    let (Ok(image), Ok(ancestor)) = (api.images.get(image), api.images.get(ancestor)) else {
        return false;
    };
    image.id == ancestor.id
        || (image.layers.len() > ancestor.layers.len()
            && image.layers.starts_with(&ancestor.layers))
}

fn matches(filters: &Filters, record: &Record) -> bool {
    let (spec, state) = (&record.config.spec, &record.state);
    let has_port = |filter: &str, is_published: bool| {
        let (range, protocol) = filter.split_once('/').unwrap_or((filter, "tcp"));
        let (first, last) = range.split_once('-').unwrap_or((range, range));
        let (Ok(first), Ok(last)) = (first.parse::<u16>(), last.parse()) else {
            return false;
        };
        describe::ports(record).iter().any(|port| {
            port.protocol.to_string() == protocol
                && (first..=last).contains(if is_published {
                    &port.host_port
                } else {
                    &port.target
                })
        })
    };
    let has_network = |wanted: &str| {
        let mut networks = describe::networks(record, API_VERSION).into_iter();
        networks.any(|(name, shown)| name == wanted || shown.network_id.starts_with(wanted))
    };
    let has_volume = |wanted: &str| {
        spec.mounts.iter().any(|mount| mount.target == wanted || matches!(&mount.source, MountSource::Volume(source) | MountSource::Bind(source) if source == wanted))
    };
    filters.labels(&spec.labels)
        && filters.any("id", |id| record.has_id_prefix(id))
        && filters.any("status", |status| describe::status(state.status) == status)
        && filters.any("exited", |code| {
            state.status == Status::Exited && code.parse() == Ok(state.exit_code)
        })
        && filters.any("health", |wanted| {
            wanted
                == state
                    .health
                    .as_ref()
                    .map_or("none", |health| health.status.as_str())
        })
        && filters.any("expose", |port| has_port(port, false))
        && filters.any("publish", |port| has_port(port, true))
        && filters.any("network", has_network)
        && filters.any("volume", has_volume)
}

/// Returns a container's entry in the list. Blocks if `with_sizes` is true.
pub(crate) fn summary(api: &Api, container: &Container, with_sizes: bool, version: u32) -> Summary {
    let record = container.record();
    let ports = describe::ports(&record).into_iter().map(|port| {
        let public_port = Some(port.host_port).filter(|number| *number != 0);
        Port {
            ip: public_port
                .map(|_| describe::host_addr(&port))
                .unwrap_or_default(),
            private_port: port.target,
            public_port,
            protocol: port.protocol.to_string(),
        }
    });
    let words = record.args().into_iter().map(|word| {
        if word.contains(' ') {
            format!("'{word}'")
        } else {
            word.to_owned()
        }
    });
    let (size_rw, size_root_fs) = with_sizes.then(|| describe::sizes(api, container)).unzip();
    Summary {
        id: record.id.clone(),
        names: record.names().map(|name| format!("/{name}")).collect(),
        image: record.config.spec.image.clone(),
        image_id: record.image_id.clone(),
        command: words.collect::<Vec<_>>().join(" "),
        created: record.created.as_second(),
        ports: ports.collect(),
        labels: record.config.spec.labels.clone(),
        state: describe::status(record.state.status).into(),
        status: status_text(&record.state, Timestamp::now()),
        host_config: read_back::summary(&record.config),
        network_settings: SummaryNetworks {
            networks: describe::networks(&record, version),
        },
        mounts: describe::mounts(api, &record),
        size_rw,
        size_root_fs,
    }
}

fn status_text(state: &State, now: Timestamp) -> String {
    let since =
        |at: Option<Timestamp>| duration_text(now.duration_since(at.unwrap_or(now)).as_secs());
    let (up, down, code) = (since(state.started), since(state.finished), state.exit_code);
    match (
        state.status,
        state.health.as_ref().map(|health| health.status),
    ) {
        (Status::Created, _) => "Created".to_owned(),
        (Status::Running, None) => format!("Up {up}"),
        (Status::Running, Some(HealthStatus::Starting)) => format!("Up {up} (health: starting)"),
        (Status::Running, Some(health)) => format!("Up {up} ({})", health.as_str()),
        (Status::Paused, _) => format!("Up {up} (Paused)"),
        (Status::Restarting, _) => format!("Restarting ({code}) {down} ago"),
        (Status::Exited | Status::Removed, _) => format!("Exited ({code}) {down} ago"),
    }
}

fn duration_text(seconds: i64) -> String {
    const DAY: i64 = 86_400;
    let units = [
        (365 * DAY, "years"),
        (30 * DAY, "months"),
        (7 * DAY, "weeks"),
        (DAY, "days"),
        (3600, "hours"),
        (60, "minutes"),
    ];
    match seconds {
        ..=0 => "Less than a second".to_owned(),
        1 => "1 second".to_owned(),
        60..120 => "About a minute".to_owned(),
        3600..7200 => "About an hour".to_owned(),
        _ => {
            let (length, unit) = units
                .into_iter()
                .find(|(length, _)| seconds >= 2 * length)
                .unwrap_or((1, "seconds"));
            format!("{} {unit}", seconds / length)
        }
    }
}
