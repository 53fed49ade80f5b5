//! Reads the indexes, manifest and config of an image from one server.
//!
//! Docker Hub's quota counts each GET of a manifest, and no HEAD. So a name is resolved by HEAD, and documents that
//! the store has are not requested.

use reqwest::header::ACCEPT;
use reqwest::{Method, RequestBuilder, Response};

use crate::blocking::blocking;
use crate::digest::{Digest, ImageId};
use crate::documents::{
    DOCKER_INDEX, DOCKER_MANIFEST, OCI_INDEX, OCI_MANIFEST, Platform, parse, parse_manifest,
};
use crate::error::{Error, Result};
use crate::limits::within;
use crate::reference::Reference;
use crate::registry::{Registry, retrying};
use crate::store::Store;

/// Lookup of one name on one server.
pub(super) struct Lookup<'a> {
    store: &'a Store,
    registry: &'a Registry,
    reference: &'a Reference,
    /// Maximum size of a document.
    bytes_max: u64,
}

/// Verified config of an image.
pub(super) struct Config {
    pub id: ImageId,
    pub bytes: Vec<u8>,
    pub platform: Platform,
}

impl<'a> Lookup<'a> {
    pub fn new(
        store: &'a Store,
        registry: &'a Registry,
        reference: &'a Reference,
        bytes_max: u64,
    ) -> Self {
        Self {
            store,
            registry,
            reference,
            bytes_max,
        }
    }

    /// Returns the name of the root document for messages.
    pub fn object(&self) -> String {
        format!("{}: manifest {}", self.registry.name, self.asked())
    }

    /// Returns the digest or tag of the name.
    fn asked(&self) -> String {
        match self.reference.digest() {
            Some(digest) => digest.to_string(),
            None => self.reference.tag().unwrap_or("latest").to_owned(),
        }
    }

    /// Returns the manifest or index that the name refers to. Always asks the server, which checks the credentials.
    pub async fn root(&self) -> Result<Vec<u8>> {
        let (asked, requested) = (self.asked(), self.reference.digest());
        let path = format!("manifests/{asked}");
        let head = retrying(|| self.registry.exchange(Method::HEAD, &path, accept)).await?;
        // After a refusal, GET returns the reason. Some servers also don't support HEAD.
        if head.status().is_success()
            && let Some(digest) = requested.or(announced(&head))
            && let Some(root) = self.stored(digest).await?
        {
            return Ok(root);
        }
        self.download(&asked, requested).await
    }

    /// Returns an entry of an index.
    pub async fn entry(&self, digest: Digest) -> Result<Vec<u8>> {
        match self.stored(digest).await? {
            Some(document) => Ok(document),
            None => self.download(&digest.to_string(), Some(digest)).await,
        }
    }

    /// Returns the config that a manifest names.
    pub async fn config(&self, manifest: &[u8]) -> Result<Config> {
        let entry = parse_manifest(&self.object(), manifest)?.config;
        let id = entry.digest(&self.object())?;
        let object = format!("{}: config {id}", self.registry.name);
        within("config in bytes", entry.size, self.bytes_max)
            .map_err(|fault| Error::invalid(&object, fault))?;
        let bytes = match self.stored(id).await? {
            Some(bytes) => bytes,
            None => {
                let response = self
                    .registry
                    .send(Method::GET, &format!("blobs/{id}"), |request| request)
                    .await?;
                self.receive(response, entry.size, &object, Some(id))
                    .await?
            }
        };
        let platform = parse(&object, &bytes)?;
        Ok(Config {
            id,
            bytes,
            platform,
        })
    }

    async fn stored(&self, digest: Digest) -> Result<Option<Vec<u8>>> {
        let store = self.store.clone();
        blocking(move || Ok(store.inner.document(digest))).await
    }

    /// Requests the manifest or index with this tag or digest.
    async fn download(&self, asked: &str, requested: Option<Digest>) -> Result<Vec<u8>> {
        let path = format!("manifests/{asked}");
        let response = self.registry.send(Method::GET, &path, accept).await?;
        let expected = requested.or(announced(&response));
        let object = format!("{}: manifest {asked}", self.registry.name);
        self.receive(response, self.bytes_max, &object, expected)
            .await
    }

    async fn receive(
        &self,
        response: Response,
        bytes_max: u64,
        object: &str,
        expected: Option<Digest>,
    ) -> Result<Vec<u8>> {
        let document = self.registry.body(response, bytes_max, object).await?;
        if let Some(expected) = expected {
            verify(object, &document, expected)?;
        }
        self.store.inner.remember_document(&document);
        Ok(document)
    }
}

fn accept(request: RequestBuilder) -> RequestBuilder {
    let types = [OCI_MANIFEST, OCI_INDEX, DOCKER_MANIFEST, DOCKER_INDEX];
    request.header(ACCEPT, types.join(", "))
}

fn announced(response: &Response) -> Option<Digest> {
    let header = response.headers().get("docker-content-digest")?;
    header.to_str().ok()?.parse().ok()
}

pub(super) fn verify(object: &str, document: &[u8], expected: Digest) -> Result<()> {
    match Digest::of(document) {
        actual if actual == expected => Ok(()),
        actual => Err(Error::wrong_digest(object, expected, actual)),
    }
}
