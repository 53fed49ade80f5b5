//! Changes of the settings of all routes.

use crate::certificates;
use crate::control::Control;
use api::model::{
    Command, Constraint, Feature, Issuer, Message, Node, Protocol, ROUTE_SUBNETS_MAX, Route,
    RouteSettings, ServiceSpec,
};
use api::proto::RouteSettingsChange;
use api::state::{Op, State, Transaction};
use api::syntax::route as syntax;
use api::{message, warning};
use planner::proxies::old_release;
use planner::refusal::{OLD_MANAGER, Refusal};
use planner::{deploy, lookup};
use rustls::pki_types::{CertificateDer, pem::PemObject};
use scheduler::routes::{is_manager, serves};

/// Maximum length of an email address (RFC 5321).
const EMAIL_MAX: usize = 254;
/// Maximum length of the directory's URL, and of a constraint.
const TEXT_MAX: usize = 1024;
/// Maximum size of the roots of the directory, in bytes.
const ROOTS_MAX: usize = 64 << 10;
/// Maximum number of constraints.
const CONSTRAINTS_MAX: usize = 64;

/// Checks the parts of a change that need the network: the CA's directory and the dashboard's ports. Returns remarks.
pub(super) async fn probe(
    control: &Control,
    change: &RouteSettingsChange,
) -> Result<Vec<String>, tonic::Status> {
    let look = |state: &State| {
        let settings = changed(state, change)?;
        let dashboard = ServiceSpec {
            routes: settings.dashboard.iter().cloned().collect(),
            ..ServiceSpec::default()
        };
        let ports = deploy::unchecked_ports(state, &[&dashboard], None);
        let stored = state.record::<Issuer>(settings.directory());
        let is_bound = bound_account(state, &settings, change)?.is_some()
            || stored.is_some_and(|it| !it.content.external_id.is_empty());
        Ok::<_, Refusal>((settings, ports, is_bound))
    };
    let (settings, ports, is_bound) = control.read(look).await??;
    crate::control::route_ports::check_ports_free(control, &ports, is_manager).await?;
    let acme = [
        &change.acme_email,
        &change.acme_directory,
        &change.acme_ca_pem,
    ];
    if settings.acme_email.is_empty() || acme.iter().all(|given| given.is_none()) {
        return Ok(Vec::new());
    }
    let terms = certificates::terms(&settings, is_bound)
        .await
        .map_err(Refusal::first)?;
    let directory = settings.directory();
    Ok(vec![match terms {
        Some(terms) => format!(
            "Certificates come from {directory}. By ordering them, you accept the terms of that CA: {terms}"
        ),
        None => format!("Certificates come from {directory}, which names no terms."),
    }])
}

/// Returns the settings after a change.
///
/// # Errors
/// The first invalid value.
pub(super) fn changed(
    state: &State,
    change: &RouteSettingsChange,
) -> Result<RouteSettings, Refusal> {
    if Feature::ROUTES.is_missing_at(state.level()) {
        return Err(Refusal::first(format!("routes: {OLD_MANAGER}")));
    }
    let mut settings = state.route_settings().clone();
    set(&mut settings, change).map_err(Refusal::invalid)?;
    if change.proxy_protocol.is_some()
        && !settings.proxy_protocol.is_empty()
        && let Some(reason) = old_release(state)
    {
        return Err(Refusal::first(format!("--proxy-protocol: {reason}")));
    }
    Ok(settings)
}

/// Returns the account at the CA of the settings, if a change gives it a binding to an external one.
///
/// # Errors
/// If the binding is invalid.
pub(super) fn bound_account(
    state: &State,
    settings: &RouteSettings,
    change: &RouteSettingsChange,
) -> Result<Option<Issuer>, Refusal> {
    let Some(id) = &change.acme_eab_id else {
        return Ok(None);
    };
    if Feature::PROXY_PROTOCOL_AND_EAB.is_missing_at(state.level()) {
        return Err(Refusal::first(format!("--acme-eab-id: {OLD_MANAGER}")));
    }
    let key = change.acme_eab_key.clone().unwrap_or_default().text;
    if id.is_empty()
        || id.len() + key.len() > TEXT_MAX
        || certificates::external_key(&key).is_none()
    {
        return Err(Refusal::invalid(
            "--acme-eab-id and --acme-eab-key take the key id and the HMAC key in Base64, as the CA shows them",
        ));
    }
    let old = state.record::<Issuer>(settings.directory());
    Ok(Some(Issuer {
        external_id: id.clone(),
        external_key: key.into(),
        failure: None,
        ..old.map(|it| it.content.clone()).unwrap_or_default()
    }))
}

