//! `clusterctl stack ls`

use crate::client::Client;
use crate::commands::hidden::{self, ShowValuesArg};
use crate::commands::rows::{ServiceRow, StackRow};
use crate::commands::service;
use crate::output::{self, Format, few};
use anyhow::Result;
use api::model::Health;
use api::proto::ListServicesRequest;
use serde::Serialize;

#[derive(Serialize)]
struct Row {
    #[serde(flatten)]
    stack: StackRow,
    state: &'static str,
    /// URLs of the routes that lead to its services.
    urls: Vec<String>,
}

impl Row {
    fn new(stack: StackRow, all: &[ServiceRow]) -> Self {
        let own: Vec<&ServiceRow> = all
            .iter()
            .filter(|row| row.service.spec.stack.as_ref() == Some(&stack.stack.name))
            .collect();
        let routes = own.iter().flat_map(|row| row.service.spec.served_routes());
        Self {
            state: state(&own),
            urls: routes.map(|route| route.url()).collect(),
            stack,
        }
    }

    fn cells(&self, has_clones: bool) -> Vec<String> {
        let StackRow {
            stack,
            services,
            networks,
            copy,
        } = &self.stack;
        let mut cells = vec![
            stack.name.clone(),
            services.to_string(),
            networks.to_string(),
        ];
        if has_clones {
            cells.extend(
                copy.as_ref()
                    .map(|copy| copy.describe(rpc::now()))
                    .unwrap_or_default(),
            );
        }
        cells.push(self.state.to_owned());
        cells.push(few(self.urls.iter().map(String::as_str)));
        cells
    }
}

/// Returns the state of a stack in one word. A problem of one service comes first.
fn state(services: &[&ServiceRow]) -> &'static str {
    let worst = services.iter().filter_map(|row| row.health).min();
    if let Some(health @ (Health::Fault | Health::Warning | Health::Starting)) = worst {
        return health.as_str();
    }
    let has_stopped = services.iter().any(|row| row.service.is_stopped());
    // A job that has completed doesn't keep a stopped stack partly running.
    let is_down = |row: &&ServiceRow| {
        row.service.is_off() || (has_stopped && row.completed > 0 && row.completed >= row.wanted)
    };
    if services.iter().all(is_down) {
        "stopped"
    } else if has_stopped {
        "partly-stopped"
    } else {
        "running"
    }
}

pub async fn run(
    client: &Client,
    format: Format,
    values: ShowValuesArg,
    quiet: bool,
) -> Result<()> {
    let stacks = super::fetch(client).await?;
    if quiet {
        return stacks
            .iter()
            .try_for_each(|row| output::line(&row.stack.name));
    }
    let request = ListServicesRequest {
        with_health: true,
        ..ListServicesRequest::default()
    };
    let services = service::fetch(client, request).await?;
    let has_clones = stacks.iter().any(|row| row.copy.is_some());
    let rows: Vec<Row> = stacks
        .into_iter()
        .map(|stack| Row::new(stack, &services))
        .collect();
    if format == Format::Json && !values.show_values {
        let mut rows = rows
            .iter()
            .map(serde_json::to_value)
            .collect::<Result<Vec<_>, _>>()?;
        rows.iter_mut().for_each(hidden::hide_in_stack);
        return output::json(&rows);
    }
    // New columns come last, because scripts count them.
    let mut header = vec!["NAME", "SERVICES", "NETWORKS"];
    if has_clones {
        header.extend(["COPY OF", "EXPIRES"]);
    }
    header.extend(["STATE", "URL"]);
    output::list(format, &rows, &header, |row| row.cells(has_clones))
}
