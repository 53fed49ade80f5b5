//! The leader's findings that concern the services of a wait.

use crate::client::Client;
use crate::commands::rows::{ServiceRow, convert_rows};
use crate::commands::status::findings::of_status;
use crate::screen;
use anyhow::Result;
use api::model::{FailureCause, Finding, FindingKind as Kind, Severity, SubjectKind};
use api::proto::{GetStatusRequest, ListServicesRequest};
use std::collections::BTreeSet;

/// Most warnings in a pipe.
const LINES_MAX: usize = 20;

/// Prints the problems of the services, of their stack's volumes and of the nodes that the wait hasn't shown itself.
/// `failure` is the error of a wait that has failed.
///
/// # Errors
/// If a request fails.
pub async fn show(
    client: &Client,
    filter: &ListServicesRequest,
    failure: Option<&str>,
) -> Result<()> {
    let status = client.control().get_status(GetStatusRequest {}).await?;
    let mut found = of_status(status.get_ref())?;
    if !found.iter().any(Finding::needs_attention) {
        return Ok(());
    }
    let reply = client.control().list_services(filter.clone()).await?;
    let services: Vec<ServiceRow> = convert_rows(reply.into_inner().services)?;
    let specs = || services.iter().map(|row| &row.service.spec);
    let names: BTreeSet<&str> = specs().map(|spec| spec.name.as_str()).collect();
    let stacks: BTreeSet<&str> = specs().filter_map(|spec| spec.stack.as_deref()).collect();
    let ports: BTreeSet<String> = specs()
        .flat_map(|spec| &spec.ingress_ports)
        .map(|port| format!("{}/{}", port.published, port.protocol.as_str()))
        .collect();
    let has_failed = failure.is_some();
    let words = failure.unwrap_or_default().split([' ', ',', ':', ';', '`']);
    let told: BTreeSet<&str> = words.collect();
    let is_untold = |name: &str| names.contains(name) && !told.contains(name);
    let only_waits = |name: &str| {
        let own = services.iter().filter(|row| row.service.spec.name == name);
        own.flat_map(|row| &row.service.update)
            .any(|update| update.cause == FailureCause::Dependency)
    };
    let is_relevant = |found: &Finding| match found.kind {
        Kind::PortInUse => ports.contains(&found.port),
        Kind::Firewall | Kind::RouteOverlap | Kind::PortClosed | Kind::PathMtu => true,
        // A wait that has succeeded may have met a crash loop while its task ran.
        Kind::TasksMissing => is_untold(&found.object.name),
        Kind::Update => {
            has_failed && is_untold(&found.object.name) && !only_waits(&found.object.name)
        }
        Kind::NodeDown | Kind::DiskFull => has_failed,
        // The change that has caused these has printed them.
        Kind::DataChange | Kind::UnusedCopy => false,
        _ => {
            has_failed
                && found.object.kind == SubjectKind::Volume
                && stacks.contains(found.object.stack.as_str())
                && (found.severity == Severity::Fault
                    || found.kind == Kind::Restore
                    || told.contains(found.object.name.as_str()))
        }
    };
    found.retain(|found| found.needs_attention() && is_relevant(found));
    if !screen::is_brief() {
        found
            .iter()
            .take(LINES_MAX)
            .for_each(|it| screen::warn(it.message()));
        return Ok(());
    }
    for problem in api::findings::problems(&found, true) {
        // The error that follows ends with the one command.
        let lines = if has_failed {
            problem.facts(problem.severity.label())
        } else {
            problem.lines()
        };
        screen::print(screen::render(&lines, true));
    }
    Ok(())
}
