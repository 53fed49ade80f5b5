//! `clusterctl service inspect --pretty`

use crate::commands::rows::ServiceRow;
use crate::output::{self};
use crate::time::{format_interval_ms, format_timestamp};
use api::model::{ContainerSpec, HealthCheck, MountSource, Resources, ServiceSpec, UpdatePolicy};

/// Lines of text with aligned values.
#[derive(Default)]
struct Text(String);

impl Text {
    /// Adds a line, unless the value is empty.
    fn line(&mut self, name: &str, value: impl ToString) {
        let value = value.to_string();
        if !value.is_empty() {
            self.0 += &format!("{:<18}{value}\n", format!("{name}:"));
        }
    }

    /// Adds a title and the lines below it, unless there are none.
    fn section(&mut self, title: &str, add: impl FnOnce(&mut Self)) {
        let mut inner = Self::default();
        add(&mut inner);
        if !inner.0.is_empty() {
            self.0 += &format!("{title}:\n");
            for line in inner.0.lines() {
                self.0 += &format!("  {line}\n");
            }
        }
    }
}

/// Describes a service for people. Settings with their default value are left out.
pub fn text(row: &ServiceRow) -> String {
    let (service, spec) = (&row.service, &row.service.spec);
    let mut text = Text::default();
    text.line("ID", service.id);
    text.line("Name", &spec.name);
    text.line("Stack", spec.stack.as_deref().unwrap_or_default());
    text.line("Labels", pairs(&spec.labels));
    text.line("Mode", row.mode());
    if row.service.is_stopped() {
        text.line("Tasks", "stopped");
    } else {
        text.line("Tasks", format!("{} running", row.replicas()));
    }
    if let Some(schedule) = &spec.schedule {
        let now = jiff::Timestamp::now();
        text.line("Schedule", &schedule.times);
        text.line("Last run", super::schedule::last_run(service, now));
        text.line("Next run", super::schedule::next_run(service, now));
    }
    text.line("Created", format_timestamp(service.meta.created_at.0));
    text.line("Updated", format_timestamp(service.meta.updated_at.0));
    if let Some(update) = &service.update {
        text.section("Last update", |text| {
            text.line("State", update.state.as_str());
            text.line("Started", format_timestamp(update.started_at.0));
            if update.ended_at.0 > 0 {
                text.line("Ended", format_timestamp(update.ended_at.0));
            }
            text.line("Message", &update.message);
        });
    }
    text.section("Container", |text| {
        container(text, &spec.template.container)
    });
    text.section("Resources", |text| {
        resources(text, &spec.template.container.resources)
    });
    if let Some(check) = &spec.template.container.healthcheck {
        text.section("Health check", |text| health(text, check));
    }
    text.section("Placement", |text| placement(text, spec));
    text.section("Updates", |text| policy(text, &spec.update));
    text.section("Rollbacks", |text| policy(text, &spec.rollback));
    text.line("Networks", output::join(&row.networks));
    text.line("Ports", row.ports());
    text.section("Routes", |text| {
        for route in &spec.routes {
            text.0 += &format!("{}\n", api::syntax::route::describe(route));
        }
    });
    text.0.truncate(text.0.trim_end().len());
    text.0 + "\n"
}

fn pairs<'a>(map: impl IntoIterator<Item = (&'a String, &'a String)>) -> String {
    output::join(map.into_iter().map(|(key, value)| format!("{key}={value}")))
}

fn container(text: &mut Text, container: &ContainerSpec) {
    let words = |words: &Option<Vec<String>>| {
        words
            .iter()
            .flatten()
            .cloned()
            .collect::<Vec<_>>()
            .join(" ")
    };
    text.line("Image", &container.image);
    text.line("Entrypoint", words(&container.entrypoint));
    text.line("Command", words(&container.command));
    text.line("User", container.user.as_deref().unwrap_or_default());
    text.line(
        "Folder",
        container.working_dir.as_deref().unwrap_or_default(),
    );
    text.line("Environment", output::join(&container.env));
    let mounts = container.mounts.iter().map(|mount| {
        let source = match &mount.source {
            MountSource::Volume(name) | MountSource::Bind(name) => name.as_str(),
            MountSource::Anonymous => "(unnamed volume)",
            MountSource::Tmpfs(_) => "(memory)",
        };
        let access = if mount.read_only { ":ro" } else { "" };
        format!("{source}:{}{access}", mount.target)
    });
    text.line("Mounts", output::join(mounts));
}

fn resources(text: &mut Text, resources: &Resources) {
    let cores = |nano: Option<u64>| {
        let milli = nano.map(|nano| nano / 1_000_000);
        milli.map_or_else(String::new, |milli| {
            format!("{}.{:03} cores", milli / 1000, milli % 1000)
        })
    };
    let memory = |count: Option<u64>| count.map_or_else(String::new, api::text::memory);
    text.line("CPU limit", cores(resources.nano_cpus_max));
    text.line("Memory limit", memory(resources.memory_bytes_max));
    text.line("CPU reserved", cores(resources.nano_cpus_reserved));
    text.line("Memory reserved", memory(resources.memory_bytes_reserved));
}

fn health(text: &mut Text, check: &HealthCheck) {
    let time = |ms: Option<u64>| ms.map_or_else(String::new, format_interval_ms);
    text.line("Test", check.test.join(" "));
    text.line("Interval", time(check.interval_ms));
    text.line("Timeout", time(check.timeout_ms));
    text.line("Start period", time(check.start_period_ms));
    text.line(
        "Retries",
        check
            .retries
            .map_or_else(String::new, |count| count.to_string()),
    );
}

fn placement(text: &mut Text, spec: &ServiceSpec) {
    let placement = &spec.template.placement;
    text.line("Constraints", output::join(&placement.constraints));
    text.line("Spread over", output::join(&placement.spread));
    let most = placement.max_replicas_per_node;
    text.line(
        "Most per node",
        most.map_or_else(String::new, |most| most.to_string()),
    );
}

fn policy(text: &mut Text, policy: &UpdatePolicy) {
    text.line("Parallelism", policy.parallelism);
    text.line("Order", policy.order.as_str());
    text.line("Delay", format_interval_ms(policy.delay_ms));
    text.line("Monitor", format_interval_ms(policy.monitor_ms));
    text.line("On failure", policy.failure_action.as_str());
    let permille = policy.max_failure_permille;
    text.line(
        "Failures allowed",
        format!("{}.{} %", permille / 10, permille % 10),
    );
}