fn set(settings: &mut RouteSettings, change: &RouteSettingsChange) -> Result<(), String> {
    if let Some(text) = &change.acme_email {
        settings.acme_email = unless_empty(text, email)?.unwrap_or_default();
    }
    if let Some(text) = &change.acme_directory {
        settings.acme_directory = unless_empty(text, directory)?.unwrap_or_default();
    }
    if let Some(text) = &change.acme_ca_pem {
        settings.acme_ca_pem = unless_empty(text, roots)?.unwrap_or_default();
    }
    if let Some(list) = &change.constraints {
        if list.values.len() > CONSTRAINTS_MAX
            || list.values.iter().any(|text| text.len() > TEXT_MAX)
        {
            return Err(format!(
                "--route-constraint: use at most {CONSTRAINTS_MAX} constraints of {TEXT_MAX} bytes"
            ));
        }
        let read = list.values.iter().map(|text| text.parse::<Constraint>());
        let read: Result<_, _> = read.collect();
        settings.constraints = read.map_err(|error| format!("--route-constraint: {error}"))?;
    }
    for (option, list, subnets) in [
        (
            "--trusted-proxy",
            &change.trusted_proxies,
            &mut settings.trusted_proxies,
        ),
        (
            "--proxy-protocol",
            &change.proxy_protocol,
            &mut settings.proxy_protocol,
        ),
    ] {
        let Some(list) = list else { continue };
        if list.values.len() > ROUTE_SUBNETS_MAX {
            return Err(format!("{option}: use at most {ROUTE_SUBNETS_MAX} subnets"));
        }
        let read: Result<_, _> = list
            .values
            .iter()
            .map(|text| syntax::subnet(text))
            .collect();
        *subnets = read.map_err(|error| format!("{option}: {error}"))?;
    }
    if let Some(text) = &change.dashboard {
        let read = unless_empty(text, dashboard);
        settings.dashboard = read.map_err(|error| format!("--dashboard: {error}"))?;
    }
    Ok(())
}

fn unless_empty<T>(text: &str, read: fn(&str) -> Result<T, String>) -> Result<Option<T>, String> {
    (!text.is_empty()).then(|| read(text)).transpose()
}

fn email(text: &str) -> Result<String, String> {
    let is_allowed = |b: u8| b.is_ascii_graphic() && !b"@,;:<>?\"".contains(&b);
    let is_part = |part: &str| !part.is_empty() && part.bytes().all(is_allowed);
    match text.split_once('@') {
        Some((user, domain)) if text.len() <= EMAIL_MAX && is_part(user) && is_part(domain) => {
            Ok(text.into())
        }
        _ => {
            Err("--acme-email: the address is not valid; use one such as admin@example.com".into())
        }
    }
}

fn directory(text: &str) -> Result<String, String> {
    let is_secure = |uri: http::Uri| {
        let has_host = uri.authority().is_some_and(|it| !it.as_str().contains('@'));
        uri.scheme_str() == Some("https") && has_host
    };
    match text.len() <= TEXT_MAX && text.parse().is_ok_and(is_secure) {
        true => Ok(text.into()),
        false => Err("--acme-directory: the URL is not valid; use one such as https://ca.example.com/directory".into()),
    }
}

fn roots(text: &str) -> Result<String, String> {
    let text = text.trim_start_matches('\u{feff}');
    // `cluster inspect` returns this text.
    if text.contains("PRIVATE KEY") {
        return Err(
            "--acme-ca: the file contains a private key; use one with only the CA's certificate"
                .into(),
        );
    }
    let mut store = rustls::RootCertStore::empty();
    let is_valid = text.len() <= ROOTS_MAX
        && CertificateDer::pem_slice_iter(text.as_bytes())
            .all(|cert| cert.is_ok_and(|cert| store.add(cert).is_ok()));
    match is_valid && !store.is_empty() {
        true => Ok(text.into()),
        false => Err(format!(
            "--acme-ca: the file is not valid; use the CA's certificates in PEM format, of at most {} KiB",
            ROOTS_MAX >> 10
        )),
    }
}

fn dashboard(text: &str) -> Result<Route, String> {
    let route = syntax::url(text).map_err(|problem| problem.to_string())?;
    match route.https && route.path.is_empty() && !route.host.starts_with('*') {
        true => Ok(route),
        false => Err("the dashboard needs HTTPS and a host name of its own; use a URL without a path, such as https://cluster.example.com".into()),
    }
}

