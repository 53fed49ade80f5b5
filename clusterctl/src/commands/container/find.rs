//! Finds a container: on this node, then among the cluster's tasks, then on the other nodes.
//!
//! A name such as `db` can also be the beginning of an id. So short prefixes count last, and only if all nodes answered.

use super::nodes::{Node, OtherNodes, PARALLEL_MAX};
use crate::client::Client;
use crate::commands::rows::TaskRow;
use crate::commands::tasks;
use crate::engine::{Request, has_status, typed};
use crate::{exit, output};
use anyhow::{Context, Result, bail};
use api::message;
use api::model::Command;
use api::proto::ListTasksRequest;
use docker_types::{ContainerOp, container::Details};
use futures_util::{StreamExt, stream};
use http::StatusCode;
use serde_json::Value;
use tonic::{Code, Status};

/// Label of a task's container.
pub const TASK_LABEL: &str = "com.docker.swarm.task.id";
const SERVICE_LABEL: &str = "com.docker.swarm.service.name";
/// Length from which the prefix of an id counts like a name.
const SHORT_ID_LEN: usize = 12;

#[derive(Debug, thiserror::Error)]
#[error("no container or task {0:?}{1}")]
pub struct NotFound(String, String);

#[derive(Clone)]
pub struct Container {
    pub node: Node,
    pub id: String,
    pub name: String,
    /// Response of `inspect`.
    pub details: Details,
    /// The same with the fields of a newer node, to print it.
    pub json: Value,
}

impl Container {
    /// Returns the container with this name, id or id prefix on a node.
    pub async fn on_node(node: Node, text: &str) -> Result<Option<Self>> {
        if text.is_empty() || text.contains('/') {
            return Ok(None);
        }
        let json = match node
            .engine
            .request_for(ContainerOp::Inspect, text)
            .send()
            .await
        {
            Err(error) if has_status(&error, StatusCode::NOT_FOUND) => return Ok(None),
            response => response?.value().await?,
        };
        let details: Details = typed(&json)?;
        Ok(Some(Self {
            node,
            id: details.id.clone(),
            name: details.name.trim_start_matches('/').to_owned(),
            details,
            json,
        }))
    }

    pub fn request(&self, operation: ContainerOp) -> Request {
        self.node.engine.request_for(operation, &self.id)
    }

    pub fn has_terminal(&self) -> bool {
        self.details.config.tty
    }

    fn is_task(&self) -> bool {
        let labels = self.details.config.labels.as_ref();
        labels.is_some_and(|labels| labels.contains_key(TASK_LABEL))
    }

    /// Returns the name of a task's service.
    pub fn service(&self) -> Option<&str> {
        Some(self.details.config.labels.as_ref()?.get(SERVICE_LABEL)?)
    }

    pub fn check_running(&self) -> Result<()> {
        if !self.details.state.running {
            let target = self.service().unwrap_or(&self.name);
            bail!(
                message!("container {} is not running", self.name; "start it with {command}" => container_start(target))
            );
        }
        Ok(())
    }

    /// Returns true if the text is the container's own name, or enough of its id. The name that Compose would give a task doesn't
    /// count: the managers know whether a service has that name, or a task on another node.
    fn is_named_by(&self, text: &str) -> bool {
        let (_, task_id) = super::ps::name_and_id(&self.name, &self.id);
        let is_id = self.id.starts_with(text) || task_id.starts_with(text);
        self.name == text || (is_id && text.len() >= SHORT_ID_LEN)
    }
}

// The `--node` option of commands for existing containers.
#[derive(Debug, clap::Args)]
pub struct NodeArg {
    /// Node of the container [default: this node, then any other]
    #[arg(long, value_name = "NODE")]
    pub node: Option<String>,
}

impl NodeArg {
    pub async fn find(&self, client: &Client, text: &str) -> Result<Container> {
        let first = Node::get(client, self.node.as_deref()).await?;
        let mut found = match Container::on_node(first.clone(), text).await? {
            Some(container) if container.is_named_by(text) => return Ok(container),
            by_prefix => Vec::from_iter(by_prefix),
        };
        let others = OtherNodes::get(client).await?;
        let only_on = self.node.as_ref().map(|_| first.hostname.as_str());
        if others.has_cluster
            && let Some(task) = find_task(client, text, only_on).await?
        {
            return of_task(client, &task).await;
        }
        let mut gaps = Vec::new();
        if only_on.is_none() {
            gaps.extend(
                others
                    .down
                    .iter()
                    .map(|name| format!("node {name} is down")),
            );
            let mut answers = stream::iter(others.up)
                .map(|node| Container::on_node(node, text))
                .buffered(PARALLEL_MAX);
            while let Some(answer) = answers.next().await {
                match answer {
                    Ok(container) => found.extend(container),
                    Err(error) => gaps.push(exit::one_line(&error)),
                }
            }
        }
        if !gaps.is_empty() || found.iter().any(|container| container.is_named_by(text)) {
            found.retain(|container| container.is_named_by(text));
        }
        if found.len() > 1 {
            let nodes = output::few(
                found
                    .iter()
                    .map(|container| container.node.hostname.as_str()),
            );
            bail!("{text:?} matches containers on {nodes}; choose one with --node");
        }
        let advice = match only_on {
            Some(node) => format!(" on {node}; see {}", Command::container_ls()),
            None if others.is_worker => {
                " on this node, which is a worker; for other nodes, run it on a manager".to_owned()
            }
            None if gaps.is_empty() => format!("; see {}", Command::container_ls()),
            None => format!(
                " on the nodes that answered: {}",
                output::few(gaps.iter().map(String::as_str))
            ),
        };
        Ok(found
            .pop()
            .ok_or_else(|| NotFound(text.to_owned(), advice))?)
    }

