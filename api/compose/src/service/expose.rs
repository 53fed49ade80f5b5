//! `expose:`, the ports that the Docker socket lists for a service.

use crate::field::Field;
use api::model::ExposedPorts;
use api::syntax::port::Mapping;
use api::yaml::{Node, Value};

/// Reads `expose:`. An invalid item is left out, because the key opens and closes no port.
pub(super) fn read(field: &Field<'_>) -> Vec<ExposedPorts> {
    let Value::List(items) = &field.node.value else {
        return Vec::new();
    };
    let mut ports: Vec<ExposedPorts> = items.iter().filter_map(range).collect();
    ports.sort_unstable();
    ports.dedup();
    ports
}

fn range(item: &Node) -> Option<ExposedPorts> {
    let (Value::Number(text, _) | Value::Text(text)) = &item.value else {
        return None;
    };
    let mapping = Mapping::parse(text).ok()?;
    let (first, last) = mapping.target;
    Some(ExposedPorts {
        protocol: mapping.protocol,
        first,
        last,
    })
}
