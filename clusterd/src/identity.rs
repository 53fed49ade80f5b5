//! This machine's identity on disk: its node, its cluster, and its private key.
//!
//! The folder `identity/` holds `node.key`, `node.crt`, `ca.crt` and `node.json`. It is replaced as a whole by a
//! rename. A manager's `node.key` is encrypted with the key of its state, because its holder can join the managers and
//! receive the whole state.

use crate::address::{Candidate, Origin, Place};
use crate::key_store::KeyStore;
use anyhow::{Context, Result, bail};
use api::model::{ClusterId, DataPath, NodeId, Role};
use nix::fcntl::{AT_FDCWD, RenameFlags, renameat2};
use rpc::identity::Material;
use serde::{Deserialize, Serialize};
use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::Write;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::Path;

/// Description of this node, stored in `node.json`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Who {
    pub cluster: ClusterId,
    pub node: NodeId,
    pub role: Role,
    /// Address at which other nodes reach it.
    pub addr: Ipv4Addr,
    /// Reason for this address.
    #[serde(default)]
    pub addr_origin: Origin,
    /// Port on which it listens.
    pub port: u16,
    /// Address to listen on, if `init` or `join` has replaced clusterd's option.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub listen_addr: Option<SocketAddrV4>,
    /// Managers known when it joined, `host:port`.
    pub managers: Vec<String>,
    /// Settings of the data path, as they were when it joined.
    #[serde(default)]
    pub data_path: DataPath,
}

impl Who {
    /// Returns the address of its interface, which differs from `addr` behind 1:1 NAT.
    #[must_use]
    pub fn local_addr(&self) -> Ipv4Addr {
        self.addr_origin.local.unwrap_or(self.addr)
    }

    /// Returns the address of its interface behind 1:1 NAT, and otherwise an empty text.
    #[must_use]
    pub fn inner_addr_text(&self) -> String {
        let inner = self.addr_origin.local;
        inner.map(|addr| addr.to_string()).unwrap_or_default()
    }

    /// Returns its place after the address of its interface has changed. The outer address of 1:1 NAT stays.
    #[must_use]
    pub fn place_at(&self, at: Candidate) -> Place {
        match self.addr_origin.local {
            Some(_) => Place::behind_nat(self.addr, at),
            None => Place::new(at, self.addr_origin.given),
        }
    }

    /// Returns the address and port at which other nodes reach it.
    #[must_use]
    pub fn endpoint(&self) -> String {
        format!("{}:{}", self.addr, self.port)
    }
}

/// Identity of this node.
#[derive(Clone)]
pub struct Identity {
    pub who: Who,
    /// Private key, PEM.
    pub key_pem: String,
    /// Certificate, PEM.
    pub cert_pem: String,
    /// The cluster's root certificates, PEM.
    pub ca_pem: String,
}

/// Current identity, shared by all parts of the daemon.
pub type SharedIdentity = arc_swap::ArcSwap<Identity>;

impl std::fmt::Debug for Identity {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        // Without the key.
        f.debug_struct("Identity")
            .field("who", &self.who)
            .finish_non_exhaustive()
    }
}

/// First byte of an encrypted private key. PEM files begin with another.
const SEALED: u8 = 2;
/// Context to which the encryption is bound.
const PLACE: &[u8] = b"node.key";

fn damaged(dir: &Path, name: &str) -> String {
    format!(
        "{} is damaged; put it back from a backup, or remove {} and join again",
        dir.join(name).display(),
        dir.display()
    )
}

const FILES: [&str; 4] = ["node.json", "node.key", "node.crt", "ca.crt"];

impl Identity {
    /// Reads the node's description, which needs no key. Returns `None` if this machine belongs to no cluster.
    ///
    /// # Errors
    /// If the file is missing or damaged.
    pub fn who(dir: &Path) -> Result<Option<Who>> {
        if !dir.exists() {
            return Ok(None);
        }
        let text = fs::read(dir.join("node.json")).with_context(|| damaged(dir, "node.json"))?;
        let who = serde_json::from_slice(&text).with_context(|| damaged(dir, "node.json"))?;
        Ok(Some(who))
    }

