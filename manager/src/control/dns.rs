//! Adds, lists and removes zones of DNS. No reply contains their credentials.

use super::{Change, Control};
use crate::dns::{CACHED_MAX_MS, Provider, Value};
use api::message;
use api::model::{DnsProvider, DnsZone, Feature, Message, is_in_zone};
use api::proto::{
    self, AddDnsZoneRequest, DnsZoneName, DnsZoneRow, Done, ListDnsZonesReply, ListDnsZonesRequest,
};
use api::state::{Op, State, Stored};
use api::wire::read;
use planner::refusal::{OLD_MANAGER, Refusal};
use std::collections::BTreeSet;
use std::net::IpAddr;
use tonic::Status;

const ZONES_MAX: usize = 64;
const NAMES_MAX: usize = 64;
const TEXT_BYTES_MAX: usize = 4 << 10;

/// Returns a host name in normal form.
fn host(text: &str) -> Result<String, String> {
    let route = api::syntax::route::url(&format!("https://{}", text.trim())).ok();
    let host = route
        .filter(|route| route.path.is_empty())
        .map(|route| route.host);
    host.ok_or_else(|| format!("{text:?} is not a name in DNS; write one such as example.com"))
}

/// Returns the zone after a request.
fn requested(state: &State, name: &str, request: &AddDnsZoneRequest) -> Result<DnsZone, Refusal> {
    if Feature::DNS.is_missing_at(state.level()) {
        return Err(Refusal::first(format!("dns: {OLD_MANAGER}")));
    }
    let invalid = |text: &str| Refusal::invalid(format!("zone {name}: {text}"));
    let old = state.record::<DnsZone>(name).map(|it| it.content);
    if old.is_none() && state.records::<DnsZone>().count() >= ZONES_MAX {
        return Err(Refusal::exhausted(format!(
            "the cluster has {ZONES_MAX} zones, which is the limit; remove one first"
        )));
    }
    let mut zone = old.cloned().unwrap_or_default();
    let provider: Option<DnsProvider> = read("AddDnsZoneRequest", "provider", request.provider)?;
    zone.provider = provider
        .or(old.map(|it| it.provider))
        .ok_or_else(|| invalid("--provider is missing"))?;
    if old.is_some_and(|old| old.provider != zone.provider) {
        (zone.server, zone.credentials) = Default::default();
    }
    if let Some(server) = &request.server {
        zone.server = match server.parse::<IpAddr>() {
            _ if zone.provider != DnsProvider::Rfc2136 => server.clone(),
            Ok(IpAddr::V6(address)) => format!("[{address}]:53"),
            _ if server.contains(':') => server.clone(),
            _ => format!("{server}:53"),
        };
    }
    // Stored credentials must not reach another server.
    if old.is_some_and(|old| old.server != zone.server) {
        zone.credentials = Default::default();
    }
    if let Some(credentials) = &request.credentials {
        zone.credentials = credentials
            .text
            .trim_start_matches('\u{feff}')
            .trim()
            .to_owned()
            .into();
    }
    if request.sets_names {
        let names: Result<BTreeSet<_>, _> = request.names.iter().map(|it| host(it)).collect();
        zone.names = Vec::from_iter(names.map_err(|text| invalid(&text))?);
    }
    (zone.published, zone.failure) = (None, Message::default());
    let is_generic = matches!(zone.provider, DnsProvider::Rfc2136 | DnsProvider::Http);
    if let Some(outside) = zone.names.iter().find(|it| !is_in_zone(it, name)) {
        Err(invalid(&format!(
            "{outside} is not in it; give --follow a full name, such as www.{name}"
        )))
    } else if name.starts_with('*') {
        Err(invalid("a zone has no wildcard; give that to --follow"))
    } else if is_generic && zone.server.is_empty() {
        Err(invalid("--server is missing"))
    } else if zone.provider == DnsProvider::Http && !zone.names.is_empty() {
        Err(invalid(
            "the provider http changes only the records of challenges; leave --follow out",
        ))
    } else if zone.names.len() > NAMES_MAX
        || zone.server.len() + zone.credentials.text.len() > TEXT_BYTES_MAX
    {
        Err(invalid(&format!(
            "use at most {NAMES_MAX} names, and credentials of {TEXT_BYTES_MAX} bytes"
        )))
    } else {
        Ok(zone)
    }
}

