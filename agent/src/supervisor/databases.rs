//! Connects a task to the [journals](crate::sqlite_journals) of the SQLite databases that it mounts as single files.

use super::prepare::Prepared;
use crate::node_context::NodeContext;
use crate::sqlite_journals::Database;
use api::model::{Mount, TaskId};
use runtime::ExitStatus;
use std::io;
use support::task::spawn_blocking;

/// Returns the databases among a task's mounts. `provided` are the same mounts with the places of their files on this node.
pub(super) async fn find(
    node: &NodeContext,
    mounts: &[Mount],
    provided: &[Mount],
) -> Vec<Database> {
    let mut databases: Vec<Database> = mounts
        .iter()
        .zip(provided)
        .filter_map(|(mount, provided)| {
            Some(Database {
                source: mount.writable_project_file()?.to_owned(),
                digest: mount.options.project.as_ref()?.digest.clone()?,
                place: provided.bind_root()?.into(),
                target: provided.target.clone(),
            })
        })
        .collect();
    if databases.is_empty() {
        return databases;
    }
    let journals = node.project_files.journals.clone();
    let found = spawn_blocking(move || {
        databases.retain(|database| journals.may_need(database));
        databases
    });
    found.await.unwrap_or_default()
}

/// Gives a container that is about to start the journals that its predecessor has left.
pub(super) async fn provide_journals(
    node: &NodeContext,
    task: TaskId,
    prepared: &Prepared,
) -> io::Result<()> {
    if prepared.databases.is_empty() {
        return Ok(());
    }
    let containers = node.runtime.list().await.map_err(io::Error::other)?;
    let mounts = prepared.config.mounts().iter().flatten();
    let targets: Vec<_> = mounts.map(|mount| mount.destination().clone()).collect();
    let databases = prepared.databases.clone();
    let journals = node.project_files.journals.clone();
    let dir = node.task_dir(task);
    spawn_blocking(move || journals.provide(&dir, databases, &targets, &containers)).await?
}

/// Returns the exit status of a container that has databases. Call it before the container is deleted.
pub(super) async fn exit_status(node: &NodeContext, task: TaskId) -> Option<ExitStatus> {
    let dir = node.task_dir(task);
    if !dir.databases().exists() {
        return None;
    }
    let mut containers = node.runtime.list().await.ok()?.into_iter();
    containers
        .find(|container| container.id == dir.name())?
        .exit
}