    /// Reads the identity. Returns `None` if this machine belongs to no cluster. The private key is encrypted or
    /// decrypted on disk if the role requires it.
    ///
    /// # Errors
    /// If a file, or the key that decrypts it, is missing or damaged.
    pub fn load(dir: &Path, key_store: &KeyStore) -> Result<Option<Self>> {
        if !dir.exists() {
            return Ok(None);
        }
        let read = |name: &str| {
            let path = dir.join(name);
            fs::read(&path).with_context(|| {
                format!(
                    "can't read {}; put it back from a backup, or remove {} and join again",
                    path.display(),
                    dir.display()
                )
            })
        };
        let text = |name: &str| {
            let text = String::from_utf8(read(name)?).map_err(|error| error.utf8_error());
            text.with_context(|| damaged(dir, name))
        };
        let who: Who =
            serde_json::from_str(&text("node.json")?).with_context(|| damaged(dir, "node.json"))?;
        let key = read("node.key")?;
        let sealed = key.strip_prefix(&[SEALED]);
        let is_sealed = sealed.is_some();
        let key_pem = match sealed {
            Some(sealed) => {
                let keys = key_store.existing()?;
                let mut key = Vec::new();
                if !keys.data_key().decrypt_onto(&mut key, PLACE, sealed) {
                    bail!(
                        "{}: or it was encrypted with another key than the one in {}",
                        damaged(dir, "node.key"),
                        key_store.path().display()
                    );
                }
                String::from_utf8(key).map_err(|error| error.utf8_error())
            }
            None => String::from_utf8(key).map_err(|error| error.utf8_error()),
        };
        let identity = Self {
            key_pem: key_pem.with_context(|| damaged(dir, "node.key"))?,
            cert_pem: text("node.crt")?,
            ca_pem: text("ca.crt")?,
            who,
        };
        if is_sealed != (identity.who.role == Role::Manager) {
            identity.replace(dir, key_store)?;
        }
        Ok(Some(identity))
    }

    /// Writes a new identity.
    ///
    /// # Errors
    /// If there is one already, or the disk refuses. No files are left then.
    pub fn create(&self, dir: &Path, key_store: &KeyStore) -> Result<()> {
        if dir.exists() {
            bail!("{} exists already", dir.display());
        }
        let half = dir.with_extension("new");
        if half.exists() {
            fs::remove_dir_all(&half)
                .with_context(|| format!("can't remove {}", half.display()))?;
        }
        let written = self.write_into(&half, key_store).and_then(|()| {
            fs::rename(&half, dir).with_context(|| format!("can't rename to {}", dir.display()))?;
            sync_parent(dir)
        });
        if written.is_err() {
            // Leftovers are removed before the next attempt.
            let _ = fs::remove_dir_all(&half);
        }
        written
    }

    /// Replaces the identity atomically.
    ///
    /// # Errors
    /// If the disk refuses. The old identity stays then.
    pub fn replace(&self, dir: &Path, key_store: &KeyStore) -> Result<()> {
        rpc::blocking(|| self.replace_here(dir, key_store))
    }

    fn replace_here(&self, dir: &Path, key_store: &KeyStore) -> Result<()> {
        let next = dir.with_extension("new");
        if next.exists() {
            fs::remove_dir_all(&next)
                .with_context(|| format!("can't remove {}", next.display()))?;
        }
        self.write_into(&next, key_store)?;
        renameat2(AT_FDCWD, &next, AT_FDCWD, dir, RenameFlags::RENAME_EXCHANGE)
            .with_context(|| format!("can't replace {}", next.display()))?;
        sync_parent(dir)?;
        // After the exchange, this folder has the old identity.
        fs::remove_dir_all(&next).with_context(|| format!("can't remove {}", next.display()))
    }

    /// Returns the identity with another address. A manager's own entry in its list of managers changes, too.
    #[must_use]
    pub fn moved(&self, to: Place, port: u16) -> Self {
        let mut next = self.clone();
        let who = &mut next.who;
        let before = who.endpoint();
        (who.addr, who.port) = (to.addr, port);
        who.addr_origin = to.origin;
        let local = who.local_addr();
        if let Some(listen) = &mut who.listen_addr
            && !listen.ip().is_unspecified()
        {
            listen.set_ip(local);
        }
        let now = who.endpoint();
        for manager in &mut who.managers {
            if *manager == before {
                manager.clone_from(&now);
            }
        }
        next
    }

