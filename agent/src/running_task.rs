//! Tasks as the node's list of containers shows them.

use api::model::{NetworkId, Task, TaskTemplate};
use ipnet::Ipv4Net;
use std::sync::Arc;

/// Receives each task whose container has started, or was found running when the agent started. Must not block.
pub type TaskObserver = Arc<dyn Fn(RunningTask) + Send + Sync>;

/// A task whose container runs.
pub struct RunningTask {
    pub task: Task,
    /// Template without placeholders, and with the container's host name.
    pub template: TaskTemplate,
    pub stack: Option<String>,
    pub endpoints: Vec<TaskEndpoint>,
    pub started: runtime::Started,
}

/// Address of a task on a network.
#[derive(Debug, Clone)]
pub struct TaskEndpoint {
    pub network: NetworkId,
    pub network_name: String,
    pub addr: Ipv4Net,
}
