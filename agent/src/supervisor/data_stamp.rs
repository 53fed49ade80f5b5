//! Finds out whether a task has changed the content of its volumes, without a copy of them.
//!
//! A stamp is a digest of the name, inode, size and time of modification of each file. Owners, modes and the times of folders
//! don't count: entry points set those at each start, and a lock file may come and go. Without a stamp, the data counts as changed.

use crate::task_dir::TaskDir;
use api::model::TaskTemplate;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// Longest time by which a stamp delays a start.
const TIME_MAX: Duration = Duration::from_secs(2);

#[derive(Serialize, Deserialize)]
struct Stamp {
    sources: Vec<PathBuf>,
    digest: [u8; 32],
}

/// Returns the paths of this node behind a container's data. `unnamed` are the paths of its volumes without a name. Returns `None`
/// if other machines may write there.
pub(super) fn sources(
    template: &TaskTemplate,
    unnamed: &[String],
    config: &runtime::oci::Spec,
) -> Option<Vec<PathBuf>> {
    let data = || {
        template
            .container
            .mounts
            .iter()
            .filter(|it| it.is_writable_data())
    };
    if data().any(|it| {
        it.has_plugin()
            || it
                .options
                .driver_opts
                .get("o")
                .is_some_and(|o| o.contains("addr="))
    }) {
        return None;
    }
    let source = |target: &String| {
        let mut mounts = config.mounts().iter().flatten();
        mounts
            .find(|it| it.destination() == Path::new(target))?
            .source()
            .clone()
    };
    data()
        .map(|it| &it.target)
        .chain(unnamed)
        .map(source)
        .collect()
}

/// Stores the stamp before a start. Blocks.
pub(super) fn take(dir: &TaskDir, sources: Vec<PathBuf>) {
    let stamp = digest(&sources, TIME_MAX).map(|digest| Stamp { sources, digest });
    if let Some(Ok(json)) = stamp.as_ref().map(serde_json::to_vec) {
        // Without the file, the data counts as changed.
        let _ = fs::write(dir.data_stamp(), json);
    }
}

/// Marks a task that has ended if its data is as it was before the start.
pub(super) async fn conclude(dir: TaskDir) {
    if dir.data_stamp().exists() {
        // After a panic, there is no mark.
        let _ = tokio::task::spawn_blocking(move || compare(&dir)).await;
    }
}

fn compare(dir: &TaskDir) {
    let stamp = serde_json::from_slice::<Stamp>(&fs::read(dir.data_stamp()).unwrap_or_default());
    if stamp.is_ok_and(|it| digest(&it.sources, 5 * TIME_MAX) == Some(it.digest)) {
        // As above.
        let _ = fs::rename(dir.data_stamp(), dir.unchanged_marker());
    }
}

/// Returns `None` after an error, or after `time_max`. The order of a folder's entries doesn't matter.
fn digest(sources: &[PathBuf], time_max: Duration) -> Option<[u8; 32]> {
    let (start, mut sum) = (Instant::now(), [0; 32]);
    let mut add = |path: &Path, meta: &fs::Metadata| {
        let mut entry = Sha256::new_with_prefix(path.as_os_str().as_encoded_bytes());
        if !meta.is_dir() {
            entry.update(format!(
                "\0{:?}",
                (meta.ino(), meta.len(), meta.mtime(), meta.mtime_nsec())
            ));
        }
        // Sockets and pipes have no content.
        if meta.is_dir() || meta.is_file() || meta.is_symlink() {
            sum.iter_mut()
                .zip(entry.finalize())
                .for_each(|(sum, byte)| *sum ^= byte);
        }
    };
    let mut left = Vec::new();
    for source in sources {
        // An entry that counted twice would cancel itself out.
        if !sources
            .iter()
            .any(|other| other != source && source.starts_with(other))
            && !left.iter().any(|(path, _)| path == source)
        {
            left.push((source.clone(), fs::metadata(source).ok()?));
        }
    }
    while let Some((path, meta)) = left.pop() {
        add(&path, &meta);
        for entry in meta
            .is_dir()
            .then(|| fs::read_dir(&path))
            .transpose()
            .ok()?
            .into_iter()
            .flatten()
        {
            let entry = entry.ok().filter(|_| start.elapsed() < time_max)?;
            match entry.metadata().ok()? {
                meta if meta.is_dir() => left.push((entry.path(), meta)),
                meta => add(&entry.path(), &meta),
            }
        }
    }
    Some(sum)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_change_of_content_counts() {
        for (script, is_unchanged) in [
            ("true", true),
            (
                "chmod -R 700 .; cat a/file; touch lock; rm lock; mkfifo pipe",
                true,
            ),
            ("echo new >a/file", false),
            (
                "echo longer >b; touch -r a/file b; cp -p b a/file; rm b",
                false,
            ),
            ("cp -p a/file b; mv b a/file", false),
            ("mv a/file a/other", false),
            ("rm a/file", false),
            ("mkdir empty", false),
        ] {
            let root = tempfile::tempdir().unwrap();
            let (dir, data) = (TaskDir::new(root.path(), ""), root.path().join("data"));
            fs::create_dir(&data).unwrap();
            let run = |script| {
                let output = std::process::Command::new("sh")
                    .args(["-ec", script])
                    .current_dir(&data)
                    .output();
                assert!(output.unwrap().status.success(), "{script}");
            };
            run("mkdir a; echo old >a/file; touch -d 2020-01-01 a/file");
            take(&dir, vec![data.clone(), data.join("a"), data.clone()]);
            run(script);
            compare(&dir);
            assert_eq!(dir.unchanged_marker().exists(), is_unchanged, "{script}");
        }
    }
}