    /// Runs a command that the managers serve for services and tasks, also to users on workers. For another container,
    /// runs `by_node`.
    pub async fn dispatch<T>(
        &self,
        client: &Client,
        text: &str,
        by_managers: impl Future<Output = Result<T>>,
        by_node: impl AsyncFnOnce(Container) -> Result<T>,
    ) -> Result<T> {
        if self.node.is_some() {
            return by_node(self.find(client, text).await?).await;
        }
        // Fails with a clusterd that has no Docker API, which still serves tasks.
        let local = Container::on_node(Node::get(client, None).await?, text)
            .await
            .ok()
            .flatten();
        if let Some(local) = local
            && !local.is_task()
            && (local.is_named_by(text) || !OtherNodes::get(client).await?.has_cluster)
        {
            return by_node(local).await;
        }
        match by_managers.await {
            Err(no_task) if has_code(&no_task, Code::NotFound) => {
                match self.find(client, text).await {
                    Ok(container) => by_node(container).await,
                    Err(error) => match error.downcast::<NotFound>() {
                        Ok(NotFound(_, advice)) => bail!(
                            "{} (no such container either{advice})",
                            exit::one_line(&no_task)
                        ),
                        Err(error) => Err(error),
                    },
                }
            }
            result => result,
        }
    }
}

/// Returns true if a container of this node has exactly this name.
pub async fn is_on_this_node(client: &Client, name: &str) -> Result<bool> {
    Ok(has_container(Node::get(client, None).await?, name).await)
}

/// Does the same for the other nodes that answer.
pub async fn is_on_another_node(client: &Client, name: &str) -> Result<bool> {
    let nodes = stream::iter(OtherNodes::get(client).await?.up);
    let answers = nodes.map(|node| has_container(node, name));
    Ok(answers.buffered(PARALLEL_MAX).any(std::future::ready).await)
}

async fn has_container(node: Node, name: &str) -> bool {
    matches!(Container::on_node(node, name).await, Ok(Some(found)) if found.is_named_by(name))
}

fn has_code(error: &anyhow::Error, code: Code) -> bool {
    error
        .downcast_ref::<Status>()
        .is_some_and(|status| status.code() == code)
}

/// Returns the task with this name, container name or id, or the only running task of the service with this name.
async fn find_task(client: &Client, text: &str, only_on: Option<&str>) -> Result<Option<TaskRow>> {
    let by_task = ListTasksRequest {
        tasks: vec![text.to_owned()],
        ..Default::default()
    };
    let by_service = ListTasksRequest {
        service: Some(text.to_owned()),
        running_only: true,
        ..Default::default()
    };
    for request in [by_service, by_task] {
        let mut rows = match tasks::fetch(&client.with_stale_reads(), request).await {
            Err(error)
                if has_code(&error, Code::NotFound) || has_code(&error, Code::InvalidArgument) =>
            {
                continue;
            }
            rows => rows?,
        };
        rows.retain(|row| {
            let ids = [row.task.id.to_string(), row.task.service.to_string()];
            let is_short_id =
                text.len() < SHORT_ID_LEN && ids.iter().any(|id| id.starts_with(text));
            row.name == text || *row.task.service_name == *text || !is_short_id
        });
        rows.retain(|row| only_on.is_none() || row.hostname.as_deref() == only_on);
        match rows.len() {
            0 => {}
            1 => return Ok(rows.pop()),
            _ => bail!(
                "service {text} has several tasks; name one: {}",
                output::few(rows.iter().map(|row| row.name.as_str()))
            ),
        }
    }
    Ok(None)
}

async fn of_task(client: &Client, row: &TaskRow) -> Result<Container> {
    let missing = || {
        format!(
            "task {} has no container: it is {}",
            row.name,
            row.task.status.state.as_str()
        )
    };
    let node = Node::get(
        client,
        Some(&row.task.node.with_context(missing)?.to_string()),
    )
    .await?;
    Container::on_node(node, &row.task.id.to_string())
        .await?
        .with_context(missing)
}
