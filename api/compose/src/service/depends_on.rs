//! `depends_on:`, the services that start before this one.

use crate::field::{Field, Report};
use crate::keys::{self, DEPENDENCY};
use api::model::DependencyCondition;
use api::yaml::shorten;
use std::collections::{BTreeMap, BTreeSet};

/// Dependencies as written: the key of the other service, and the item that names it.
pub(crate) type Dependencies<'n> = Vec<(&'n str, Field<'n>)>;

/// Settings of the long form, by the key of the other service.
pub(super) type AllTerms<'n> = BTreeMap<&'n str, Terms>;

/// Reads the list, or the long form `{db: {condition: service_healthy}}`. `services` are the keys of all services in the
/// file.
pub(super) fn read<'n>(
    services: &BTreeSet<&str>,
    own: &str,
    field: &Field<'n>,
    report: &mut Report<'_>,
) -> (Dependencies<'n>, AllTerms<'n>) {
    let mut found: Dependencies<'n> = Vec::new();
    let mut all = AllTerms::new();
    if field.is_map() {
        for entry in field.fields(report, "a mapping").unwrap_or_default() {
            let terms = terms(report, &entry);
            if !terms.required && !services.contains(entry.key) {
                continue;
            }
            all.insert(entry.key, terms);
            add(services, own, entry.key, entry, &mut found, report);
        }
        return (found, all);
    }
    let items = field.items(report, "a list of services");
    for item in items.unwrap_or_default() {
        if let Some(name) = item.text(report, "the name of a service") {
            add(services, own, name, item, &mut found, report);
        }
    }
    (found, all)
}

/// Settings of one dependency.
#[derive(Clone, Copy)]
pub(super) struct Terms {
    pub condition: DependencyCondition,
    /// Restarts the service when a deploy changes the other one.
    pub restart: bool,
    required: bool,
}

impl Default for Terms {
    fn default() -> Self {
        Self {
            condition: DependencyCondition::Started,
            restart: false,
            required: true,
        }
    }
}

fn terms(report: &mut Report<'_>, entry: &Field<'_>) -> Terms {
    let mut terms = Terms::default();
    if entry.is_null() {
        return terms;
    }
    for key in entry.fields(report, "a mapping").unwrap_or_default() {
        if DEPENDENCY.is_unset(&key) {
            continue;
        }
        match key.key {
            "condition" => {
                let words = [
                    ("service_started", DependencyCondition::Started),
                    ("service_healthy", DependencyCondition::Healthy),
                    (
                        "service_completed_successfully",
                        DependencyCondition::Completed,
                    ),
                ];
                terms.condition = key.word(report, &words).unwrap_or_default();
            }
            "required" => terms.required = key.flag(report).unwrap_or(true),
            "restart" => terms.restart = key.flag(report).unwrap_or_default(),
            _ => keys::refuse(report, &key, &DEPENDENCY),
        }
    }
    terms
}

/// Adds a dependency, unless it is invalid.
fn add<'n>(
    services: &BTreeSet<&str>,
    own: &str,
    name: &'n str,
    item: Field<'n>,
    found: &mut Dependencies<'n>,
    report: &mut Report<'_>,
) {
    let shown = shorten(name);
    if name == own {
        report.refuse_with(
            &item,
            "a service can't depend on itself",
            "remove this item",
        );
    } else if !services.contains(name) {
        let cure = match keys::nearest(name, services) {
            Some(near) => format!("did you mean {near}?"),
            None => "declare it under services:".into(),
        };
        report.refuse_with(&item, format!("there is no service {shown:?}"), cure);
    } else if found.iter().any(|(other, _)| *other == name) {
        let problem = format!("the service {shown:?} is listed twice");
        report.refuse_with(&item, problem, "remove one of the two");
    } else {
        found.push((name, item));
    }
}

/// Refuses dependency cycles, since none of their services could start first.
pub(crate) fn refuse_circles(services: &BTreeMap<&str, Dependencies<'_>>, report: &mut Report<'_>) {
    // The visited services: true once all their dependencies were visited too, false for those on the current path.
    let mut followed: BTreeMap<&str, bool> = BTreeMap::new();
    for (start, on) in services {
        if followed.contains_key(start) {
            continue;
        }
        followed.insert(start, false);
        let mut path = vec![(*start, on.iter())];
        while let Some((name, rest)) = path.last_mut() {
            let Some((next, item)) = rest.next() else {
                followed.insert(name, true);
                path.pop();
                continue;
            };
            match (followed.get(next), services.get(next)) {
                (Some(true), _) | (_, None) => {}
                (None, Some(on)) => {
                    followed.insert(next, false);
                    path.push((next, on.iter()));
                }
                (Some(false), _) => {
                    let circle = path.iter().map(|(name, _)| *name);
                    let circle = circle.skip_while(|name| name != next);
                    let names: Vec<String> = circle.chain([*next]).map(shorten).collect();
                    let problem = format!("dependency cycle: {}", names.join(" -> "));
                    report.refuse_with(item, problem, "remove one of these dependencies");
                }
            }
        }
    }
}
