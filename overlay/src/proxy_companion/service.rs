//! The work in the companion.

use super::{
    queries::{self, ProxyStatus},
    settings::{KEYS, PORT, QUERIES, RouteKeys, TABLE, descriptor, unseal},
};
use crate::companion::{Entry, Service, Table};
use proxy::{Limits, Listener, Proxy, Tcp};
use std::{collections::BTreeMap, io, os::unix::net::UnixListener, path::Path, sync::Arc};
use tokio::{
    sync::{oneshot, watch},
    task::JoinSet,
};

/// The service of the companion `clusterd-proxy`.
#[derive(Debug)]
pub struct ProxyService {
    proxy: Proxy,
    /// Entries that are in effect. Dropping the sender of a listener ends its task.
    served: BTreeMap<String, (Arc<Entry>, Option<oneshot::Sender<()>>)>,
    keys: RouteKeys,
    status: watch::Sender<ProxyStatus>,
    listeners: JoinSet<()>,
}

impl Service for ProxyService {
    const NAME: &'static str = "clusterd-proxy";
    const IS_CONFINED: bool = true;
    const THREADS_MAX: usize = 16;

    fn new(_: &Path) -> Self {
        Self {
            proxy: Proxy::new(Limits::default(), Tcp),
            served: BTreeMap::new(),
            keys: RouteKeys::default(),
            status: watch::Sender::default(),
            listeners: JoinSet::new(),
        }
    }

    /// Whatever fails is tried again with the next call.
    async fn update(&mut self, table: &Table) {
        while self.listeners.try_join_next().is_some() {}
        let entries = &table.entries;
        self.served.retain(|key, (known, _)| {
            entries
                .get(key)
                .is_some_and(|entry| Arc::ptr_eq(known, entry))
        });
        // Without routes, clients wait in the queues of the listeners, which a predecessor may still serve.
        if self.load(entries).is_err() {
            return;
        }
        for (key, entry) in entries {
            if !self.served.contains_key(key)
                && let Ok(running) = self.listen(key, entry)
            {
                self.served.insert(key.clone(), (entry.clone(), running));
            }
        }
    }

    async fn retire(mut self) {
        self.served.clear();
        while self.listeners.join_next().await.is_some() {}
    }
}

impl ProxyService {
    /// Passes the routes and their keys to the proxy, if either has changed.
    fn load(&mut self, entries: &BTreeMap<String, Arc<Entry>>) -> io::Result<()> {
        let table = entries.get(TABLE).ok_or(io::ErrorKind::NotFound)?;
        match entries
            .get(KEYS)
            .filter(|_| !self.served.contains_key(KEYS))
        {
            Some(keys) => {
                self.keys = unseal(keys)?;
                self.served.remove(TABLE);
                self.served.insert(KEYS.into(), (keys.clone(), None));
            }
            None if self.served.contains_key(TABLE) => return Ok(()),
            None => {}
        }
        let complete = self.keys.complete(unseal(table)?);
        let problems = self.proxy.replace(&complete);
        let challenges = complete.challenges.into_iter();
        self.status.send_replace(ProxyStatus {
            problems,
            challenges: challenges.map(|challenge| challenge.token).collect(),
        });
        self.served.insert(TABLE.into(), (table.clone(), None));
        Ok(())
    }

    /// Starts to serve an entry's listener. Returns `None` for an entry of a later release.
    fn listen(&mut self, key: &str, entry: &Entry) -> io::Result<Option<oneshot::Sender<()>>> {
        let (running, ended) = oneshot::channel();
        let proxy = self.proxy.clone();
        if key == QUERIES {
            let listener =
                tokio::net::UnixListener::from_std(UnixListener::from(descriptor(entry)?))?;
            let serving = queries::serve(listener, proxy, self.status.subscribe());
            self.listeners.spawn(async move {
                tokio::select! {
                    () = serving => {}
                    _ = ended => {}
                }
            });
        } else if key.starts_with(PORT) {
            let listener = Listener {
                socket: descriptor(entry)?.into(),
                scheme: serde_json::from_str(&entry.settings)?,
            };
            self.listeners.spawn(async move {
                let _ = proxy
                    .serve(vec![listener], async { drop(ended.await) })
                    .await;
            });
        } else {
            return Ok(None);
        }
        Ok(Some(running))
    }
}
