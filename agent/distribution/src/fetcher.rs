//! Chooses the source of an image: this node, other nodes, or the registry. All methods are cancel-safe.

use crate::backoff::{Attempt, PullBackoff};
use crate::cluster::{Cluster, Location};
use crate::error::{Error, Result};
use crate::peer;
use crate::wire::origin_of;
use api::convert::id_bytes;
use api::model::{ContainerSpec, PinnedImage, PullPolicy, TaskId};
use api::proto::LocateImageRequest;
use arc_swap::ArcSwapOption;
use images::{
    Auth, Digest, Fault, Image, ImageId, Platform, ProgressFn, PullOptions, Reference, RemoteImage,
    Store, no_progress,
};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::{Duration, Instant};

/// Longest wait for a busy node that may have an image which no registry has, and the pause between two questions.
const BUSY_BOUND: Duration = Duration::from_secs(120);
const BUSY_PAUSE: Duration = Duration::from_millis(500);

/// The node's access to all images of the cluster and of registries. Cheap to clone.
#[derive(Clone)]
pub struct Fetcher {
    store: Store,
    options: Arc<PullOptions>,
    cluster: Arc<ArcSwapOption<Cluster>>,
    /// Locks by name, so that tasks that start together fetch their image once.
    locks: Arc<Mutex<BTreeMap<String, Weak<tokio::sync::Mutex<()>>>>>,
    backoff: Arc<Mutex<PullBackoff>>,
}

/// Result of a pull.
pub struct Pulled {
    /// Id of the image.
    pub id: ImageId,
    /// Digest in the registry, if the image is from there.
    pub digest: Option<Digest>,
    /// False if the name meant this image before.
    pub is_new: bool,
    /// Error of the registry if the image is the cluster's instead.
    pub registry_error: Option<images::Error>,
}

impl Fetcher {
    /// Creates the fetcher of a node outside a cluster.
    #[must_use]
    pub fn new(store: Store, options: PullOptions) -> Self {
        Self {
            store,
            options: options.into(),
            cluster: Arc::default(),
            locks: Arc::default(),
            backoff: Arc::default(),
        }
    }

    /// Sets the cluster that this node is a member of.
    pub fn set_cluster(&self, cluster: Option<Cluster>) {
        self.cluster.store(cluster.map(Arc::new));
    }

    /// Returns the connections to the cluster, if this node is a member.
    #[must_use]
    pub fn cluster(&self) -> Option<Arc<Cluster>> {
        self.cluster.load_full()
    }

    /// Returns the node's images.
    #[must_use]
    pub fn store(&self) -> &Store {
        &self.store
    }

    /// Returns the node's settings for registries.
    #[must_use]
    pub fn options(&self) -> &PullOptions {
        &self.options
    }

    /// Returns an image of this node or of another one. Asks no registry.
    pub async fn in_cluster(&self, name: &str, progress: &ProgressFn) -> Result<Option<Image>> {
        if let Some(image) = self.local(name).await? {
            return Ok(Some(image));
        }
        let location = self.locate(query(name)).await;
        self.copy(name, &location, progress).await
    }

    /// Returns true if the cluster's newest image of this name was built or loaded, and not pushed.
    pub async fn is_unpublished(&self, name: &Reference) -> bool {
        self.locate(query(&name.to_string()))
            .await
            .image
            .is_some_and(|image| is_unpublished(&image))
    }

    /// Like [`Self::is_unpublished`], but returns `None` if no node that is up has the image.
    ///
    /// # Errors
    /// If the leader doesn't answer.
    pub async fn survey_unpublished(
        &self,
        name: &Reference,
    ) -> std::result::Result<Option<bool>, tonic::Status> {
        let Some(cluster) = self.cluster.load_full() else {
            return Ok(None);
        };
        let location = cluster.locate(query(&name.to_string())).await?;
        Ok(location.image.as_ref().map(is_unpublished))
    }