/// Writes and removes a record like that of a challenge. At the top of the zone, it hides no name.
async fn try_access(name: &str, zone: &DnsZone) -> Result<(), Message> {
    let (provider, record) = (
        Provider::new(name, zone)?,
        format!("_acme-challenge.{name}"),
    );
    let value = Value::Text("a-test-by-clusterd".into());
    provider
        .add(&record, std::slice::from_ref(&value), &[])
        .await?;
    provider.remove(&record, &[value]).await
}

pub async fn add(control: &Control, request: AddDnsZoneRequest) -> Result<DnsZoneRow, Status> {
    let name = &host(&request.zone).map_err(Refusal::invalid)?;
    let zone = control
        .read(|state| requested(state, name, &request))
        .await??;
    let tried = try_access(name, &zone).await;
    tried
        .map_err(|text| Refusal::first(format!("zone {name}: {}", api::text::printable(&text))))?;
    let change = control.change(|state, _| {
        // A new revision of the settings ends the backoff of failed orders.
        let settings = state.put_record("", state.route_settings().clone());
        Ok(Change::of(vec![
            state.put_record(name, requested(state, name, &request)?),
            settings,
        ]))
    });
    change.await?;
    Ok(control
        .read(|state| find(state, name).map(|zone| row(state, &zone)))
        .await??)
}

pub async fn list(control: &Control, _: ListDnsZonesRequest) -> Result<ListDnsZonesReply, Status> {
    let rows = |state: &State| ListDnsZonesReply {
        zones: state
            .records::<DnsZone>()
            .map(|zone| row(state, &zone))
            .collect(),
    };
    control.read(rows).await
}

/// Leaves the addresses of names as they are.
pub async fn remove(control: &Control, request: DnsZoneName) -> Result<Done, Status> {
    let name = &host(&request.zone).map_err(Refusal::invalid)?;
    let change = control.change(|state, _| {
        Ok(Change {
            answer: find(state, name)?.content.clone(),
            ops: vec![Op::remove_record::<DnsZone>(name)],
        })
    });
    let zone = change.await?;
    if let Ok(provider) = Provider::new(name, &zone) {
        for challenge in zone.challenges {
            if let Err(reason) = provider
                .remove(&challenge.name, &[Value::Text(challenge.value)])
                .await
            {
                tracing::warn!(
                    name = challenge.name,
                    reason = reason.as_str(),
                    "a TXT record stays"
                );
                break;
            }
        }
    }
    Ok(Done {})
}

fn find<'a>(state: &'a State, name: &str) -> Result<Stored<'a, DnsZone>, Refusal> {
    let missing =
        || Refusal::not_found(message!("no such zone: {name}"; "{command} lists them" => dns_ls()));
    state.record(name).ok_or_else(missing)
}

fn row(state: &State, stored: &Stored<'_, DnsZone>) -> DnsZoneRow {
    let (zone, now) = (stored.content, rpc::now());
    let published = zone.published.clone().unwrap_or_default();
    DnsZoneRow {
        zone: stored.name.into(),
        provider: proto::DnsProvider::from(zone.provider).into(),
        server: zone.server.clone(),
        names: zone.names.clone(),
        has_failed: !zone.failure.is_empty(),
        is_changing: !zone.names.is_empty()
            && planner::dns::decided(state, zone, &[], now).wanted != published.addresses,
        cached_ms: published
            .cached_until
            .within(CACHED_MAX_MS, now)
            .since_ms(now),
        problem: planner::findings::dns::of_zone(state, stored)
            .map(|it| it.text())
            .unwrap_or_default(),
        addresses: if zone.names.is_empty() {
            Vec::new()
        } else {
            published.addresses
        },
    }
}
