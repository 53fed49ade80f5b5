//! Findings with one cause, as users see them: the cause, and its consequences below it.

use crate::model::{Finding, RootCause, Severity};
use std::borrow::Borrow;
use std::collections::BTreeMap;

/// A finding with its consequences.
#[derive(Debug)]
pub struct Group<'a, T = Finding> {
    /// The gravest severity of all.
    pub severity: Severity,
    pub head: &'a T,
    pub consequences: Vec<&'a T>,
}

/// Returns the groups, the gravest first and otherwise in the order of `findings`. A consequence whose cause isn't in the
/// list is a group of its own.
pub fn groups<T: Borrow<Finding>>(findings: &[T]) -> Vec<Group<'_, T>> {
    let alone = |head| Group {
        severity: T::borrow(head).severity,
        head,
        consequences: Vec::new(),
    };
    let mut all: Vec<_> = findings.iter().map(|head| Some(alone(head))).collect();
    let listed = || findings.iter().map(T::borrow).enumerate();
    let causes: BTreeMap<RootCause, usize> = listed()
        .filter(|(_, found)| found.follows_from.is_none())
        .map(|(at, found)| (found.as_cause(), at))
        .collect();
    for (at, found) in listed() {
        let cause = found.follows_from.as_ref().and_then(|it| causes.get(it));
        if let Some(group) = cause.and_then(|cause| all[*cause].as_mut()) {
            group.severity = group.severity.min(found.severity);
            group.consequences.push(&findings[at]);
            all[at] = None;
        }
    }
    let mut groups: Vec<_> = all.into_iter().flatten().collect();
    groups.sort_by_key(|group| group.severity);
    groups
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::{FindingKind, Subject, SubjectKind};

    #[test]
    fn a_group_is_as_grave_as_its_consequences_and_none_is_lost() {
        let finding = |name, severity, cause: Option<&Finding>| Finding {
            follows_from: cause.map(Finding::as_cause),
            ..Subject::named(SubjectKind::Service, name, None).finding(
                severity,
                FindingKind::Update,
                name,
                "",
            )
        };
        let cause = finding("cause", Severity::Warning, None);
        let hidden = finding("hidden", Severity::Fault, None);
        let found = [
            finding("effect", Severity::Fault, Some(&cause)),
            finding("orphan", Severity::Warning, Some(&hidden)),
            cause,
        ];
        let shown = groups(&found).into_iter();
        let shown: Vec<_> = shown
            .map(|it| (it.severity, &*it.head.cause, it.consequences))
            .collect();
        let expected = [
            (Severity::Fault, "cause", vec![&found[0]]),
            (Severity::Warning, "orphan", vec![]),
        ];
        assert_eq!(shown, expected);
    }
}
