//! Merges two trees by the rules of the Compose specification: mappings merge, lists are appended, and other values of the
//! later tree win. Some keys have rules of their own, see [`rule`].
//!
//! Each value keeps its position, so errors name the file that it comes from.

use super::field::Report;
use super::keys::CLIENT_LIMITS;
use super::merge_keys::{self as key, KeyOf};
use api::yaml::Position;
use api::yaml::{Entry, Merge, Node, Value, show_key};
use std::collections::HashMap;

/// Merging of a key that can't follow the general rules.
enum Rule {
    /// The later value wins, whatever its type.
    Replace,
    /// Mapping, or list of `KEY=VALUE`: merged by key.
    Pairs,
    /// Mapping, or list of its keys: merged by key. The function returns the value for an item of the list.
    Names(fn(Position) -> Value),
    /// List whose items are identified by a key, such as the target of a mount: a later item replaces the earlier one of
    /// the same key. A single value stands for a list of one item.
    Items(KeyOf),
    /// Mapping of names to addresses, or list of `NAME=ADDRESS`: appended, because a name may have several addresses.
    Hosts,
    /// Options of different drivers don't mix.
    Logging,
    /// A text, or a mapping with the text under this key.
    Short(&'static str),
    General,
}

/// Returns the rule of a path of keys.
fn rule(path: &[&str]) -> Rule {
    use Rule::{General, Hosts, Items, Logging, Names, Pairs, Replace, Short};
    match *path {
        ["networks", _, "ipam", "config"] => Items(key::subnet),
        ["volumes", _, "x-backup", "before" | "after"] => Replace,
        [
            "services" | "networks" | "volumes" | "secrets" | "configs",
            _,
            "labels",
        ] => Pairs,
        ["services", _, ref rest @ ..] => match *rest {
            ["command" | "entrypoint"] | ["healthcheck", "test"] => Replace,
            ["environment" | "labels" | "annotations" | "sysctls", _] => Replace,
            ["deploy" | "build", "labels" | "args", _] => Replace,
            ["environment" | "annotations" | "sysctls"] | ["deploy", "labels"] => Pairs,
            ["build", "args" | "labels" | "additional_contexts"] => Pairs,
            ["depends_on"] => Names(started),
            ["networks" | "models"] => Names(|_| Value::Null),
            ["ports"] => Items(key::port),
            ["x-routes"] => Items(key::route),
            ["volumes" | "devices"] => Items(key::target),
            ["secrets" | "configs"] => Items(key::payload),
            ["env_file" | "label_file"] => Items(key::file),
            ["tmpfs"] => Items(key::tmpfs),
            ["dns" | "dns_opt" | "dns_search" | "cap_add" | "cap_drop" | "expose"] => {
                Items(key::text)
            }
            ["links" | "external_links" | "profiles" | "group_add" | "security_opt"] => {
                Items(key::text)
            }
            ["networks", _, "aliases" | "link_local_ips"] => Items(key::text),
            ["extra_hosts"] | ["build", "extra_hosts"] => Hosts,
            ["logging"] => Logging,
            ["ulimits", _] => Short("soft"),
            ["build"] => Short("context"),
            _ => General,
        },
        _ => General,
    }
}

/// Returns the long form of an item of `depends_on`.
fn started(at: Position) -> Value {
    let node = Node::text(at, "service_started");
    let key = "condition".into();
    Value::Map(vec![Entry { key, at, node }])
}

/// Merges `later` into `earlier`. Both are at this path of keys.
pub(super) fn merge(earlier: Node, later: Node, path: &[&str], report: &mut Report<'_>) -> Node {
    if later.merge != Merge::Rules || earlier.merge == Merge::Reset {
        return later;
    }
    let kept = earlier.merge;
    let mut merged = by_rule(earlier, later, path, report);
    // The tag of an earlier value also applies to what comes before both.
    if merged.merge == Merge::Rules {
        merged.merge = kept;
    }
    merged
}

fn by_rule(earlier: Node, later: Node, path: &[&str], report: &mut Report<'_>) -> Node {
    match rule(path) {
        Rule::Replace => later,
        Rule::Pairs => maps(earlier, later, path, report, pair),
        Rule::Names(value) => match (&earlier.value, &later.value) {
            (Value::List(_), Value::List(_)) => items(earlier, later, key::text),
            _ => maps(earlier, later, path, report, |item| {
                let key = item.scalar()?;
                let node = Node::new(item.at, value(item.at));
                Some(Entry {
                    key,
                    at: item.at,
                    node,
                })
            }),
        },
        Rule::Items(key) => match (&earlier.value, &later.value) {
            (Value::Map(_), _) | (_, Value::Map(_)) => general(earlier, later, path, report),
            _ => items(earlier, later, key),
        },
        Rule::Hosts => items(host_list(earlier), host_list(later), key::text),
        Rule::Logging => {
            let driver = |node: &Node| node.get("driver").and_then(|entry| entry.node.scalar());
            match (driver(&earlier), driver(&later)) {
                (Some(a), Some(b)) if a != b => later,
                _ => general(earlier, later, path, report),
            }
        }
        Rule::Short(key) => match (&earlier.value, &later.value) {
            (Value::Map(_), Value::Map(_)) => general(earlier, later, path, report),
            (Value::Text(_), Value::Map(_)) if key == "context" => {
                let at = earlier.at;
                let node = earlier;
                let context = vec![Entry {
                    key: key.into(),
                    at,
                    node,
                }];
                general(Node::new(at, Value::Map(context)), later, path, report)
            }
            _ => later,
        },
        Rule::General => general(earlier, later, path, report),
    }
}

fn general(earlier: Node, later: Node, path: &[&str], report: &mut Report<'_>) -> Node {
    match (earlier.value, later.value) {
        (value, Value::Null) => Node { value, ..earlier },
        (Value::Map(a), Value::Map(b)) => Node {
            value: Value::Map(entries(a, b, path, report)),
            ..earlier
        },
        (Value::List(mut a), Value::List(b)) => {
            a.extend(b);
            Node {
                value: Value::List(a),
                ..earlier
            }
        }
        (Value::Broken, _) | (_, Value::Broken) => Node {
            value: Value::Broken,
            ..later
        },
        (old @ (Value::Map(_) | Value::List(_)), value) => {
            let place = format!(
                "{}:{}",
                report.file(Some(earlier.at)).display(),
                earlier.at.line
            );
            let problem = format!(
                "{} can't be merged with {} at {place}",
                value.kind(),
                old.kind()
            );
            let path: Vec<String> = path.iter().map(|key| show_key(key)).collect();
            let cure = "write !override before the value to replace the earlier one".into();
            report.error(Some(later.at), &path.join("."), problem, Some(cure));
            // Its reader would report the wrong type again.
            Node {
                value: Value::Broken,
                ..later
            }
        }
        (_, value) => Node { value, ..later },
    }
}

/// Merges the entries of two mappings.
fn entries(
    mut earlier: Vec<Entry>,
    later: Vec<Entry>,
    path: &[&str],
    report: &mut Report<'_>,
) -> Vec<Entry> {
    let known = earlier.iter().enumerate();
    let known: HashMap<String, usize> = known.map(|(i, entry)| (entry.key.clone(), i)).collect();
    for entry in later {
        let Some(old) = known.get(&entry.key).and_then(|i| earlier.get_mut(*i)) else {
            earlier.push(entry);
            continue;
        };
        let path = [path, &[entry.key.as_str()]].concat();
        let later_at = entry.node.at;
        let earlier = std::mem::replace(&mut old.node, Node::new(entry.at, Value::Null));
        old.node = merge(earlier, entry.node, &path, report);
        if old.node.at == later_at {
            old.at = entry.at;
        }
    }
    earlier
}

/// Merges two values that are mappings, or lists whose items `entry` turns into entries. A value with an invalid item is
/// returned alone, so that its reader reports the item.
fn maps(
    earlier: Node,
    later: Node,
    path: &[&str],
    report: &mut Report<'_>,
    entry: impl Fn(&Node) -> Option<Entry>,
) -> Node {
    let map = |node: Node| -> Result<Node, Node> {
        let Value::List(items) = &node.value else {
            return Ok(node);
        };
        let read: Option<Vec<Entry>> = items.iter().map(&entry).collect();
        match read {
            Some(read) => Ok(Node {
                value: Value::Map(last_of_each(read)),
                ..node
            }),
            None => Err(node),
        }
    };
    match (map(earlier), map(later)) {
        (Ok(earlier), Ok(later)) => general(earlier, later, path, report),
        (Err(invalid), _) | (_, Err(invalid)) => invalid,
    }
}

/// Keeps the last of several entries with the same key.
pub(super) fn last_of_each(entries: Vec<Entry>) -> Vec<Entry> {
    let mut known: HashMap<String, usize> = HashMap::new();
    let mut out: Vec<Entry> = Vec::with_capacity(entries.len());
    for entry in entries {
        match known.get(&entry.key).and_then(|i| out.get_mut(*i)) {
            Some(earlier) => *earlier = entry,
            None => {
                known.insert(entry.key.clone(), out.len());
                out.push(entry);
            }
        }
    }
    out
}

/// Returns the entry of a `KEY=VALUE` item. A key alone has no value.
pub(super) fn pair(item: &Node) -> Option<Entry> {
    let Value::Text(text) = &item.value else {
        return None;
    };
    let (key, value) = match text.split_once('=') {
        Some((key, value)) => (key, Value::Text(value.into())),
        None => (text.as_str(), Value::Null),
    };
    Some(Entry {
        key: key.into(),
        at: item.at,
        node: Node::new(item.at, value),
    })
}

/// Appends the later items. An item with the key of an earlier one replaces it.
fn items(earlier: Node, later: Node, key: KeyOf) -> Node {
    let list = |node: Node| match node.value {
        Value::List(items) => items,
        Value::Null => Vec::new(),
        _ => vec![node],
    };
    let at = earlier.at;
    let mut all = list(earlier);
    let keys = all.iter().enumerate();
    let known: HashMap<String, usize> =
        keys.filter_map(|(i, item)| Some((key(item)?, i))).collect();
    for item in list(later) {
        let same = key(&item).and_then(|key| known.get(&key));
        match same.and_then(|i| all.get_mut(*i)) {
            Some(old) => *old = with_limits(old, item),
            None => all.push(item),
        }
    }
    Node::new(at, Value::List(all))
}

/// Returns a port or a route with the limits of the one that it replaces, unless it has its own or `!override`.
fn with_limits(earlier: &Node, later: Node) -> Node {
    let Value::Map(old) = &earlier.value else {
        return later;
    };
    let is_kept = |entry: &&Entry| {
        CLIENT_LIMITS.contains(&entry.key.as_str()) && later.get(&entry.key).is_none()
    };
    let kept = Vec::from_iter(old.iter().filter(is_kept).cloned());
    let at = later.at;
    let entry = |key: &str, text: &str| Entry {
        key: key.into(),
        at,
        node: Node::text(at, text.trim()),
    };
    let entries = match (
        &later.value,
        later.value.text().and_then(|text| text.split_once("->")),
    ) {
        _ if kept.is_empty() || later.merge != Merge::Rules => return later,
        (Value::Map(own), _) => [own.clone(), kept].concat(),
        (_, Some((url, to))) => {
            let key = if to.contains("://") {
                "redirect"
            } else {
                "port"
            };
            [vec![entry("url", url), entry(key, to)], kept].concat()
        }
        // A port in the short form can differ only in its mode.
        _ => Vec::from_iter(old.iter().filter(|entry| entry.key != "mode").cloned()),
    };
    Node::new(at, Value::Map(entries))
}

/// Returns `extra_hosts` as a list of `NAME=ADDRESS`.
fn host_list(node: Node) -> Node {
    let Value::Map(entries) = node.value else {
        return node;
    };
    let mut items = Vec::new();
    for entry in entries {
        let addresses = match entry.node.value {
            Value::List(addresses) => addresses,
            value => vec![Node::new(entry.node.at, value)],
        };
        items.extend(addresses.into_iter().map(|address| match address.scalar() {
            Some(text) => Node::text(address.at, format!("{}={text}", entry.key)),
            None => address,
        }));
    }
    Node {
        value: Value::List(items),
        ..node
    }
}

/// Removes the keys with `!reset`, after all files were merged.
pub(super) fn remove_reset(node: &mut Node) {
    node.merge = Merge::Rules;
    match &mut node.value {
        Value::Map(entries) => {
            entries.retain(|entry| entry.node.merge != Merge::Reset);
            entries
                .iter_mut()
                .for_each(|entry| remove_reset(&mut entry.node));
        }
        Value::List(items) => {
            items.retain(|item| item.merge != Merge::Reset);
            items.iter_mut().for_each(remove_reset);
        }
        _ => {}
    }
}

/// Returns true if two values differ in nothing but their positions.
pub(super) fn is_same(a: &Node, b: &Node) -> bool {
    match (&a.value, &b.value) {
        (Value::Map(a), Value::Map(b)) => {
            a.len() == b.len()
                && a.iter()
                    .zip(b)
                    .all(|(a, b)| a.key == b.key && is_same(&a.node, &b.node))
        }
        (Value::List(a), Value::List(b)) => {
            a.len() == b.len() && a.iter().zip(b).all(|(a, b)| is_same(a, b))
        }
        (a, b) => a == b,
    }
}
