//! The leader's findings that concern the services of a wait.

use crate::client::Client;
use crate::commands::rows::{ServiceRow, convert_rows};
use crate::commands::status::findings::of_status;
use crate::commands::status::lines::lines;
use anyhow::Result;
use api::model::{Finding, FindingKind as Kind, SubjectKind};
use api::proto::{GetStatusRequest, ListServicesRequest};
use std::collections::BTreeSet;

/// Prints the problems of the services, of their stack's volumes and of the nodes that the wait hasn't shown itself.
///
/// # Errors
/// If a request fails.
pub async fn show(client: &Client, filter: &ListServicesRequest, has_failed: bool) -> Result<()> {
    let status = client.control().get_status(GetStatusRequest {}).await?;
    let found = of_status(status.get_ref())?;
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
    let is_relevant = |found: &Finding| match found.kind {
        Kind::PortInUse => ports.contains(&found.port),
        Kind::Firewall | Kind::RouteOverlap | Kind::PortClosed | Kind::PathMtu => true,
        // A crash loop may run all tasks for a while. The error of a failed wait names the missing tasks.
        Kind::TasksMissing => !has_failed && names.contains(found.object.name.as_str()),
        Kind::NodeDown | Kind::DiskFull => has_failed,
        _ => {
            has_failed
                && found.object.kind == SubjectKind::Volume
                && stacks.contains(found.object.stack.as_str())
        }
    };
    for line in lines(&found, |found| {
        found.needs_attention() && is_relevant(found)
    }) {
        eprintln!("warning: {line}");
    }
    Ok(())
}
