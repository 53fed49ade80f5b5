//! The encrypted link to the other nodes: opened while the cluster or a network of this node needs it, with keys that change.

use super::{problems::Topic, state::State};
use crate::{
    Config, Error, Report, Result,
    linux::{
        Backend, KeyPair, Ns, PublicKey, Rtnl, Tunnel, TunnelSettings, find_backend,
        show_public_key,
    },
    plan::NodeState,
};
use message::message;
use std::{
    collections::BTreeMap,
    path::PathBuf,
    time::{Duration, Instant},
};

/// State of the encryption on this node.
pub(super) struct EncryptionState {
    /// Implementation of WireGuard, or the reason why this node has none.
    backend: Result<Backend, String>,
    /// File with the private key.
    key_file: PathBuf,
    keys: KeyPair,
    /// Time at which the key has to be replaced.
    expires: Instant,
    /// Time between two replacements.
    lifetime: Duration,
    /// Key that replaces the current one once the other nodes know it.
    next: Option<KeyPair>,
    tunnel: Option<Tunnel>,
}

impl EncryptionState {
    /// Loads this node's key, or makes one, and adds it to the report.
    pub async fn start(config: &Config, host: &Rtnl, report: &mut Report) -> Result<Self> {
        let key_file = config.run_dir.join("encryption.key");
        let (keys, age) = match KeyPair::load(&key_file) {
            Some(known) => known,
            None => {
                let keys = KeyPair::random();
                keys.save(&key_file)?;
                (keys, Duration::ZERO)
            }
        };
        let backend = find_backend(host).await.map_err(|error| error.to_string());
        report.encrypts_in_daemon = backend == Ok(Backend::UserSpace);
        match &backend {
            Ok(_) => report.encryption_key = show_public_key(&keys.public),
            Err(reason) => report.encryption_problem.clone_from(reason),
        }
        Ok(Self {
            backend,
            key_file,
            keys,
            expires: Instant::now() + config.key_lifetime.saturating_sub(age),
            lifetime: config.key_lifetime,
            next: None,
            tunnel: None,
        })
    }

    /// Returns the connection to the namespace that the sockets of encrypted networks belong to.
    pub fn underlay(&self) -> Result<&Rtnl> {
        let tunnel = self.tunnel.as_ref();
        tunnel
            .map(|tunnel| &tunnel.rtnl)
            .ok_or_else(|| Error::not_found("the encrypted link"))
    }

    /// Sets the MTU of the link in bytes, if it is open.
    pub async fn set_mtu(&self, mtu: u32) -> Result<()> {
        match &self.tunnel {
            Some(tunnel) => tunnel.set_mtu(mtu).await,
            None => Ok(()),
        }
    }

    /// Changes to the next key if the managers have published it.
    fn change_key(&mut self, published: Option<&PublicKey>) -> Result<()> {
        if self.next.as_ref().map(|next| &next.public) == published
            && let Some(next) = self.next.take()
        {
            next.save(&self.key_file)?;
            self.keys = next;
            self.expires = Instant::now() + self.lifetime;
        }
        Ok(())
    }
}

impl State {
    /// Opens the encrypted link if it isn't open, and gives it the current keys.
    ///
    /// # Errors
    /// [`Error::CantEncrypt`], or the kernel's refusal.
    pub async fn open_tunnel(&mut self) -> Result<()> {
        let context = self.context.clone();
        let params = &context.params;
        let encryption = &mut self.encryption;
        let backend = encryption.backend.clone().map_err(Error::CantEncrypt)?;
        encryption.change_key(self.view.keys.get(&params.vtep))?;
        let mut peers: BTreeMap<_, _> = self.view.keys.clone();
        peers.remove(&params.vtep);
        let settings = TunnelSettings {
            keys: encryption.keys.clone(),
            port: params.encrypted_port(),
            peers,
        };
        let tunnel = match &mut encryption.tunnel {
            Some(tunnel) => tunnel,
            closed => {
                let path = context.config.tunnel_path();
                let (own, port, mtu) = (params.vtep, settings.port, params.tunnel_mtu());
                closed.insert(Tunnel::open(&context.rtnl, &path, backend, own, port, mtu).await?)
            }
        };
        tunnel.set(&settings).await
    }

    fn needs_tunnel(&self, state: &NodeState) -> bool {
        let params = &self.context.params;
        let mut vxlans = state.networks.values().filter_map(|network| network.vxlan);
        params.encrypts_all || vxlans.any(|(vxlan, _)| params.is_encrypted(&vxlan))
    }

    /// Opens the encrypted link if traffic or probes need it. A failure is an error only in the first case.
    pub async fn prepare_tunnel(&mut self, desired: &NodeState) -> Result<()> {
        let is_needed = self.needs_tunnel(desired);
        let opened = match is_needed || self.view.data_path.switching {
            true => self.open_tunnel().await,
            false => Ok(()),
        };
        let port = self.context.params.encrypted_port();
        let failure = opened
            .as_ref()
            .err()
            .filter(|_| self.encryption.backend.is_ok());
        let problem = failure.map(|error| {
            message!(
                "the encryption can't start on {port}/udp: {error}";
                "if `ss -lunp` shows another program on that port, stop it"
            )
        });
        self.problems.set(Topic::Tunnel, problem);
        if is_needed { opened } else { Ok(()) }
    }

    /// Reports the path that the links now use, and closes the encrypted link if nothing needs it.
    pub async fn settle_tunnel(&mut self, desired: &NodeState) -> Result<()> {
        let encrypts_all = self.context.params.encrypts_all;
        self.report.send_if_modified(|report| {
            std::mem::replace(&mut report.encrypts_all, encrypts_all) != encrypts_all
        });
        let is_needed = self.view.data_path.switching
            || self.needs_tunnel(desired)
            || self.needs_tunnel(&self.actual);
        if self.adoption_finished && !is_needed {
            return self.close_tunnel().await;
        }
        Ok(())
    }

    /// Closes the encrypted link, also one that an earlier daemon has left.
    pub async fn close_tunnel(&mut self) -> Result<()> {
        let path = self.context.config.tunnel_path();
        match self.encryption.tunnel.take() {
            Some(tunnel) => tunnel.remove(&path).await,
            None if path.exists() => Ns::unmount(&path),
            None => Ok(()),
        }
    }

    /// Makes a new key if the current one is old, and tells it to the managers.
    ///
    /// While all traffic is encrypted, the key stays: a node whose daemon is stopped, or has no manager, would miss the new
    /// one and lose all its connections to this node. WireGuard replaces the keys of sessions every two minutes anyway.
    pub fn renew_key(&mut self) {
        let encryption = &mut self.encryption;
        if encryption.backend.is_err()
            || self.view.data_path.encrypted
            || encryption.next.is_some()
            || Instant::now() < encryption.expires
        {
            return;
        }
        let next = KeyPair::random();
        let public = show_public_key(&next.public);
        self.report
            .send_modify(|report| report.encryption_key = public);
        encryption.next = Some(next);
    }
}