    /// Returns an image of this node, or else of another one, or else of its registry.
    pub async fn get(&self, name: &str, auth: &Auth, progress: &ProgressFn) -> Result<Image> {
        let query = LocateImageRequest {
            will_pull: true,
            ..query(name)
        };
        self.fetch(name, None, query, Some(auth), progress).await
    }

    /// Returns the image of a task: the deployed build if there is one.
    pub async fn for_task(&self, spec: &ContainerSpec, task: TaskId) -> Result<Image> {
        let (name, progress) = (&spec.image, no_progress());
        let mut query = LocateImageRequest {
            task: id_bytes(task.0),
            ..query(name)
        };
        let pin = spec.pinned_image.as_ref();
        let pin = pin.filter(|pin| pin.runs_on(&query.architecture) || pin.digest.is_some());
        match pin {
            Some(pin) if pin.runs_on(&query.architecture) => query.name.clone_from(&pin.id),
            Some(PinnedImage {
                digest: Some(digest),
                ..
            }) => query.name = format!("{name}@{digest}"),
            _ if spec.pull_policy == PullPolicy::Always && !name.contains('@') => {
                let auth = self.locate(query.clone()).await.auth;
                let reference = name.parse()?;
                let pull = async {
                    let pulled = self.pull(&reference, &auth, &self.options, &progress).await;
                    pulled.map_err(|error| Error::Pull {
                        name: name.clone(),
                        reason: error.to_string(),
                    })
                };
                if let Err(error) = self.with_backoff(name, pin, &auth, pull).await {
                    tracing::warn!(image = name, %error, "can't look for a newer image");
                }
            }
            _ => {}
        }
        query.will_pull = spec.pull_policy != PullPolicy::Never;
        self.fetch(name, pin, query, None, &progress).await
    }

    /// Returns the image that `query` names. Without `auth`, the image is for a task: a pull then uses the
    /// credentials from the leader, and pauses after failures.
    async fn fetch(
        &self,
        name: &str,
        pin: Option<&PinnedImage>,
        query: LocateImageRequest,
        auth: Option<&Auth>,
        progress: &ProgressFn,
    ) -> Result<Image> {
        let (key, may_pull) = (query.name.clone(), query.will_pull);
        if let Some(image) = self.local(&key).await? {
            return Ok(image);
        }
        let _one_at_a_time = self.lock_for(&key).lock_owned().await;
        if let Some(image) = self.local(&key).await? {
            return Ok(image);
        }
        let (start, is_only_on_nodes) = (Instant::now(), pin.is_some_and(|it| it.digest.is_none()));
        let (location, copied) = loop {
            let location = self.locate(query.clone()).await;
            let copied = self.copy(&key, &location, progress).await;
            let may_be_busy = match &copied {
                Ok(image) => image.is_none() && location.is_partial,
                Err(error) => matches!(error, Error::Store(images::Error::Peer { .. })),
            };
            if !(is_only_on_nodes && may_be_busy && start.elapsed() < BUSY_BOUND) {
                break (location, copied);
            }
            // Gives up the turn to pull.
            drop(location);
            tokio::time::sleep(BUSY_PAUSE).await;
        };
        let image = match copied {
            Ok(Some(image)) => image,
            copied if may_pull => {
                let pull = self.download(name, pin, auth.unwrap_or(&location.auth), progress);
                let pulled = match auth {
                    Some(_) => pull.await,
                    None => self.with_backoff(name, pin, &location.auth, pull).await,
                };
                pulled.map_err(|error| copied.err().unwrap_or(error))?
            }
            Ok(None) => return Err(Error::Never(name.to_owned())),
            Err(error) => return Err(error),
        };
        if let Some(pin) = pin {
            self.adopt(image.id, name, pin).await?;
        }
        Ok(image)
    }

