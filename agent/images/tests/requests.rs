//! Requests that pulls and pushes make to a real registry.

use images::{Auth, Digest, Platform, PullOptions, Pushed, Store, no_progress};
use serde_json::json;

use crate::support::registry::*;
use crate::support::relay::Relay;
use crate::support::*;

struct Site {
    registry: Registry,
    relay: Relay,
    temp: tempfile::TempDir,
}

impl Site {
    async fn start() -> Self {
        let temp = tempfile::tempdir().unwrap();
        let registry = Registry::start(&temp.path().join("registry"), "", None).await;
        let relay = Relay::start(&registry.host).await;
        Self {
            registry,
            relay,
            temp,
        }
    }

    fn store(&self, name: &str) -> Store {
        Store::open(&self.temp.path().join(name)).unwrap()
    }

    fn name(&self, rest: &str) -> images::Reference {
        reference(&format!("{}/{rest}", self.relay.host))
    }

    async fn pull(&self, store: &Store, rest: &str) -> images::Result<Digest> {
        let (name, options) = (self.name(rest), PullOptions::default());
        let pulled = store
            .pull(&name, &Auth::Anonymous, &options, &no_progress())
            .await;
        Ok(pulled?.id)
    }

    async fn push(&self, store: &Store, id: Digest, rest: &str) -> images::Result<Pushed> {
        let (name, options) = (self.name(rest), PullOptions::default());
        store.tag(&id.hex(), &name).unwrap();
        store
            .push(&name, &Auth::Anonymous, &options, &no_progress())
            .await
    }

    /// Publishes `app:1` as an index of images for these platforms.
    async fn publish(&self, images: &[(&TestImage, &str)]) {
        let mut entries = Vec::new();
        for (image, platform) in images {
            self.registry.push(&http(), "app", "part", image).await;
            let mut entry = descriptor(MANIFEST, &image.manifest);
            entry["platform"] = json!(Platform::named(platform));
            entries.push(entry);
        }
        let index = json!({ "schemaVersion": 2, "mediaType": INDEX, "manifests": entries });
        let index = index.to_string().into_bytes();
        self.registry
            .push_manifest(&http(), "app", "1", INDEX, &index)
            .await;
    }

    /// Returns the number of requests since the last call that start with each text.
    fn counts<const N: usize>(&self, starts: [&str; N]) -> [usize; N] {
        let requests = self.relay.take_requests();
        starts.map(|start| {
            requests
                .iter()
                .filter(|line| line.starts_with(start))
                .count()
        })
    }
}

fn add(store: &Store, image: &TestImage) {
    tokio::task::block_in_place(|| load(store, &pack(&image.layout(None)))).unwrap();
}

