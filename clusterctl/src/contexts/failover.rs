//! Connects to the first manager of a context that answers. A command is sent to that one alone.

use super::Contexts;
use super::target::{Fit, Reach, Seen, Target};
use crate::client::{self, Client};
use crate::commands::machine;
use crate::host::{Host, Stream};
use crate::{exit, output};
use anyhow::{Result, anyhow, bail};
use api::convert;
use api::model::Role;
use api::proto::{DaemonInfo, GetInfoRequest};
use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use std::time::Duration;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

/// Time for which only the first host is tried.
const HEAD_START: Duration = Duration::from_millis(1_500);
/// The same for a command that gives another result on each machine.
const LONG_HEAD_START: Duration = Duration::from_secs(8);
/// Time for which a better answer is awaited, and for which a manager may list the nodes.
const PATIENCE: Duration = Duration::from_secs(3);
/// Notices within 15 s that the machine is gone.
const KEEPALIVE: &str = "-oServerAliveInterval=5";
/// Only one ssh may ask its user. The others fail, also for an unknown host key.
const NO_QUESTIONS: &str = "-oBatchMode=yes";

impl Target {
    /// Connects. After a lost connection, the client continues with any manager.
    ///
    /// # Errors
    /// Why each host can't be reached.
    pub async fn connect(&self, stale: bool) -> Result<Client> {
        let is_alone = !self.host.starts_with("ssh:") && self.known.given.is_empty();
        if self.context.is_none() || self.reach == Reach::Named || is_alone {
            return client::connect(&self.host, stale).await;
        }
        let (mut client, info) = self.find(true).await?;
        client.stands_in_for = (client.host != self.host).then(|| self.known.node.clone());
        self.remember(&client, &info).await;
        Ok(match stale {
            true => client.with_stale_reads(),
            false => client,
        })
    }

    /// Lets the context learn the managers after a command has changed them.
    pub async fn learn(&self, client: &Client) {
        if let Ok(info) = client.daemon().get_info(GetInfoRequest {}).await {
            self.remember(client, info.get_ref()).await;
        }
    }

    /// Lets the context forget its cluster, after a command has changed the one that the named machine belongs to.
    pub fn forget(&self) -> Result<()> {
        match &self.context {
            Some(name) if self.known != Default::default() => Contexts::change(|contexts| {
                contexts.known.remove(name);
                Ok(())
            }),
            _ => Ok(()),
        }
    }

    /// Opens a connection in place of one that was lost.
    pub fn reconnect(self) -> BoxFuture<'static, Result<Stream>> {
        Box::pin(async move {
            if self.hosts().len() == 1 {
                return Host::parse(&self.host)?.connect(&[]).await;
            }
            let (found, _) = self.find(false).await?;
            let options = [KEEPALIVE, NO_QUESTIONS];
            let is_first = self.hosts().first() == Some(&&*found.host);
            let host = Host::parse(&found.host)?;
            host.connect(&options[..2 - usize::from(is_first)]).await
        })
    }

    async fn find(&self, is_initial: bool) -> Result<(Client, DaemonInfo)> {
        let (hosts, all_may_start) = (self.hosts(), CancellationToken::new());
        let attempt = async |index: usize| {
            if index > 0 {
                let _ = timeout(
                    if self.reach == Reach::Any {
                        HEAD_START
                    } else {
                        LONG_HEAD_START
                    },
                    all_may_start.cancelled(),
                )
                .await;
            }
            let options = [KEEPALIVE, NO_QUESTIONS];
            let options = &options[..usize::from(hosts.len() > 1) + usize::from(index > 0)];
            (index, self.ask(hosts[index], options, is_initial).await)
        };
        let mut attempts = FuturesUnordered::new();
        for index in 0..hosts.len() {
            attempts.push(attempt(index));
        }
        let mut reasons = Vec::from_iter(hosts.iter().map(|host| anyhow!("{host} doesn't answer")));
        let mut best: Option<(Fit, Client, DaemonInfo)> = None;
        loop {
            let next = match &best {
                None => attempts.next().await,
                Some((Fit::Best, ..)) => None,
                Some(_) => timeout(PATIENCE, attempts.next()).await.ok().flatten(),
            };
            let Some((index, answer)) = next else { break };
            all_may_start.cancel();
            let host = hosts[index];
            reasons[index] = match answer {
                Ok((client, info)) => {
                    let fit = self.fit(host, &cluster_of(&info), &info);
                    if let Some(fit) = fit.filter(|fit| best.as_ref().is_none_or(|it| *fit < it.0))
                    {
                        best = Some((fit, client, info));
                    }
                    anyhow!("{host} is no manager of this cluster, is locked, or has no leader")
                }
                Err(error) => error,
            };
        }
        let Some((_, client, info)) = best else {
            if reasons.len() == 1 {
                return Err(reasons.remove(0));
            }
            let reasons = Vec::from_iter(reasons.iter().map(exit::one_line));
            let name = self.context.as_deref().unwrap_or_default();
            bail!(
                "no manager of the context {name} answers:\n  {}",
                reasons.join("\n  ")
            );
        };
        if is_initial && client.host != hosts[0] {
            output::note(format!(
                "{}; using {}",
                exit::one_line(&reasons[0]),
                client.host
            ));
        }
        Ok((client, info))
    }

    async fn ask(&self, host: &str, options: &[&str], lasts: bool) -> Result<(Client, DaemonInfo)> {
        let again = if lasts {
            self.clone()
        } else {
            Self::of_host(host)
        };
        let client = client::open(host, options, again).await?;
        let info = client.daemon().get_info(GetInfoRequest {}).await?;
        Ok((client, info.into_inner()))
    }

    /// Stores what a manager knows. The command doesn't depend on that, so nothing fails here.
    async fn remember(&self, client: &Client, info: &DaemonInfo) {
        let (Some(name), Ok(node)) = (&self.context, convert::node_id(&info.node_id)) else {
            return;
        };
        if info.role != Role::Manager.as_str() || info.locked {
            return;
        }
        // A manager that answers by itself first calls the others, and waits for those that are lost.
        let client = &match info.manager.is_empty() {
            true => client.with_stale_reads(),
            false => client.clone(),
        };
        let listed = timeout(PATIENCE, machine::nodes(client)).await;
        // A manager that has just joined may not have the state yet.
        let nodes = listed.ok().and_then(Result::ok).unwrap_or_default();
        if !nodes.iter().any(|row| row.node.id == node) {
            return;
        }
        let seen = Seen {
            host: client.host.clone(),
            cluster: cluster_of(info),
            node: node.to_string(),
            nodes: nodes.iter().map(|row| row.node.id.to_string()).collect(),
            managers: machine::hosts_of_managers(node, &client.host, &nodes),
        };
        let (mut named, mut known) = (self.host.clone(), self.known.clone());
        known.learn(&mut named, &seen);
        if (&named, &known) == (&self.host, &self.known) {
            return;
        }
        let _ = Contexts::change(|contexts| {
            // Another command may have changed the context meanwhile.
            if let Some(host) = contexts.hosts.get_mut(name) {
                let former = host.clone();
                contexts
                    .known
                    .entry(name.clone())
                    .or_default()
                    .learn(host, &seen);
                if former != *host {
                    output::note(format!(
                        "the context {name} now leads to {host}, since the node at {former} was removed"
                    ));
                }
            }
            Ok(())
        });
    }
}

fn cluster_of(info: &DaemonInfo) -> String {
    convert::cluster_id(&info.cluster_id).map_or_else(|_| String::new(), |id| id.to_string())
}