    /// Returns the certificates and the key for TLS.
    #[must_use]
    pub fn material(&self) -> Material {
        Material {
            ca_pem: self.ca_pem.clone(),
            cert_pem: self.cert_pem.clone(),
            key_pem: self.key_pem.clone(),
        }
    }

    fn write_into(&self, dir: &Path, key_store: &KeyStore) -> Result<()> {
        let mut key = self.key_pem.clone().into_bytes();
        if let Some(seals) = key_store.seals(self.who.role)? {
            key = vec![SEALED];
            seals.encrypt_onto(&mut key, PLACE, self.key_pem.as_bytes())?;
        }
        DirBuilder::new()
            .mode(0o700)
            .create(dir)
            .with_context(|| format!("can't make {}", dir.display()))?;
        let json = serde_json::to_string_pretty(&self.who)?;
        let contents: [&[u8]; 4] = [
            json.as_bytes(),
            &key,
            self.cert_pem.as_bytes(),
            self.ca_pem.as_bytes(),
        ];
        for (name, bytes) in FILES.into_iter().zip(contents) {
            let path = dir.join(name);
            let context = || format!("can't write {}", path.display());
            let mut file = OpenOptions::new()
                .write(true)
                .create_new(true)
                .mode(0o600)
                .open(&path)
                .with_context(context)?;
            file.write_all(bytes)
                .and_then(|()| file.sync_all())
                .with_context(context)?;
        }
        File::open(dir)
            .and_then(|d| d.sync_all())
            .with_context(|| format!("can't sync {}", dir.display()))
    }

    /// Removes the identity atomically.
    ///
    /// # Errors
    /// If the disk refuses.
    pub fn remove(dir: &Path) -> Result<()> {
        let gone = dir.with_extension("old");
        if gone.exists() {
            fs::remove_dir_all(&gone)
                .with_context(|| format!("can't remove {}", gone.display()))?;
        }
        fs::rename(dir, &gone).with_context(|| format!("can't remove {}", dir.display()))?;
        sync_parent(dir)?;
        fs::remove_dir_all(&gone).with_context(|| format!("can't remove {}", gone.display()))
    }
}

