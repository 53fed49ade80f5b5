//! Metrics of the tasks that run on this node.

use super::text::Text;
use agent::TaskUsage;
use std::time::Duration;

pub fn write(text: &mut Text, node: &str, tasks: &[TaskUsage]) {
    let rows = tasks.iter().map(|task| {
        let labels = [
            node.to_owned(),
            task.stack.clone().unwrap_or_default(),
            task.service_name.to_string(),
            format!("{}.{}", task.service_name, task.slot),
            // During an update, two tasks have one name.
            task.id.to_string(),
        ];
        (labels, task)
    });
    text.table(["node", "stack", "service", "task", "task_id"], rows)
        .gauge(
            "clusterd_task_start_time_seconds",
            "Start of the task's container.",
            |task| task.started_at,
        )
        .counter(
            "clusterd_task_cpu_seconds_total",
            "Processor time of the task.",
            |task| Duration::from_nanos(task.cpu_ns),
        )
        .gauge(
            "clusterd_task_memory_bytes",
            "Memory of the task, without the inactive page cache.",
            |task| task.memory_bytes,
        )
        .gauge(
            "clusterd_task_memory_limit_bytes",
            "Limit of the task's memory.",
            |task| task.memory_bytes_max,
        )
        .counter(
            "clusterd_task_network_receive_bytes_total",
            "Bytes that the task has received.",
            |task| task.traffic.map(|it| it.received_bytes),
        )
        .counter(
            "clusterd_task_network_transmit_bytes_total",
            "Bytes that the task has sent.",
            |task| task.traffic.map(|it| it.sent_bytes),
        );
}