    /// Runs a pull for a task, or repeats its last error during the pause after a failure.
    async fn with_backoff<T>(
        &self,
        name: &str,
        pin: Option<&PinnedImage>,
        auth: &Auth,
        pull: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        let attempt = Attempt {
            name,
            pin: pin.map(|pin| (pin.id.as_str(), pin.tagged_ms)),
            auth,
        };
        if let Some(last) = self.backoff().paused(&attempt, Instant::now()) {
            return Err(Error::Paused(last.to_owned()));
        }
        let result = pull.await;
        match &result {
            Ok(_) => self.backoff().succeeded(&attempt),
            Err(error) => self
                .backoff()
                .failed(&attempt, error.to_string(), Instant::now()),
        }
        result
    }

    fn backoff(&self) -> MutexGuard<'_, PullBackoff> {
        self.backoff.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Looks up a name in its registry: the image for this node, or else for the first Linux platform that has one.
    pub(crate) async fn resolve(&self, name: &Reference, auth: &Auth) -> Result<RemoteImage> {
        let error = match self.store.find_remote(name, auth, &self.options).await {
            Err(
                error @ images::Error::Invalid {
                    fault: Fault::Platform { .. },
                    ..
                },
            ) => error,
            found => return Ok(found?),
        };
        let remote = self.store.inspect_remote(name, auth, &self.options).await?;
        let platform = remote
            .platforms
            .into_iter()
            .find(|platform| platform.os == "linux");
        let options = PullOptions {
            platform: Some(platform.ok_or(error)?),
            ..self.options().clone()
        };
        Ok(self.store.find_remote(name, auth, &options).await?)
    }

    /// Pulls an image that no node has supplied.
    async fn download(
        &self,
        name: &str,
        pin: Option<&PinnedImage>,
        auth: &Auth,
        progress: &ProgressFn,
    ) -> Result<Image> {
        tracing::info!(image = name, "pulling an image");
        let failed = |error: images::Error| Error::Pull {
            name: name.to_owned(),
            reason: error.full(),
        };
        let reference = match pin.and_then(|pin| pin.digest.as_ref()) {
            Some(digest) => format!("{name}@{digest}").parse()?,
            None => name.parse()?,
        };
        let remote = self
            .store
            .find_remote(&reference, auth, &self.options)
            .await;
        // A loaded image may be in the registry too.
        if let Some(pin) = pin.filter(|pin| pin.digest.is_none())
            && !remote
                .as_ref()
                .is_ok_and(|remote| remote.id.to_string() == pin.id)
        {
            return Err(Error::Lost {
                name: name.to_owned(),
                id: pin.id.clone(),
            });
        }
        let id = self
            .store
            .pull_found(remote.map_err(failed)?, progress)
            .await
            .map_err(failed)?
            .id;
        self.with_store(move |store| store.get(&id.to_string()))
            .await
    }

    /// Updates a name from its registry, with the layers from other nodes if they have them. Takes the cluster's image
    /// instead if it is unpublished and new to this node, or if the registry can't be reached.
    pub async fn pull(
        &self,
        reference: &Reference,
        auth: &Auth,
        options: &PullOptions,
        progress: &ProgressFn,
    ) -> Result<Pulled> {
        let name = reference.to_string();
        let architecture = options
            .platform
            .clone()
            .unwrap_or_else(Platform::host)
            .architecture;
        let before = self.local(&name).await?.map(|image| image.id);
        let pulled = |id, digest, registry_error| Pulled {
            id,
            digest,
            is_new: before != Some(id),
            registry_error,
        };
        if let Some(id) =
            before.filter(|_| reference.digest().is_some() && options.platform.is_none())
        {
            return Ok(pulled(id, reference.digest(), None));
        }
        let named = self
            .locate(LocateImageRequest {
                architecture: architecture.clone(),
                ..query(&name)
            })
            .await;
        let unpublished = named.image.as_ref().filter(|image| is_unpublished(image));
        if unpublished.is_some_and(|image| image.id.parse().ok() != before)
            && let Some(image) = self.copy(&name, &named, progress).await?
        {
            return Ok(pulled(image.id, None, None));
        }
        let remote = match self.store.find_remote(reference, auth, options).await {
            Ok(remote) => remote,
            Err(error) => {
                let is_down = matches!(
                    error,
                    images::Error::Registry { .. } | images::Error::RegistryAnswer { .. }
                );
                if (is_down || unpublished.is_some())
                    && let Ok(Some(image)) = self.copy(&name, &named, progress).await
                {
                    return Ok(pulled(image.id, None, Some(error)));
                }
                return Err(error.into());
            }
        };
        let (id, digest) = (remote.id, remote.digest);
        let location = match self.local(&id.to_string()).await? {
            Some(_) => Location::default(),
            None => {
                self.locate(LocateImageRequest {
                    architecture,
                    will_pull: true,
                    ..query(&id.to_string())
                })
                .await
            }
        };
        let progress = match peer::copy(&self.store, id, &location.peers, progress).await {
            Ok(true) => no_progress(),
            _ => progress.clone(),
        };
        self.store.pull_found(remote, &progress).await?;
        Ok(pulled(id, Some(digest), None))
    }

