//! Reads messages that have only a text: those that releases before 0.5.0 have stored or send, and those that came through a
//! container's shim, Docker's API or another program.
//!
//! Their cures are clauses that `; ` separates, with commands in backticks. The cost of such a command is unknown.

use crate::reason::TEXTS;
use crate::text::clauses;
use crate::value::WARNING_LABEL;
use crate::{Cost, CureMark, Message, Reason};
use std::ops::Range;

/// Beginnings of the commands that stand on their own line.
const PROGRAMS: [&str; 5] = [
    "clusterctl ",
    "sudo ",
    "systemctl ",
    "journalctl ",
    "timedatectl ",
];

/// Returns the message that a text stands for.
#[must_use]
pub fn read(labelled: &str) -> Message {
    let text = labelled.strip_prefix(WARNING_LABEL).unwrap_or(labelled);
    let parts = clauses(text.lines().next().unwrap_or_default(), "; ");
    Message::from(text).marked(|marks| {
        marks.is_warning = text.len() < labelled.len();
        marks.reason = reason(text);
        marks.cures = cures(text, parts.get(1..).unwrap_or_default());
    })
}

/// Returns the message for a text that has only cures.
#[must_use]
pub fn advice(text: &str) -> Message {
    Message::from(text).marked(|marks| marks.cures = cures(text, &clauses(text, "; ")))
}

/// Returns the reason of a text, which may follow a task's exit code.
#[must_use]
pub fn reason(text: &str) -> Option<Reason> {
    let after_code = (text.strip_prefix("exit code ")).and_then(|it| it.split_once(": "));
    let text = after_code.map_or(text, |(_, rest)| rest);
    let found = TEXTS.iter().find(|(_, start)| {
        (text.strip_prefix(start)).is_some_and(|rest| !rest.starts_with(|c| c != ' ' && c != ':'))
    });
    found.map(|(reason, _)| *reason)
}

fn cures(text: &str, parts: &[&str]) -> Vec<CureMark> {
    let place = |part: &str| {
        let start = part.as_ptr().addr() - text.as_ptr().addr();
        start..start + part.len()
    };
    let mut found: Vec<Range<usize>> = Vec::new();
    for part in parts {
        for (at, choice) in clauses(part, ", or ").into_iter().enumerate() {
            match found.last_mut() {
                Some(last) if at > 0 && commands(choice).is_empty() => last.end = place(choice).end,
                _ if at > 0 => found.push(place(choice).start - "or ".len()..place(choice).end),
                _ => found.push(place(choice)),
            }
        }
    }
    let mark = |clause: Range<usize>| match commands(&text[clause.clone()])[..] {
        [] => CureMark::by_hand(clause, Cost::None),
        [line] => CureMark {
            clause,
            command: place(line).start - 1..place(line).end + 1,
            cost: Cost::default(),
        },
        _ => CureMark::by_hand(clause, Cost::default()),
    };
    found.into_iter().map(mark).collect()
}

/// Returns the lines of the commands in a text.
#[must_use]
pub fn commands(text: &str) -> Vec<&str> {
    let closed = text.rsplit_once('`').map_or("", |(closed, _)| closed);
    let quoted = closed.split('`').skip(1).step_by(2);
    quoted
        .filter(|text| PROGRAMS.iter().any(|it| text.starts_with(it)))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Reason::*;

    #[test]
    fn cures_with_a_command_keep_their_order_behind_the_others() {
        let message = read(
            "Warning: no file \"a; b\"; `clusterctl volume restore a` continues with the backup; \
             start the node, or wait, or go back with `clusterctl exec a sh -c 'b; c'`",
        );
        assert_eq!(
            (message.is_warning(), message.cause()),
            (true, "no file \"a; b\"")
        );
        let line = |it: crate::Cure| format!("{:?}|{}|{}", it.cost, it.purpose, it.command);
        assert_eq!(
            Vec::from_iter(message.cures().into_iter().map(line)),
            [
                "None|start the node, or wait|",
                "Data|this command continues with the backup|clusterctl volume restore a",
                "Data|or go back with|clusterctl exec a sh -c 'b; c'",
            ]
        );
        for odd in [
            "",
            "; ",
            "a; `clusterctl status",
            "; a, or , or `sudo b`",
            "a, or `sudo b`; c",
        ] {
            let message = read(odd);
            assert_eq!(message, odd);
            assert_eq!(message.marks().cures.len(), message.cures().len(), "{odd}");
        }
    }

    #[test]
    fn the_messages_that_0_2_0_has_stored_keep_their_reasons() {
        for (message, expected) in [
            (
                "waits for the nodes to report whether they have /srv",
                Some(AwaitsPaths),
            ),
            ("waits for service db to start", Some(AwaitsService)),
            ("waits for service-host, which is down", None),
            (
                "exit code 143: stopped for a copy of its volumes",
                Some(StoppedForCopy),
            ),
            ("its lease expired: no contact", Some(LeaseExpired)),
            (
                "no node has room for a new task beside the old one, so the old one stops first",
                Some(StoppedFirst),
            ),
            (
                "the rebalance was stopped: a task has failed",
                Some(RebalanceStopped),
            ),
            ("a user asked for it", Some(RollbackRequested)),
            ("a user has cancelled it", Some(RestoreCancelled)),
            ("exit code 1", None),
        ] {
            assert_eq!(reason(message), expected, "{message}");
        }
        assert!(
            TEXTS
                .iter()
                .all(|(reason, text)| reason.to_string() == *text)
        );
    }
}