/// Returns a layer that stays large after compression.
fn large_layer() -> Vec<u8> {
    let text: String = (0..20_000_u32)
        .map(|n| Digest::of(&n.to_le_bytes()).hex())
        .collect();
    Layer::new().file("large", &text).tar()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pull_of_a_current_image_is_one_head_request() {
    let site = Site::start().await;
    let (old, new) = (image("old"), image("new"));
    site.publish(&[(&old, "linux")]).await;
    site.pull(&site.store("a"), "app:1").await.unwrap();
    assert_eq!(site.counts(["GET /v2/app/manifests/"]), [2]);

    // The store has been opened again, so the documents come from its disk.
    let store = site.store("a");
    assert_eq!(site.pull(&store, "app:1").await.unwrap(), old.id());
    assert_eq!(site.relay.take_requests(), ["HEAD /v2/app/manifests/1"]);

    site.publish(&[(&new, "linux")]).await;
    assert_eq!(site.pull(&store, "app:1").await.unwrap(), new.id());

    site.push(&store, new.id(), "own:1").await.unwrap();
    site.relay.take_requests();
    site.pull(&store, "own:1").await.unwrap();
    assert_eq!(site.relay.take_requests(), ["HEAD /v2/own/manifests/1"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_index_for_other_platforms_is_described_and_requested_once() {
    let site = Site::start().await;
    let (v5, v7) = (image("v5"), image("v7"));
    site.publish(&[(&v5, "linux/arm/v5"), (&v7, "linux/arm/v7")])
        .await;
    let (store, name) = (site.store("a"), site.name("app:1"));
    for _ in 0..3 {
        let error = site.pull(&store, "app:1").await.unwrap_err().full();
        assert!(error.contains("no variant"), "{error}");
    }
    let mut options = PullOptions::default();
    let found = store
        .inspect_remote(&name, &Auth::Anonymous, &options)
        .await;
    let expected = ["linux/arm/v5", "linux/arm/v7"].map(Platform::named);
    assert_eq!(found.unwrap().platforms, expected);
    assert_eq!(site.counts(["GET", "HEAD"]), [1, 4]);

    options.platform = Some(Platform::named("linux/arm/v7"));
    let found = store.find_remote(&name, &Auth::Anonymous, &options).await;
    assert_eq!(found.unwrap().id, v7.id());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broken_upload_begins_again() {
    let site = Site::start().await;
    let (store, image) = (
        site.store("a"),
        TestImage::new(vec![(PLAIN, large_layer())]),
    );
    add(&store, &image);
    site.relay.break_uploads(2);
    site.push(&store, image.id(), "app:1").await.unwrap();
    // One upload for the config, and three for the layer.
    assert_eq!(site.counts(["POST", "PUT /v2/app/blobs/"]), [4, 4]);
    assert_eq!(
        site.pull(&site.store("b"), "app:1").await.unwrap(),
        image.id()
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn layers_of_other_repositories_are_mounted() {
    let site = Site::start().await;
    let base = TestImage::new(vec![(GZIP, large_layer())]);
    site.registry.push(&http(), "base", "1", &base).await;
    site.pull(&site.store("a"), "base:1").await.unwrap();
    let store = site.store("a");
    let own = Layer::new().file("own", "x").tar();
    let app = TestImage::new(vec![(PLAIN, large_layer()), (PLAIN, own)]);
    add(&store, &app);
    // The config is always uploaded.
    for (repository, mounts, uploads) in [("one", 1, 2), ("two", 2, 1), ("two", 0, 0)] {
        let name = format!("{repository}:1");
        site.push(&store, app.id(), &name).await.unwrap();
        let mount = format!("POST /v2/{repository}/blobs/uploads/?mount=");
        let upload = format!("PUT /v2/{repository}/blobs/");
        assert_eq!(site.counts([&mount, &upload]), [mounts, uploads], "{name}");
        assert_eq!(
            site.pull(&site.store(repository), &name).await.unwrap(),
            app.id()
        );
    }

    // The registry refuses to mount from repositories that are gone.
    let repositories = "registry/data/docker/registry/v2/repositories";
    std::fs::remove_dir_all(site.temp.path().join(repositories)).unwrap();
    site.push(&store, app.id(), "three:1").await.unwrap();
    assert_eq!(site.counts(["PUT /v2/three/blobs/"]), [3]);
    assert_eq!(
        site.pull(&site.store("three"), "three:1").await.unwrap(),
        app.id()
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_blob_that_was_never_verified_is_not_mounted() {
    let site = Site::start().await;
    let (store, app) = (site.store("a"), TestImage::new(vec![(GZIP, large_layer())]));
    add(&store, &app);
    // The pull succeeds without the blob, because the store has a layer with its diff id.
    let mut wrong = app.clone();
    wrong.layers[0].1 = gzip(&Layer::new().file("other", "x").tar());
    wrong.describe();
    site.registry.push(&http(), "wrong", "1", &wrong).await;
    site.pull(&store, "wrong:1").await.unwrap();
    site.push(&store, app.id(), "app:1").await.unwrap();
    assert_eq!(
        site.pull(&site.store("b"), "app:1").await.unwrap(),
        app.id()
    );
}
