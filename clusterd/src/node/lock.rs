//! Locked managers: the agent keeps the node's containers running while the manager waits for the unlock key.

use super::{Node, Shown};
use crate::address_tracker::Verdict;
use crate::control::locked;
use crate::disconnected_agent::DisconnectedAgent;
use crate::identity::{Identity, SharedIdentity, Who};
use agent::LeaveReport;
use anyhow::{Context, Result, bail};
use api::model::UnlockKey;
use rpc::messages::refusal;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tonic::{Code, Status};

/// Delay after a wrong unlock key.
const WRONG: Duration = Duration::from_secs(1);
/// Interval at which this machine's address is checked.
const LOOK: Duration = Duration::from_millis(250);

impl Node {
    /// Returns an error if this manager is locked.
    ///
    /// # Errors
    /// If it is.
    pub(super) fn refuse_locked(&self) -> Result<()> {
        match self.is_locked() {
            true => bail!(locked()),
            false => Ok(()),
        }
    }

    /// Like [`Self::refuse_locked`], for calls.
    ///
    /// # Errors
    /// If it is.
    pub fn check_unlocked(&self) -> Result<(), Status> {
        match self.is_locked() {
            true => Err(refusal(Code::FailedPrecondition, locked())),
            false => Ok(()),
        }
    }

    fn is_locked(&self) -> bool {
        self.shown
            .borrow()
            .as_ref()
            .is_some_and(|shown| shown.is_locked)
    }

    /// Starts the agent and waits for the unlock key.
    pub(super) async fn wait_locked(&self, who: Who) -> Result<()> {
        let identity = Identity {
            who: who.clone(),
            key_pem: String::new(),
            cert_pem: String::new(),
            ca_pem: String::new(),
        };
        self.local.control.lock();
        self.shown.send_replace(Some(Shown {
            shared_identity: Arc::new(SharedIdentity::from_pointee(identity.clone())),
            manager: watch::channel(None).1,
            is_locked: true,
        }));
        tracing::warn!("{}; containers run on", locked());
        // The machine may boot faster than its network. Another address is used only after the unlock, when it can be
        // stored.
        loop {
            let slot = self.member.write().await;
            if !self.is_locked() {
                return Ok(());
            }
            if self.look(&who) == Verdict::Stays {
                let waiting = DisconnectedAgent::start(&self.local, identity).await?;
                *self.waiting.lock().await = Some(waiting);
                return Ok(());
            }
            drop(slot);
            tokio::time::sleep(LOOK).await;
        }
    }

    /// Starts the membership with the unlock key.
    ///
    /// # Errors
    /// If the key is invalid or wrong. If the membership can't start, the daemon ends.
    pub async fn unlock(&self, text: &str) -> Result<()> {
        let mut slot = self.member.write().await;
        if !self.is_locked() {
            bail!("this machine is not locked");
        }
        let key: UnlockKey = text.parse()?;
        if let Err(error) = self.local.key_store.unlock(&key) {
            // Attempts are serialised, so the delay limits guessing.
            tokio::time::sleep(WRONG).await;
            return Err(error.into());
        }
        tracing::info!("unlocked");
        let waiting = self.waiting.lock().await.take();
        let begun = async {
            let identity = Identity::load(&self.local.paths.identity(), &self.local.key_store)?
                .context("this node's identity is missing")?;
            if self.look(&identity.who) == Verdict::Stays {
                *slot = Some(self.begin_with(identity, waiting).await?);
                return Ok(());
            }
            if let Some(waiting) = waiting {
                waiting.shutdown().await;
            }
            self.shown.send_replace(None);
            drop(slot);
            self.begin_placed().await
        };
        begun.await.map_err(|error: anyhow::Error| {
            // `clusterd` ends with this error, as it does when a start without a lock fails.
            self.local.failure.send_replace(Some(format!("{error:#}")));
            error.context("the key is right, but this manager can't start; clusterd ends")
        })
    }

    /// Removes a locked machine from its cluster. Returns what couldn't be removed.
    pub(super) async fn leave_locked(&self, waiting: DisconnectedAgent) -> LeaveReport {
        let mut left = waiting.leave().await;
        if let Err(error) = Identity::remove(&self.local.paths.identity()) {
            left.problems.push(format!("{error:#}"));
        }
        self.remove_state();
        self.local.control.set(None);
        self.shown.send_replace(None);
        tracing::warn!("left the cluster while locked; its managers haven't been told");
        left
    }
}