    /// Copies the located image with its name. Returns `None` if no other node has it.
    async fn copy(
        &self,
        name: &str,
        location: &Location,
        progress: &ProgressFn,
    ) -> Result<Option<Image>> {
        let Some(image) = location
            .image
            .as_ref()
            .filter(|_| !location.peers.is_empty())
        else {
            return Ok(None);
        };
        let id: ImageId = image.id.parse()?;
        if self.local(&image.id).await?.is_none() {
            peer::copy(&self.store, id, &location.peers, progress).await?;
        }
        self.adopt(id, name, image).await?;
        self.local(&image.id).await
    }

    /// Gives an image of this node a name that it has in the cluster, unless the name has a newer image.
    pub async fn adopt(&self, id: ImageId, name: &str, image: &PinnedImage) -> Result<()> {
        // An id is no name. The store reads texts of fewer than four digits as names.
        if name.starts_with("sha256:") || (name.len() >= 4 && id.hex().starts_with(name)) {
            return Ok(());
        }
        let (name, origin) = (name.parse()?, origin_of(image));
        self.with_store(move |store| store.adopt_tag(id, &name, origin))
            .await
    }

    async fn locate(&self, query: LocateImageRequest) -> Location {
        let Some(cluster) = self.cluster.load_full() else {
            return Location::default();
        };
        cluster.locate(query).await.unwrap_or_else(|status| {
            tracing::info!(
                reason = status.message(),
                "can't look for an image on other nodes"
            );
            Location::unknown()
        })
    }

    pub async fn local(&self, name: &str) -> Result<Option<Image>> {
        let name = name.to_owned();
        self.with_store(move |store| store.resolve(&name)).await
    }

    pub(crate) async fn with_store<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Store) -> images::Result<T> + Send + 'static,
    ) -> Result<T> {
        let store = self.store.clone();
        Ok(support::task::spawn_blocking(move || work(&store)).await??)
    }

    fn lock_for(&self, name: &str) -> Arc<tokio::sync::Mutex<()>> {
        let mut locks = self.locks.lock().unwrap_or_else(PoisonError::into_inner);
        locks.retain(|_, lock| lock.strong_count() > 0);
        if let Some(lock) = locks.get(name).and_then(Weak::upgrade) {
            return lock;
        }
        let lock = Arc::default();
        locks.insert(name.to_owned(), Arc::downgrade(&lock));
        lock
    }
}

fn query(name: &str) -> LocateImageRequest {
    LocateImageRequest {
        name: name.to_owned(),
        architecture: Platform::host().architecture,
        ..LocateImageRequest::default()
    }
}

/// Returns true for a built or loaded image. The origin of an earlier release's images is unknown.
fn is_unpublished(image: &PinnedImage) -> bool {
    image.digest.is_none() && image.tagged_ms > 0
}
