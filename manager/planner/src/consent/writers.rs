//! Finds a second program that would write to the files of a running one, as when one project runs under two names or two engines.

use super::{Changed, Consent, Effect, Found};
use crate::lookup;
use crate::shared_names;
use api::model::{EffectKind, Node, ServiceSpec, data_title, repository_of};
use api::proto::ContainerWriter;
use api::state::State;
use api::text::{printable, shell_word};
use api::warning;
use std::collections::BTreeSet;

/// Parts of the names of images whose programs destroy their files if two of them share a folder.
const DATABASES: [&str; 22] = [
    "cassandra",
    "clickhouse",
    "cockroach",
    "couchdb",
    "elasticsearch",
    "etcd",
    "influxdb",
    "keydb",
    "mariadb",
    "mongo",
    "mssql",
    "mysql",
    "neo4j",
    "opensearch",
    "percona",
    "pgvecto",
    "postgis",
    "postgres",
    "rabbitmq",
    "redis",
    "timescale",
    "valkey",
];

/// Files of the machine that Compose files often mount without `:ro`, although no container writes them.
const CLOCK_FILES: [&str; 2] = ["/etc/localtime", "/etc/timezone"];

fn written(spec: &ServiceSpec) -> impl Iterator<Item = &str> {
    shared_names::writers::written(spec).filter(|data| !CLOCK_FILES.contains(data))
}

/// Judges the data that a service's stack begins to write, although another stack does so already.
pub(super) fn judge(state: &State, service: Changed<'_>, consent: Consent<'_>, found: &mut Found) {
    let spec = service.new;
    if spec.stack.is_none() {
        return;
    }
    for data in written(spec) {
        let mut writers: Vec<&ServiceSpec> = lookup::services(state)
            .map(|service| &service.spec)
            .filter(|other| written(other).any(|name| name == data))
            .collect();
        if writers.iter().any(|writer| writer.stack == spec.stack) {
            continue;
        }
        writers.retain(|writer| writer.stack.is_some());
        let conflicting = writers
            .iter()
            .find(|writer| conflict(spec, &writer.template.container.image));
        if let Some(writer) = conflicting {
            found.effects.push(of_other_stack(spec, data, writer));
        } else if let Some(stack) = writers.iter().find_map(|writer| writer.stack.as_deref())
            && !matches!(consent, Consent::Withheld { .. })
        {
            found.remarks.push(warning!(
                "service {} can write to {}, which stack {stack} uses too", spec.name, data_title(data);
                "if the stacks need separate data, give it another name or path"
            ));
        }
    }
}

fn of_other_stack(spec: &ServiceSpec, data: &str, writer: &ServiceSpec) -> Effect {
    let text = format!(
        "service {} would write to {}, which service {} of another stack writes too",
        spec.name,
        data_title(data),
        writer.name
    );
    Effect::new(EffectKind::SecondWriter, data, writer.stack.as_deref(), text).with_alternative(
        "Two programs can destroy such files. Remove the other stack first, or use another name or path.",
    )
}

/// Returns true if a service and a container with this image must not share their files. Other programs may share a folder of media.
fn conflict(spec: &ServiceSpec, other_image: &str) -> bool {
    let names = [&spec.template.container.image, other_image].map(repository_of);
    names[0] == names[1]
        || names
            .iter()
            .any(|name| DATABASES.iter().any(|database| name.contains(database)))
}

/// Returns the volumes and folders that some services write, and that no running task of their stack has now.
#[must_use]
pub fn to_examine(state: &State, specs: &[&ServiceSpec]) -> Vec<String> {
    let mut sources: BTreeSet<&str> = specs.iter().flat_map(|spec| written(spec)).collect();
    let stacks: BTreeSet<&str> = specs
        .iter()
        .filter_map(|spec| spec.stack.as_deref())
        .collect();
    let of_stacks = stacks
        .iter()
        .flat_map(|stack| state.services_of_stack(stack));
    let named = specs
        .iter()
        .filter_map(|spec| state.service_by_name(&spec.name));
    for service in of_stacks.chain(named) {
        if state
            .tasks_of_service(service.id)
            .any(|task| task.is_running())
        {
            for data in written(&service.spec) {
                sources.remove(data);
            }
        }
    }
    sources.into_iter().map(str::to_owned).collect()
}

/// Judges a container of a node that can write to the data of one of these services.
#[must_use]
pub fn of_container(
    state: &State,
    specs: &[&ServiceSpec],
    node: &Node,
    writer: &ContainerWriter,
) -> Option<Effect> {
    let spec = specs.iter().find(|spec| {
        written(spec).any(|data| data == writer.source)
            && (spec.name == writer.service || conflict(spec, &writer.image))
    })?;
    if writer.is_task {
        // `judge` sees a task that spells the path in the same way.
        let other = &state.service_by_name(&writer.service)?.spec;
        let is_foreign = other.stack.is_some() && spec.stack.is_some() && other.stack != spec.stack;
        let is_linked = written(other).all(|data| data != writer.source);
        return (is_foreign && is_linked).then(|| of_other_stack(spec, &writer.source, other));
    }
    let container = printable(&writer.container);
    let owner = if writer.is_of_docker {
        "Docker's container"
    } else {
        "the container"
    };
    let node = lookup::name(node);
    let text = format!(
        "service {} would write to {}, which is in use by {owner} {container} on {node}",
        spec.name,
        data_title(&writer.source)
    );
    let effect = Effect::new(EffectKind::SecondWriter, &writer.source, None, text);
    let program = if writer.is_of_docker {
        "docker"
    } else {
        "clusterctl"
    };
    Some(effect.with_alternative(format!(
        "Two programs can destroy such files. First run `docker compose down` in its project, or `{program} stop {}`, on {node}.",
        shell_word(&container)
    )))
}
