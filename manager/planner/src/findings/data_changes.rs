//! Effects of earlier changes on data, while they last. Pure.

use api::advice;
use api::findings::EVENT_WARNS_MS;
use api::model::{
    DataChange, DataChangeKind as Kind, Finding, FindingKind, Message, Severity, Subject,
    SubjectKind, Timestamp, is_folder,
};
use api::state::{State, Stored};
use scheduler::volumes::protection::{Side, lasts, protection};
use scheduler::volumes::{Scope, observe_within};

/// Returns the recorded effects, each with `true` if it lasts.
pub fn all(state: &State) -> Vec<(Stored<'_, DataChange>, bool)> {
    let (records, mut scope) = (
        Vec::from_iter(state.records::<DataChange>()),
        Scope::default(),
    );
    if records.is_empty() {
        return Vec::new();
    }
    for change in records.iter().map(|it| it.content) {
        scope.add_data(&change.data);
        scope.services.insert(change.service_name.clone());
    }
    scope.complete(state);
    let observed = observe_within(state, &scope);
    let services = scope
        .services
        .iter()
        .filter_map(|name| Some(&**state.service_by_name(name)?));
    let now = Side {
        state,
        observed: &observed,
        data: &protection(state, &observed, services),
    };
    let judged = records.into_iter().map(|it| (lasts(it.content, now), it));
    judged.map(|(lasts, it)| (it, lasts)).collect()
}

/// Returns a finding for each effect that lasts. The user may have intended it, so it becomes a note after an hour.
#[must_use]
pub fn findings(state: &State, now: Timestamp) -> Vec<Finding> {
    let lasting = all(state).into_iter().filter(|(_, lasts)| *lasts);
    let findings = lasting.filter_map(|(stored, _)| {
        let DataChange { kind, data, stack, text, .. } = stored.content;
        let cure: Message = match kind {
            Kind::SetAside | Kind::Deleted | Kind::LessRetention => return None,
            Kind::Replaced if !is_folder(data) && !state.volumes().contains_key(data.as_str()) => "if you need them, undo the change. A service that has left their node returns only with a constraint".into(),
            Kind::Replaced | Kind::Unmounted if is_folder(data) => advice!("if you need that data, mount {data} as before"),
            Kind::Replaced | Kind::Unmounted => {
                advice!("if you need that data, mount {data} as before"; "to see its size: {command}" => volume_inspect(&data))
            }
            Kind::Split => "if all replicas need the same files, run one replica, mount them with :ro, or use a network share".into(),
            Kind::Bypassed => advice!("mount the data at {}, or return to the earlier image", stored.content.path),
            Kind::Opened => return opened(state, &stored, now),
            Kind::NoBackup => "its earlier backups are kept. For new ones, give the volume `x-backup: {to: REPOSITORY, schedule: '@daily'}` in its Compose file, or `x-backup: false` if it needs none".into(),
            Kind::NoArchive => "if that is a mistake, give its x-backup point_in_time again".into(),
            Kind::NoStandby => "if that is a mistake, give it x-standby in its Compose file".into(),
            Kind::NoFailover => "if that is a mistake, undo the change".into(),
        };
        let cure = cure.and(super::acknowledged::cure(data));
        let is_recent = now.since_ms(stored.meta.updated_at.or_long_ago(now)) < EVENT_WARNS_MS;
        let severity = if is_recent { Severity::Warning } else { Severity::Note };
        let object = Subject::named(SubjectKind::Volume, data, stack.as_deref());
        Some(object.finding(severity, FindingKind::DataChange, text, cure))
    });
    findings.collect()
}

/// Returns the finding about a port or a route that admits more clients. It ends after a week.
fn opened(state: &State, stored: &Stored<'_, DataChange>, now: Timestamp) -> Option<Finding> {
    let severity = match now.since_ms(stored.meta.updated_at.or_long_ago(now)) {
        ..EVENT_WARNS_MS => Severity::Warning,
        EVENT_WARNS_MS..scheduler::exposure::SHOWN_MS => Severity::Note,
        _ => return None,
    };
    let object = Subject::service(state.services().get(&stored.content.service)?);
    let cure = advice!(
        "if that is a mistake, restore the limit. Otherwise this is a warning for an hour only"
    );
    Some(object.finding(severity, FindingKind::Opened, &stored.content.text, cure))
}
