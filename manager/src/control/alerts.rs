//! Adds, lists, tests and removes alerts. No reply contains more of a URL than its origin.

use super::{Change, Control};
use crate::alerts::send_test;
use crate::alerts::target::{self, Choices, Target};
use api::message;
use api::model::{Alert, LEVEL_0_2, Timestamp};
use api::proto::{AddAlertRequest, AlertName, AlertRow, Done, ListAlertsReply, ListAlertsRequest};
use api::state::{Op, State, Stored};
use api::wire::read;
use planner::refusal::Refusal;
use planner::validate;
use tonic::Status;

/// Maximum number of alerts.
const ALERTS_MAX: usize = 16;

pub async fn add(control: &Control, request: AddAlertRequest) -> Result<AlertRow, Status> {
    let alert = new_alert(&request)?;
    let change = control.change(|state, at| {
        let name = free_name(state, &request.name, &alert)?;
        Ok(Change {
            ops: vec![state.put_record(&name, alert.clone())],
            answer: row(&name, &alert, at),
        })
    });
    change.await
}

fn new_alert(request: &AddAlertRequest) -> Result<Alert, Refusal> {
    let choices = Choices {
        kind: read("AddAlertRequest", "kind", request.kind)?,
        after_ms: request.after_ms,
        severity: read("AddAlertRequest", "severity", request.severity)?,
        every_ms: request.every_ms,
    };
    let text = request.url.as_ref().map_or("", |url| &url.text);
    let url = target::parse_url(text).map_err(Refusal::invalid)?;
    Ok(Alert {
        settings: target::settings(&url, &choices).map_err(Refusal::invalid)?,
        url: String::from(url).into(),
        ..Alert::default()
    })
}

/// Checks that the alert can be added, and returns its name.
fn free_name(state: &State, name: &str, alert: &Alert) -> Result<String, Refusal> {
    if state.level() < LEVEL_0_2 {
        return Err(Refusal::first(format!(
            "alerts: {}",
            planner::refusal::OLD_MANAGER
        )));
    }
    let all = || state.records::<Alert>();
    if let Some(same) = all().find(|other| other.content.url == alert.url) {
        let name = same.name;
        return Err(Refusal::taken(message!(
            "alert {name} has this URL already";
            "to change it, run {command} first" => alert_rm(&name)
        )));
    }
    if all().count() >= ALERTS_MAX {
        return Err(Refusal::exhausted(format!(
            "the cluster has {ALERTS_MAX} alerts, which is the limit; remove one first"
        )));
    }
    let is_free = |name: &str| state.record::<Alert>(name).is_none();
    if name.is_empty() {
        let kind = alert.settings.kind.as_str();
        let numbered = (2..=ALERTS_MAX).map(|number| format!("{kind}-{number}"));
        let mut names = [kind.to_owned()].into_iter().chain(numbered);
        return Ok(names.find(|name| is_free(name)).unwrap_or_default());
    }
    let mut problems = Vec::new();
    validate::object("alert", hide_url(name), &mut problems);
    if !problems.is_empty() {
        return Err(Refusal::invalid(problems.join("\n")));
    }
    match is_free(name) {
        true => Ok(name.to_owned()),
        false => Err(Refusal::taken(message!(
            "alert {name} exists already";
            "choose another --name,";
            "or run {command} first" => alert_rm(&name)
        ))),
    }
}

/// Keeps a URL that was given in place of a name out of the refusal.
fn hide_url(name: &str) -> &str {
    if name.contains('/') { "(a URL)" } else { name }
}

pub async fn list(control: &Control, _: ListAlertsRequest) -> Result<ListAlertsReply, Status> {
    let rows = |state: &State| ListAlertsReply {
        alerts: state.records::<Alert>().map(stored_row).collect(),
    };
    control.read(rows).await
}

pub async fn test(control: &Control, request: AlertName) -> Result<AlertRow, Status> {
    let name = &request.name;
    let target = control.read(|state| find(state, name).map(|alert| Target::of(&alert)));
    let target = target.await??;
    if let Err(error) = send_test(control, &control.principal, &target).await? {
        let origin = target::origin(&target.url);
        return Err(Refusal::first(format!("alert {name} ({origin}): {error}")).into());
    }
    let row = control.read(|state| find(state, name).map(stored_row));
    Ok(row.await??)
}

pub async fn remove(control: &Control, request: AlertName) -> Result<Done, Status> {
    let change = control.change(|state, _| {
        let alert = find(state, &request.name)?;
        Ok(Change {
            ops: vec![Op::remove_record::<Alert>(alert.name)],
            answer: Done {},
        })
    });
    change.await
}

fn find<'a>(state: &'a State, name: &str) -> Result<Stored<'a, Alert>, Refusal> {
    state.record(name).ok_or_else(|| {
        let name = hide_url(name);
        Refusal::not_found(
            message!("no such alert: {name:?}"; "{command} lists the names" => alert_ls()),
        )
    })
}

fn stored_row(alert: Stored<'_, Alert>) -> AlertRow {
    row(alert.name, alert.content, alert.meta.created_at)
}

fn row(name: &str, alert: &Alert, created_at: Timestamp) -> AlertRow {
    AlertRow {
        name: name.to_owned(),
        origin: target::origin(&alert.url),
        settings: Some((&alert.settings).into()),
        delivery: Some((&alert.delivery).into()),
        open: u32::try_from(alert.reported.len()).unwrap_or(u32::MAX),
        created_at: created_at.0,
    }
}
