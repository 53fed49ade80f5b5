//! Counts Ctrl-C and the other signals that end a command, so that the command can clean up.

use crate::exit::Interrupted;
use anyhow::Result;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;

pub struct Signals(watch::Receiver<u32>);

impl Signals {
    /// Starts to count. From now on, these signals don't end the process.
    pub fn catch() -> Result<Self> {
        let (sender, count) = watch::channel(0);
        for kind in [
            SignalKind::interrupt(),
            SignalKind::terminate(),
            SignalKind::hangup(),
        ] {
            let (mut signal, sender) = (signal(kind)?, sender.clone());
            support::task::spawn(async move {
                while signal.recv().await.is_some() {
                    sender.send_modify(|count| *count += 1);
                }
            });
        }
        Ok(Self(count))
    }

    /// Fails if a signal has arrived.
    pub fn check(&self) -> Result<()> {
        match *self.0.borrow() {
            0 => Ok(()),
            _ => Err(interrupted()),
        }
    }

    /// Waits until `count` signals have arrived in all.
    async fn arrived(&self, count: u32) {
        // The senders live as long as the runtime.
        let _ = self.0.clone().wait_for(|now| *now >= count).await;
    }

    /// Runs `work`, and drops it once `count` signals have arrived in all.
    pub async fn cancel<T>(&self, count: u32, work: impl Future<Output = Result<T>>) -> Result<T> {
        tokio::select! {
            biased;
            () = self.arrived(count) => Err(interrupted()),
            outcome = work => outcome,
        }
    }

    /// Runs `work` on nodes, which calls [`Self::check`] between two of them. Only a second signal drops it.
    pub async fn finish_node<T>(&self, work: impl Future<Output = Result<T>>) -> Result<T> {
        let notice = async {
            self.arrived(1).await;
            super::board::print("stopping after the current node; press Ctrl-C again to stop now");
            std::future::pending().await
        };
        tokio::select! {
            biased;
            outcome = self.cancel(2, work) => outcome,
            never = notice => never,
        }
    }
}

fn interrupted() -> anyhow::Error {
    Interrupted("interrupted; run the same command again to complete it".into()).into()
}