/// Checks the effect of an update's operations on routes. Returns remarks.
///
/// # Errors
/// If the new settings conflict with the cluster's nodes or services.
pub(super) fn review(before: &State, ops: &[Op]) -> Result<Vec<Message>, Refusal> {
    if ops.is_empty() {
        return Ok(Vec::new());
    }
    let mut after = before.clone();
    let transaction = Transaction {
        at: api::model::Timestamp::default(),
        ops: ops.to_vec(),
    };
    let applied = after.apply(before.revision() + 1, transaction);
    applied.map_err(|error| Refusal::first(error.message))?;
    check(before, &after).map_err(Refusal::first)?;
    Ok(notes(before, &after))
}

fn serving(state: &State) -> impl Iterator<Item = &Node> {
    let nodes = state.nodes().values().map(|node| &**node);
    nodes.filter(move |node| serves(state, node))
}

fn check(before: &State, after: &State) -> Result<(), Message> {
    let (old, new) = (before.route_settings(), after.route_settings());
    let has_other_nodes = old.constraints != new.constraints;
    if !has_other_nodes && old.dashboard == new.dashboard {
        return Ok(());
    }
    if has_other_nodes && !new.constraints.is_empty() && serving(after).next().is_none() {
        let all: Vec<String> = new.constraints.iter().map(ToString::to_string).collect();
        return Err(message!(
            "no node of this version meets {}, so none would serve routes", all.join(" and ");
            "label one first with {command}, or use another constraint" => any_node_label()
        ));
    }
    if let Some(dashboard) = &new.dashboard {
        check_dashboard(after, dashboard)
            .map_err(|problem| problem.after(format_args!("dashboard {}: ", dashboard.url())))?;
    }
    let ports_before = before.route_ports();
    let is_new = |_: &ServiceSpec, port: u16| has_other_nodes || !ports_before.contains(&port);
    deploy::host_port_conflict(after, is_new).map_or(Ok(()), Err)
}

fn check_dashboard(state: &State, dashboard: &Route) -> Result<(), Message> {
    for (route, service) in state.routes() {
        if let Some(service) = service.filter(|_| route.host == dashboard.host) {
            return Err(
                message!("service {} has the route {}", service.spec.name, route.url(); "the dashboard needs a host name of its own"),
            );
        }
    }
    for port in dashboard.node_ports() {
        let holder = state.ingress_port_holder(Protocol::Tcp, *port);
        if let Some(holder) = holder.and_then(|id| state.services().get(&id)) {
            return Err(message!(
                "it needs port {port}/tcp, which is published by service {}", holder.spec.name;
                "publish another port,";
                "or use {command}" => dashboard()
            ));
        }
    }
    match serving(state).any(is_manager) {
        true => Ok(()),
        false => Err("only managers serve it, and none meets the constraints of routes; change --route-constraint".into()),
    }
}

fn notes(before: &State, after: &State) -> Vec<Message> {
    let mut notes = Vec::new();
    let names = |nodes: Vec<&Node>| {
        let mut names: Vec<String> = nodes.into_iter().map(lookup::name).collect();
        names.sort();
        names.join(", ")
    };
    let stopped: Vec<&Node> = serving(before)
        .filter(|node| !serves(after, node))
        .collect();
    if !stopped.is_empty() && after.routes().next().is_some() {
        let reason = match after.route_settings().constraints.is_empty() {
            true => " Strict workers serve routes only if --route-constraint chooses them.",
            false => "",
        };
        notes.push(warning!(
            "routes are no longer served by {}", names(stopped);
            "point their DNS names at {}.{reason}", names(serving(after).collect())
        ));
    }
    let dashboard = after.route_settings().dashboard.as_ref();
    let old = before.route_settings().dashboard.as_ref();
    if let Some(dashboard) = dashboard.filter(|_| dashboard != old) {
        notes.push(message!(
            "Dashboard: {}. Point its DNS name at managers only: {}",
            dashboard.url(),
            names(serving(after).filter(|node| is_manager(node)).collect())
        ));
        if after.records::<api::model::Account>().next().is_none() {
            notes.push(message!(
                "Nobody can log in until you add a user with {}",
                Command::user_add_admin()
            ));
        }
        notes.extend(deploy::route_notes(after, &[dashboard]));
    }
    notes
}

#[cfg(test)]
mod tests;