fn sync_parent(path: &Path) -> Result<()> {
    if let Some(parent) = path.parent() {
        File::open(parent)
            .and_then(|d| d.sync_all())
            .with_context(|| format!("can't sync {}", parent.display()))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::MetadataExt;

    fn identity() -> Identity {
        let who = Who {
            cluster: ClusterId(1),
            node: NodeId(2),
            role: Role::Worker,
            addr: Ipv4Addr::new(10, 0, 0, 1),
            addr_origin: Origin::default(),
            port: 2377,
            managers: vec!["10.0.0.2:2377".into()],
            data_path: DataPath::default(),
            listen_addr: None,
        };
        Identity {
            who,
            key_pem: "key".into(),
            cert_pem: "crt".into(),
            ca_pem: "ca".into(),
        }
    }

    #[test]
    fn an_identity_is_written_read_and_removed() {
        let dir = tempfile::tempdir().unwrap();
        let key_store = KeyStore::new(dir.path().join("raft.key"));
        let path = dir.path().join("identity");
        assert!(Identity::load(&path, &key_store).unwrap().is_none());
        identity().create(&path, &key_store).unwrap();
        assert_eq!(
            fs::metadata(path.join("node.key")).unwrap().mode() & 0o777,
            0o600
        );
        let read = Identity::load(&path, &key_store).unwrap().unwrap();
        assert_eq!((read.who, read.key_pem), (identity().who, "key".into()));
        assert!(
            identity()
                .create(&path, &key_store)
                .unwrap_err()
                .to_string()
                .contains("exists already")
        );
        Identity::remove(&path).unwrap();
        assert!(Identity::load(&path, &key_store).unwrap().is_none());
    }

    #[test]
    fn an_identity_is_replaced_atomically() {
        let dir = tempfile::tempdir().unwrap();
        let key_store = KeyStore::new(dir.path().join("raft.key"));
        let path = dir.path().join("identity");
        identity().create(&path, &key_store).unwrap();
        // Leftovers of an earlier attempt are replaced.
        fs::create_dir(path.with_extension("new")).unwrap();
        let mut next = identity();
        next.who.role = Role::Manager;
        next.cert_pem = "other".into();
        next.replace(&path, &key_store).unwrap();
        let read = Identity::load(&path, &key_store).unwrap().unwrap();
        assert_eq!((read.who, read.cert_pem), (next.who, "other".into()));
        assert!(!path.with_extension("new").exists());
    }

    #[test]
    fn a_manager_updates_its_own_address_in_its_list() {
        let mut before = identity();
        before.who.managers.push(before.who.endpoint());
        let at = Candidate {
            interface: "eth0".into(),
            addr: Ipv4Addr::new(10, 9, 9, 9),
        };
        let now = before.moved(Place::new(at, true), 2400).who;
        assert_eq!(now.managers, ["10.0.0.2:2377", "10.9.9.9:2400"]);
        assert_eq!(now.addr_origin.interface.as_deref(), Some("eth0"));
    }

    #[test]
    fn an_identity_without_the_address_origin_is_read() {
        let text = serde_json::to_string(&identity().who).unwrap();
        let mut value: serde_json::Value = serde_json::from_str(&text).unwrap();
        value.as_object_mut().unwrap().remove("addr_origin");
        let read: Who = serde_json::from_value(value).unwrap();
        assert_eq!(read, identity().who);
    }

    #[test]
    fn a_damaged_identity_is_reported_with_its_path() {
        let dir = tempfile::tempdir().unwrap();
        let key_store = KeyStore::new(dir.path().join("raft.key"));
        let path = dir.path().join("identity");
        identity().create(&path, &key_store).unwrap();
        fs::write(path.join("node.json"), "{").unwrap();
        assert!(
            format!("{:#}", Identity::load(&path, &key_store).unwrap_err())
                .contains("node.json is damaged")
        );
    }

    #[test]
    fn only_a_managers_private_key_is_encrypted() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("identity");
        let key_store = KeyStore::new(dir.path().join("raft.key"));
        let mut identity = identity();
        identity.key_pem = "the private key".into();
        let is_plain = || fs::read(path.join("node.key")).unwrap() == b"the private key";
        identity.create(&path, &key_store).unwrap();
        assert!(is_plain() && !key_store.path().exists());
        // After a promotion, the next daemon reads it again.
        identity.who.role = Role::Manager;
        identity.replace(&path, &key_store).unwrap();
        assert!(!is_plain());
        let again = KeyStore::new(key_store.path().to_owned());
        let read = |key_store: &KeyStore| Identity::load(&path, key_store).map(Option::unwrap);
        assert_eq!(read(&again).unwrap().key_pem, "the private key");
        // Unencrypted, as an earlier version wrote it.
        fs::write(path.join("node.key"), "the private key").unwrap();
        read(&again).unwrap();
        assert!(!is_plain());
        // Without the key file, and with another one.
        again.forget().unwrap();
        let error = format!("{:#}", read(&again).unwrap_err());
        assert!(error.contains("raft.key is missing"), "{error}");
        again.keys().unwrap();
        let error = format!("{:#}", read(&again).unwrap_err());
        assert!(error.contains("another key"), "{error}");
    }

    #[test]
    fn behind_nat_a_new_inner_address_keeps_the_outer_one() {
        let at = |last| Candidate {
            interface: "eth0".into(),
            addr: Ipv4Addr::new(172, 31, 0, last),
        };
        let outer = Ipv4Addr::new(203, 0, 113, 1);
        let before = identity().moved(Place::behind_nat(outer, at(1)), 2377);
        let who = before.moved(before.who.place_at(at(2)), 2377).who;
        assert_eq!((who.addr, who.local_addr()), (outer, at(2).addr));
    }
}
