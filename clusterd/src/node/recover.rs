//! Recovery of a cluster on this machine, from its own state or from a backup.
//!
//! Each takes effect at one moment: when the new store has been renamed beside the old one, or, on a machine without a
//! store, when its identity is written. After an earlier crash nothing has changed. After a later one, the next start
//! completes the recovery.

use super::disaster::Source;
use super::{JOIN_BOUND, Node};
use crate::identity::{Identity, Who};
use crate::membership::Membership;
use crate::{address, description, listen};
use anyhow::{Context, Result, bail};
use api::model::{ClusterId, Role};
use api::proto::{RecoverDone, RecoverProgress, RestoreStart};
use api::{convert, message};
use manager::recovery;
use manager::recovery::{Host, Restored};
use raft_store::atomic_dir;
use std::time::Duration;
use tokio::sync::mpsc;
use tonic::Status;
use zeroize::Zeroizing;

/// Receives the progress of a recovery.
pub type Steps = mpsc::Sender<Result<RecoverProgress, Status>>;

/// Timeout for a single manager to take the lead.
const LEAD_BOUND: Duration = Duration::from_secs(30);

pub(super) async fn say(steps: &Steps, message: &str) {
    let step = RecoverProgress {
        message: message.into(),
        done: None,
    };
    // The caller may have disconnected.
    let _ = steps.send(Ok(step)).await;
}

