//! Groups equal errors, and equal warnings, of several services into one that lists the services.

use super::error::{ComposeError, Warning};
use std::collections::{BTreeSet, HashMap};

/// An error or a warning.
pub(super) trait Message {
    fn path(&self) -> &str;
    /// Problem and cure.
    fn text(&self) -> (&str, &str);
    fn also(&mut self) -> &mut Vec<String>;
}

impl Message for ComposeError {
    fn path(&self) -> &str {
        &self.path
    }
    fn text(&self) -> (&str, &str) {
        (&self.problem, self.cure.as_deref().unwrap_or_default())
    }
    fn also(&mut self) -> &mut Vec<String> {
        &mut self.also
    }
}

impl Message for Warning {
    fn path(&self) -> &str {
        &self.path
    }
    fn text(&self) -> (&str, &str) {
        (&self.text, "")
    }
    fn also(&mut self) -> &mut Vec<String> {
        &mut self.also
    }
}

/// Keeps the messages of the first service with a problem, and adds the other services with the same problem to the
/// first of them. Two problems are the same if key, problem and cure are.
pub(super) fn by_service<M: Message>(messages: Vec<M>, services: &BTreeSet<String>) -> Vec<M> {
    let mut out: Vec<M> = Vec::with_capacity(messages.len());
    // The first message of each kind, with its service.
    let mut first: HashMap<(String, String, String), (usize, String)> = HashMap::new();
    for message in messages {
        let Some((service, key)) = split(message.path(), services) else {
            out.push(message);
            continue;
        };
        let (problem, cure) = message.text();
        let kind = (without_indexes(key), problem.to_owned(), cure.to_owned());
        match first.get(&kind) {
            Some((at, known)) if known != service => {
                let also = out[*at].also();
                if !also.iter().any(|other| other == service) {
                    also.push(service.to_owned());
                }
            }
            Some(_) => out.push(message),
            None => {
                first.insert(kind, (out.len(), service.to_owned()));
                out.push(message);
            }
        }
    }
    out
}

/// Splits `services.web.ports[0]` into `web` and `ports[0]`. The names of services may contain dots.
fn split<'p>(path: &'p str, services: &BTreeSet<String>) -> Option<(&'p str, &'p str)> {
    let rest = path.strip_prefix("services.")?;
    let dots = rest.match_indices('.').map(|(dot, _)| dot);
    let longest = dots.rev().find(|dot| services.contains(&rest[..*dot]))?;
    Some((&rest[..longest], &rest[longest + 1..]))
}

/// Removes the `[0]` of list items.
fn without_indexes(key: &str) -> String {
    let parts = key.split('[').enumerate();
    parts
        .map(|(i, part)| match part.split_once(']') {
            Some((_, after)) if i > 0 => after,
            _ => part,
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn warning(path: &str, text: &str) -> Warning {
        Warning {
            lack: None,
            file: "a.yml".into(),
            at: None,
            path: path.into(),
            text: text.into(),
            also: vec![],
        }
    }

    #[test]
    fn equal_messages_of_several_services_become_one() {
        let messages = vec![
            warning("services.web.ports[0]", "a"),
            warning("services.web.ports[1]", "a"),
            warning("services.api.v1.ports[3]", "a"),
            warning("services.api.v1.ports[4]", "a"),
            warning("services.db.ports", "b"),
            warning("services.db.user", "a"),
            warning("services.db.ports[0]", "a"),
            warning("networks.web.ports", "a"),
        ];
        let services = ["web", "api", "api.v1", "db"].map(String::from).into();
        let lines: Vec<_> = by_service(messages, &services)
            .iter()
            .map(ToString::to_string)
            .collect();
        assert_eq!(
            lines,
            [
                "a.yml: services.web.ports[0]: a (also in services api.v1, db)",
                "a.yml: services.web.ports[1]: a",
                "a.yml: services.db.ports: b",
                "a.yml: services.db.user: a",
                "a.yml: networks.web.ports: a",
            ]
        );
    }
}
