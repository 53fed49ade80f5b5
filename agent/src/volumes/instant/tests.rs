//! Snapshots of folders without containers. The tests of `runtime` and of the lab cover the freeze.

use super::*;
use crate::volumes::VolumeRecord;
use runtime::{RuntimeConfig, ShimCommand};
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

const HOUR: Duration = Duration::from_secs(3_600);

struct Node {
    dir: tempfile::TempDir,
    instants: Instants,
}

impl Node {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let shim = ShimCommand {
            program: "/bin/true".into(),
            args: Vec::new(),
        };
        let runtime = Runtime::new(RuntimeConfig::new(dir.path().join("run"), shim)).unwrap();
        let instants = Instants::new(runtime, Volumes::new(dir.path()));
        Self { dir, instants }
    }

    /// Creates a volume whose `file` contains its name.
    fn volume(&self, name: &str) -> Source {
        let volumes = &self.instants.volumes;
        volumes.create(name, &VolumeRecord::default()).unwrap();
        fs::write(volumes.mountpoint(name).join("file"), name).unwrap();
        Source::Volume(name.to_owned())
    }

    async fn take(
        &self,
        source: &Source,
        keep: Option<Duration>,
    ) -> Result<Snapshot, InstantError> {
        let options = Options {
            keep,
            ..Options::default()
        };
        self.instants
            .take("test", std::slice::from_ref(source), options)
            .await
    }

    /// Waits for the work in the background on a staging folder.
    async fn settle(&self, source: &Source) {
        self.instants
            .volumes
            .staging_area()
            .lock_all("test", std::slice::from_ref(source))
            .await;
    }
}

fn content(folder: &Path) -> String {
    fs::read_to_string(folder.join("file")).unwrap()
}

#[tokio::test]
async fn copies_have_the_order_of_the_sources_and_go_with_the_snapshot() {
    let node = Node::new();
    let sources = [node.volume("b"), node.volume("a"), node.volume("b")];
    let snapshot = node.instants.take("test", &sources, Options::default());
    let snapshot = snapshot.await.unwrap();
    let folders = snapshot.folders.clone();
    let contents: Vec<_> = folders.iter().map(|staged| content(&staged.path)).collect();
    assert_eq!(contents, ["b", "a", "b"]);
    assert_eq!(snapshot.pause, Duration::ZERO);
    node.instants.collect();
    assert!(node.instants.volumes.staging_area().unused().is_empty());
    drop(snapshot);
    for (source, staged) in sources.iter().zip(folders) {
        node.settle(source).await;
        assert!(!staged.path.exists());
    }
}

#[tokio::test]
async fn a_kept_copy_is_reused_until_it_expires_or_its_volume_is_removed() {
    let node = Node::new();
    let (source, brief) = (node.volume("a"), node.volume("b"));
    let path = node.take(&source, Some(HOUR)).await.unwrap().folders[0]
        .path
        .clone();
    let expired = node
        .take(&brief, Some(Duration::ZERO))
        .await
        .unwrap()
        .folders[0]
        .path
        .clone();
    let stat = || {
        let meta = fs::metadata(path.join("file")).unwrap();
        (meta.ino(), meta.ctime(), meta.ctime_nsec())
    };
    let before = stat();
    node.instants.collect();
    node.settle(&brief).await;
    assert!(!expired.exists());
    node.take(&source, Some(HOUR)).await.unwrap();
    assert_eq!(stat(), before);
    node.instants
        .volumes
        .remove_volume("a", crate::volumes::Removal::Permanent)
        .unwrap();
    node.instants.collect();
    node.settle(&source).await;
    assert!(!path.exists());
}

#[tokio::test]
async fn a_volume_at_rest_is_read_without_a_copy() {
    let node = Node::new();
    let snapshot = node.instants.take_at_rest(node.volume("a")).await;
    let snapshot = snapshot.unwrap().unwrap();
    assert_eq!(content(&snapshot.folders[0].path), "a");
    assert!(!node.instants.volumes.dir().join(".staging").exists());
}

#[tokio::test]
async fn unsuitable_sources_are_refused() {
    let node = Node::new();
    node.volume("a");
    let folder = |path: &str| Source::Folder(node.dir.path().join(path));
    for (source, reason) in [
        (Source::Volume("b".into()), "b"),
        (folder("none"), "does not exist"),
        (folder("volumes/a/_data/file"), "it is a file"),
        (folder(""), "contains clusterd's state"),
    ] {
        let error = node.take(&source, None).await.unwrap_err().to_string();
        assert!(error.contains(reason), "{error}");
    }
}

#[tokio::test]
async fn a_command_without_a_container_fails_the_copy_only_before_it() {
    let node = Node::new();
    let sources = [node.volume("a")];
    let hooks = vec![Hook {
        service: ServiceId(1),
        command: vec!["dump".into()],
        timeout: HOUR,
        is_writer: true,
        folders: Vec::new(),
    }];
    let (mut before, mut after) = (Options::default(), Options::default());
    (before.before, after.after) = (hooks.clone(), hooks);
    let failed = node.instants.take("test", &sources, before).await;
    assert!(matches!(failed, Err(InstantError::NoContainer { .. })));
    let snapshot = node.instants.take("test", &sources, after).await.unwrap();
    assert!(snapshot.after_error.unwrap().contains("`dump`"));
}
