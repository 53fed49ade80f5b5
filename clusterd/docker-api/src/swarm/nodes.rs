//! Nodes: list, inspect, update, remove.

use super::cluster;
use super::fields::Fields;
use super::object::{
    check_version, decode, done, present, removed_labels, with_meta, without_empty,
};
use crate::Api;
use crate::protocol::{DOCKER_VERSION, Filters, Request, Response, Result, response};
use api::model::{Node, NodeSpec};
use api::proto::{
    self, CaStatus, ListNodesRequest, NodeRow, RemoveNodeRequest, SetNodeRoleRequest,
    UpdateNodeRequest,
};
use serde_json::{Value, json};

/// Returns the named nodes, or all.
async fn get(api: &Api, nodes: Vec<String>) -> Result<Vec<(Node, NodeRow)>> {
    let rows = api
        .control()
        .list_nodes(ListNodesRequest { nodes })
        .await?
        .into_inner()
        .nodes;
    rows.into_iter()
        .map(|mut row| Ok((decode(row.node.take())?, row)))
        .collect()
}

pub(super) async fn find(api: &Api, name: &str) -> Result<(Node, NodeRow)> {
    present(get(api, vec![name.to_owned()]).await?.pop())
}

pub(super) async fn list(api: &Api, request: Request) -> Result<Response> {
    let filters = request.filters(&["id", "label", "membership", "name", "node.label", "role"])?;
    let (nodes, ca) = tokio::try_join!(get(api, Vec::new()), cluster::ca(api))?;
    let chosen = nodes.iter().filter(|(node, _)| matches(node, &filters));
    Ok(response::json(
        &chosen
            .map(|(node, row)| show(node, row, &ca))
            .collect::<Vec<_>>(),
    ))
}

fn matches(node: &Node, filters: &Filters) -> bool {
    let has_label = |filter: &String| match filter.split_once('=') {
        Some((key, value)) => node.spec.labels.get(key).is_some_and(|own| own == value),
        None => node.spec.labels.contains_key(filter),
    };
    filters.any("id", |id| node.id.to_string().starts_with(id))
        && filters.any("name", |name| node.description.hostname.starts_with(name))
        && filters.any("role", |role| role == node.spec.role.as_str())
        && filters.any("membership", |membership| membership == "accepted")
        && filters.labels(&node.description.engine_labels)
        && filters.values("node.label").iter().all(has_label)
}

pub(super) async fn inspect(api: &Api, name: &str) -> Result<Response> {
    let (node, row) = find(api, name).await?;
    Ok(response::json(&show(&node, &row, &cluster::ca(api).await?)))
}

fn show(node: &Node, row: &NodeRow, ca: &CaStatus) -> Value {
    let (spec, description) = (&node.spec, &node.description);
    let manager = without_empty(json!({
        "Leader": row.leader,
        "Reachability": if row.reachable { "reachable" } else { "unreachable" },
        "Addr": format!("{}:{}", node.addr, node.port),
    }));
    let root = (node.cert.issuer == ca.digest).then_some(&ca.cert_pem);
    let object = json!({
        "Spec": {"Labels": spec.labels, "Role": spec.role, "Availability": spec.availability},
        "Description": {
            "Hostname": description.hostname,
            "Platform": {"Architecture": description.arch, "OS": description.os},
            "Resources": {"NanoCPUs": description.nano_cpus, "MemoryBytes": description.memory_bytes},
            "Engine": {"EngineVersion": DOCKER_VERSION, "Labels": description.engine_labels, "Plugins": []},
            "TLSInfo": without_empty(json!({"TrustRoot": root})),
        },
        "Status": without_empty(json!({"State": node.status.state, "Message": node.status.message, "Addr": node.addr})),
        "ManagerStatus": row.manager.then_some(manager),
    });
    with_meta(node.id, node.meta, object)
}

pub(super) async fn update(api: &Api, name: &str, mut request: Request) -> Result<Response> {
    let spec = Fields::read("NodeSpec", request.value().await?, |f| {
        // A default would demote or activate the node.
        let missing =
            |f: &Fields, key| f.invalid(key, "the field is missing; send the node's whole spec");
        Ok(NodeSpec {
            role: f
                .word::<Option<_>>("Role")?
                .ok_or_else(|| missing(f, "Role"))?,
            availability: f
                .word::<Option<_>>("Availability")?
                .ok_or_else(|| missing(f, "Availability"))?,
            labels: f.get("Labels")?,
        })
    })?;
    let (node, _) = find(api, name).await?;
    check_version(&request, node.meta)?;
    let change = UpdateNodeRequest {
        node: node.id.to_string(),
        availability: Some(proto::Availability::from(spec.availability).into()),
        labels_removed: removed_labels(&node.spec.labels, &spec.labels),
        labels_set: spec.labels,
    };
    api.control().update_node(change).await?;
    // Last, because a manager that demotes itself loses the right to change nodes.
    if spec.role != node.spec.role {
        let change = SetNodeRoleRequest {
            node: node.id.to_string(),
            role: proto::Role::from(spec.role).into(),
        };
        api.control().set_node_role(change).await?;
    }
    Ok(done())
}

pub(super) async fn remove(api: &Api, name: &str, request: Request) -> Result<Response> {
    let removal = RemoveNodeRequest {
        node: name.to_owned(),
        force: request.flag("force"),
    };
    api.control().remove_node(removal).await?;
    Ok(done())
}
