//! Runs the command of a health check in a task's container.

use super::health::HealthProbe;
use super::task_state::ProbeResult;
use crate::node_context::NodeContext;
use api::model::TaskId;
use runtime::{RepeatedCommand, Runtime};
use std::time::Duration;

/// Maximum length of the output in a message, in characters.
const SHOWN_MAX: usize = 300;

/// Runs the checks of one container.
#[derive(Debug, Default)]
pub struct Prober(RepeatedCommand);

impl Prober {
    /// Runs a check once. A container that has just ended counts as a failure.
    pub(super) async fn run(
        &mut self,
        node: &NodeContext,
        task: TaskId,
        probe: &HealthProbe,
    ) -> ProbeResult {
        match self.check(&node.runtime, &task.to_string(), probe).await? {
            (0, _) => Ok(()),
            (code, output) => Err(match shown(&output) {
                output if output.is_empty() => format!("exit code {code}"),
                output => format!("exit code {code}: {output}"),
            }),
        }
    }

    /// Runs a check once in the container `id`. Returns its exit code and the end of its output, or why there is none.
    pub async fn check(
        &mut self,
        runtime: &Runtime,
        id: &str,
        probe: &HealthProbe,
    ) -> Result<(i32, Vec<u8>), String> {
        let limit = Duration::from_millis(probe.timeout_ms);
        match tokio::time::timeout(limit, self.0.run(runtime, id, &probe.command)).await {
            Ok(result) => result.map_err(|error| error.to_string()),
            Err(_) => Err(format!("no result within {} ms", probe.timeout_ms)),
        }
    }
}

/// Returns the output as one line for a message, without control characters.
fn shown(output: &[u8]) -> String {
    let text = String::from_utf8_lossy(output);
    let lines = text.lines().map(str::trim).filter(|line| !line.is_empty());
    let line = lines.collect::<Vec<_>>().join("; ");
    let printable = line.chars().filter(|c| !c.is_control());
    printable.take(SHOWN_MAX).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_output_becomes_one_line() {
        assert_eq!(shown(b"\n a\x1b[31m b \r\n\nc\n"), "a[31m b; c");
        assert_eq!(shown(&[b'x'; 1000]).len(), SHOWN_MAX);
    }
}
