//! Keys by which items of lists replace each other when files are merged, in the short and the long form of an item.

use api::yaml::Node;

/// Function that returns an item's key; `None` for an invalid item, which replaces no other.
pub(super) type KeyOf = fn(&Node) -> Option<String>;

/// Returns a scalar field of an item in the long form.
fn field(item: &Node, key: &str) -> Option<String> {
    item.get(key).and_then(|entry| entry.node.scalar())
}

pub(super) fn text(item: &Node) -> Option<String> {
    item.scalar()
}

/// Host address, published port, target and protocol.
pub(super) fn port(item: &Node) -> Option<String> {
    let (host, published, target, protocol) = match item.scalar() {
        Some(text) => {
            let (ports, protocol) = match text.split_once('/') {
                Some((ports, protocol)) => (ports, protocol.to_lowercase()),
                None => (text.as_str(), "tcp".into()),
            };
            let (left, target) = ports.rsplit_once(':').unwrap_or(("", ports));
            let (host, published) = left.rsplit_once(':').unwrap_or(("", left));
            (
                host.to_owned(),
                published.to_owned(),
                target.to_owned(),
                protocol,
            )
        }
        None => (
            field(item, "host_ip").unwrap_or_default(),
            field(item, "published").unwrap_or_default(),
            field(item, "target")?,
            field(item, "protocol").unwrap_or_else(|| "tcp".into()),
        ),
    };
    let host = if host == "0.0.0.0" { "" } else { &host };
    Some(format!("{host}|{published}|{target}|{protocol}"))
}

/// Path in the container: the second part of `SOURCE:TARGET:MODE`, or the only one.
pub(super) fn target(item: &Node) -> Option<String> {
    let target = match item.scalar() {
        Some(text) => {
            let mut parts = text.split(':');
            let first = parts.next().unwrap_or_default();
            parts.next().unwrap_or(first).to_owned()
        }
        None => field(item, "target")?,
    };
    Some(match target.trim_end_matches('/') {
        "" => target,
        trimmed => trimmed.to_owned(),
    })
}

/// Path in the container: the first part of `TARGET:OPTIONS`.
pub(super) fn tmpfs(item: &Node) -> Option<String> {
    let text = item.scalar()?;
    Some(text.split(':').next().unwrap_or_default().to_owned())
}

/// Target of a secret or config, which defaults to its name.
pub(super) fn payload(item: &Node) -> Option<String> {
    let target = item
        .scalar()
        .or_else(|| field(item, "target"))
        .or_else(|| field(item, "source"))?;
    let name = target.strip_prefix("/run/secrets/");
    Some(name.unwrap_or(&target).trim_start_matches('/').to_owned())
}

/// Path of an env file.
pub(super) fn file(item: &Node) -> Option<String> {
    item.scalar().or_else(|| field(item, "path"))
}

pub(super) fn subnet(item: &Node) -> Option<String> {
    field(item, "subnet")
}

/// URL of a route, in its normal form.
pub(super) fn route(item: &Node) -> Option<String> {
    let text = item.scalar().or_else(|| field(item, "url"))?;
    let route = api::syntax::route::url(text.split("->").next()?);
    Some(route.ok()?.url())
}
