//! The first step of an orderly end of the daemon.

use super::Node;
use sd_notify::NotifyState;
use std::time::Duration;
use tokio::process::Command;
use tokio::time::timeout;

const SYSTEMCTL_BOUND: Duration = Duration::from_secs(5);
/// Time that systemd grants the daemon after the moves.
const MARGIN: Duration = Duration::from_secs(60);

impl Node {
    /// Protects the volumes that would fail over without their last changes. The node keeps working meanwhile.
    pub async fn announce_stop(&self) {
        // Locked only while the membership begins or ends.
        let Ok(member) = self.member.try_read() else {
            return;
        };
        let agent = member.as_ref().map(|member| member.agent());
        let Some(agent) = agent.filter(|agent| agent.may_fail_over()) else {
            return;
        };
        let is_shutdown = is_shutting_down().await;
        if is_shutdown {
            tracing::info!(
                "the machine shuts down; moving the volumes with automatic failover to their standbys"
            );
            let micros = (agent::HAND_OVER_BOUND + MARGIN).as_micros();
            let extension = NotifyState::ExtendTimeoutUsec(micros.try_into().unwrap_or(u32::MAX));
            // Without the extension, systemd kills the daemon earlier, and the volumes stay.
            let _ = sd_notify::notify(&[extension]);
        }
        agent.announce_stop(is_shutdown).await;
    }
}

/// Returns true if systemd is shutting the machine down or rebooting it.
async fn is_shutting_down() -> bool {
    let mut command = Command::new("systemctl");
    let output = command.arg("is-system-running").kill_on_drop(true).output();
    let output = timeout(SYSTEMCTL_BOUND, output).await;
    matches!(output, Ok(Ok(output)) if output.stdout.trim_ascii() == b"stopping")
}