impl Node {
    /// Completes or discards a change of the store that a crash interrupted.
    pub(super) fn settle_store(&self, who: Option<&Who>) -> Result<()> {
        let dir = self.local.paths.raft();
        match who {
            Some(_) if atomic_dir::finish(&dir)? => {
                tracing::info!("completed the replacement of this manager's state");
            }
            Some(_) => {}
            None => {
                atomic_dir::discard(&dir)?;
                // Belongs to a membership that never started or has ended.
                if !dir.exists() {
                    self.local.key_store.forget()?;
                }
            }
        }
        // Left over from an interrupted backup.
        let scratch = self.local.paths.scratch();
        match std::fs::remove_dir_all(&scratch) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                Err(error).with_context(|| format!("can't remove {}", scratch.display()))
            }
            _ => Ok(()),
        }
    }

    /// Makes this manager the only one after its cluster has lost the majority.
    ///
    /// # Errors
    /// If there is a majority, or the state can't be read or written. Nothing has changed then.
    pub async fn force_new_cluster(&self, steps: &Steps) -> Result<RecoverDone> {
        let mut slot = self.member.write().await;
        self.refuse_locked()?;
        let Some(member) = slot.as_ref() else {
            bail!(message!(
                "this machine belongs to no cluster";
                "{command} creates one, {command} restores one from a backup" => init(), any_restore()
            ));
        };
        let who = member.shared_identity().load().who.clone();
        say(steps, "checking the other managers").await;
        let Some(quorum) = member.quorum().await else {
            bail!(message!(
                "this machine is a worker:";
                "run this on a manager that is left, or restore a backup ({command})" => any_restore()
            ));
        };
        // Otherwise one cluster would become two, or continue from an empty store, or from an old one beside a better one.
        let has_better = quorum.me.is_empty() || (!quorum.for_good && !quorum.is_lost());
        if quorum.removals > 0 || (quorum.is_recovering && has_better) {
            bail!(quorum.explain(0, Vec::new()));
        }
        // The removal was reported earlier. Another former manager may continue the cluster without knowing of it.
        if quorum.for_good && quorum.up > 1 {
            bail!(message!(
                "this machine was removed from the cluster earlier, and {} other managers of that time still run:", quorum.up - 1;
                "leave with {command} and join them, or stop them first" => leave_force()
            ));
        }
        if !quorum.for_good && !quorum.is_lost() {
            bail!(message!(
                "{} of {} managers can be reached, which is a majority: the cluster works or soon will", quorum.up, quorum.voters;
                "remove lost managers with {command}" => any_node_rm(true)
            ));
        }
        let keys = self.local.key_store.existing()?;
        say(steps, "stopping this manager; containers run on").await;
        if let Some(member) = slot.take() {
            member
                .shutdown("this manager is being made the only one")
                .await;
        }
        say(steps, "making it the only one").await;
        let id = rpc::identity::Identity {
            cluster: who.cluster,
            node: who.node,
            role: who.role,
        };
        let dir = self.local.paths.raft();
        let addr = who.endpoint();
        let made = recovery::force_new(&dir, keys.data_key(), id, addr.clone(), rpc::now()).await;
        let settled = match &made {
            Ok(_) => atomic_dir::finish(&dir).map(drop),
            Err(_) => atomic_dir::discard(&dir),
        };
        say(steps, "starting it").await;
        // Start again in any case, with the new or the old state.
        let started = self.start_again(&who).await;
        if let Ok(member) = started {
            *slot = Some(member);
        } else {
            self.shown.send_replace(None);
            started.map(drop)?;
        }
        let alone = made.context("nothing was changed")?;
        settled.context(
            "the new state is written and will replace the old one at the next start of clusterd",
        )?;
        let Some(member) = slot.as_ref() else {
            bail!("this manager has not started");
        };
        let revision = member.wait_alone(LEAD_BOUND).await?;
        tracing::warn!(dropped = ?alone.dropped, revision, "this manager continues as the only one");
        Ok(RecoverDone {
            cluster_id: convert::id_bytes(who.cluster.0),
            node_id: convert::id_bytes(who.node.0),
            addr,
            revision,
            dropped: alone.dropped,
            kept: alone.kept,
            known: Vec::new(),
            created_at: 0,
        })
    }

    async fn start_again(&self, who: &Who) -> Result<Membership> {
        let identity = Identity::load(&self.local.paths.identity(), &self.local.key_store)?
            .with_context(|| format!("the identity of node {} is missing", who.node))?;
        self.begin(identity).await
    }

    /// Creates a cluster with this machine as its only manager from a backup. After a failure, nothing has changed.
    ///
    /// # Errors
    /// The reason.
    pub async fn restore(
        &self,
        start: RestoreStart,
        file: Vec<u8>,
        steps: &Steps,
    ) -> Result<RecoverDone> {
        let mut slot = self.member.write().await;
        self.refuse_locked()?;
        let passphrase = Zeroizing::new(start.passphrase);
        let (source, file) = match start.source {
            Some(_) if slot.is_some() => bail!("this machine belongs to a cluster"),
            Some(source) => {
                let (source, file) = Source::open(self, source, &start.cluster, steps).await?;
                (Some(source), file)
            }
            None => (None, file),
        };
        let envelope = api::backup::Envelope::read(&file)?;
        let of = convert::cluster_id(&envelope.header.cluster_id)?;
        let member = slot
            .as_ref()
            .map(|member| member.shared_identity().load().who.clone());
        refuse_other(member.as_ref(), of, &start.cluster)?;
        self.check_machine()?;
        let dir = self.local.paths.raft();
        if dir.exists() {
            bail!(manager::StartError::NotEmpty(dir));
        }
        let place = self.wished_address(&start.advertise_addr, None)?;
        let addr = place.addr;
        let port = self.cli.listen_addr.port();
        let listener = listen::bind_tcp(self.cli.listen_addr).await?;
        say(steps, "decrypting").await;
        let host = Host {
            description: description::describe(&self.local.hostname, &self.local.generic_resources),
            addr,
            port,
        };
        let open = move || Restored::open(&file, &passphrase, host, rpc::now(), start.force);
        let mut restored = support::task::spawn_blocking(open).await??;
        let own = format!("{addr}:{port}");
        if !start.force && !source.as_ref().is_some_and(|it| it.is_rehearsal) {
            say(steps, "checking that its managers are gone").await;
            refuse_living(&restored, port).await?;
        }
        if let Some(source) = source {
            source.prepare(self, &mut restored, steps).await?;
        }
        say(steps, "writing the state").await;
        let cluster = restored.fresh.tables.cluster.as_ref();
        let who = Who {
            cluster: restored.identity.cluster,
            node: restored.identity.node,
            role: Role::Manager,
            addr,
            addr_origin: place.origin,
            port,
            managers: vec![own.clone()],
            data_path: cluster.map(|c| c.spec.data_path()).unwrap_or_default(),
            listen_addr: None,
        };
        let identity = Identity {
            who: who.clone(),
            key_pem: restored.material.key_pem.clone(),
            cert_pem: restored.material.cert_pem.clone(),
            ca_pem: restored.material.ca_pem.clone(),
        };
        let started = async {
            let keys = self.local.key_store.keys()?;
            restored.fresh.write(&dir, keys.data_key()).await?;
            identity.create(&self.local.paths.identity(), &self.local.key_store)?;
            atomic_dir::finish(&dir)?;
            say(steps, "starting the manager").await;
            let member = Membership::start(&self.local, identity, listener, None, None).await?;
            let ready = async {
                let revision = member.wait_alone(LEAD_BOUND).await?;
                member.wait_ready(JOIN_BOUND).await?;
                Ok::<_, anyhow::Error>(revision)
            };
            match ready.await {
                Ok(revision) => Ok((member, revision)),
                Err(error) => {
                    for problem in member.leave().await.problems {
                        tracing::error!(%problem, "undoing the restore");
                    }
                    Err(error)
                }
            }
        };
        let (member, revision) = match started.await {
            Ok(started) => started,
            Err(error) => {
                self.undo();
                if let Err(error) = atomic_dir::discard(&dir) {
                    tracing::error!(%error, "undoing the restore");
                }
                return Err(error);
            }
        };
        self.show(&member);
        *slot = Some(member);
        tracing::warn!(cluster = %who.cluster, node = %who.node, revision, "restored from a backup");
        Ok(RecoverDone {
            cluster_id: convert::id_bytes(who.cluster.0),
            node_id: convert::id_bytes(who.node.0),
            addr: own,
            revision,
            // Former nodes of this machine don't have to be cleaned up elsewhere.
            dropped: restored
                .dropped
                .into_iter()
                .filter(|node| !node.ends_with(&format!(" {addr}")))
                .collect(),
            kept: restored.kept,
            known: restored.known,
            created_at: restored.header.created_at,
        })
    }
}

/// Refuses the restore if managers of the cluster still answer: they would be given up, with all changes after the
/// backup.
async fn refuse_living(restored: &Restored, port: u16) -> Result<()> {
    // This machine may have former addresses of managers, and listens already.
    let own = address::candidates()?;
    let own = own.iter().map(|own| format!("{}:{port}", own.addr));
    let own: Vec<String> = own.collect();
    let others = restored.known.iter().filter(|addr| !own.contains(addr));
    let others: Vec<String> = others.cloned().collect();
    let there = recovery::who_answers(&restored.material, &others).await?;
    if !there.is_empty() {
        bail!(message!(
            "managers of this cluster still answer: {}. A restore removes them, and changes made after the backup are lost.",
            there.join(", ");
            "Join them, or, if they have lost their majority, run {command} on one. To try the backup without disturbing them, use \
             --from with --rehearse" => init_new_cluster();
            "to replace them, add --force"
        ));
    }
    Ok(())
}

/// Refuses a restore on a machine that belongs to a cluster, and of another cluster than the user expects.
fn refuse_other(member: Option<&Who>, of: ClusterId, expected: &str) -> Result<()> {
    if !expected.is_empty() && expected.parse::<ClusterId>().ok() != Some(of) {
        bail!(
            "this is a backup of cluster {of}, not of {expected}; use the right file, or omit --cluster"
        );
    }
    match member {
        Some(who) if who.cluster != of => bail!(
            "this is a backup of another cluster ({of}): this machine belongs to {}; use the right file, or a machine that belongs to no cluster",
            who.cluster
        ),
        Some(who) if who.role == Role::Manager => bail!(message!(
            "this machine is a manager of the cluster that is to be restored:";
            "if it has lost its majority, {command} keeps changes that are newer than the backup" => init_new_cluster();
            "to restore anyway, {command} first" => leave_force()
        )),
        Some(_) => bail!(
            "this machine is a worker of the cluster that is to be restored and keeps running its containers; restore on a machine that belongs to no cluster"
        ),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use api::model::NodeId;

    #[test]
    fn a_restore_needs_a_machine_without_a_cluster_and_the_expected_backup() {
        let who = |cluster, role| Who {
            cluster: ClusterId(cluster),
            node: NodeId(1),
            role,
            addr: [10, 0, 0, 1].into(),
            addr_origin: Default::default(),
            port: 1,
            managers: vec![],
            data_path: Default::default(),
            listen_addr: None,
        };
        let said = |member: Option<&Who>, expected: &str| {
            refuse_other(member, ClusterId(7), expected)
                .map_err(|e| e.to_string())
                .err()
                .unwrap_or_default()
        };
        assert_eq!(said(None, ""), "");
        assert_eq!(said(None, &ClusterId(7).to_string()), "");
        assert!(said(None, &ClusterId(8).to_string()).contains("not of"));
        assert!(said(None, "x").contains("not of x"));
        let other = who(8, Role::Manager);
        assert!(said(Some(&other), "").contains("backup of another cluster"));
        assert!(said(Some(&who(7, Role::Manager)), "").contains("--force-new-cluster"));
        assert!(said(Some(&who(7, Role::Worker)), "").contains("is a worker"));
    }
}
