//! Layout of a snapshot: `/volumes/NAME` for each volume, `/binds/PATH` for each folder, `/dumps/NAME` for a dump, and its
//! metadata.

use api::model::{Descent, Labels, Timestamp, is_folder, series_restored_at};
use api::proto::{ArchivedLog, DatabaseFacts, SnapshotPart, VolumeSnapshot};
use repository::{PLACE, Snapshot};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

const VOLUMES: &str = "/volumes/";
const BINDS: &str = "/binds";
const DUMPS: &str = "/dumps";
/// Beginning of a line that had the data of another copy.
const CONTINUED: &str = "continued";

/// Key of the due time of a scheduled backup, in milliseconds since the epoch.
pub(super) const DUE: &str = "due";
/// Key of the length of the pause.
pub(super) const PAUSE_MS: &str = "pause_ms";

/// Returns the key of the name of a part's copy.
pub(super) fn copy_key(name: &str) -> String {
    format!("copy:{name}")
}

/// Returns the metadata with the origin of a part's data.
pub(super) fn descent_metadata(part: &SnapshotPart) -> Vec<(String, String)> {
    let descent = part
        .descent
        .clone()
        .and_then(|it| Descent::try_from(it).ok());
    let Some(Descent {
        line: Some(line),
        place: Some(place),
        is_continued,
    }) = descent
    else {
        return Vec::new();
    };
    let start = if is_continued { CONTINUED } else { "empty" };
    vec![
        (line_key(&part.name), format!("{line} {start}")),
        (PLACE.to_owned(), place.to_string()),
    ]
}

fn line_key(name: &str) -> String {
    format!("line:{name}")
}

fn descent_of(snapshot: &Snapshot, name: &str) -> Option<Descent> {
    let (line, start) = snapshot.metadata.get(&line_key(name))?.split_once(' ')?;
    Some(Descent {
        line: Some(line.parse().ok()?),
        place: Some(snapshot.place()?),
        is_continued: start == CONTINUED,
    })
}

/// Returns the key of a volume's labels, as JSON.
pub(super) fn labels_key(name: &str) -> String {
    format!("labels:{name}")
}

/// Returns the path of a volume or folder in a snapshot.
pub(super) fn path_of(name: &str) -> String {
    let parent = if is_folder(name) { BINDS } else { VOLUMES };
    format!("{parent}{name}")
}

/// Returns the path of the dump of a volume or folder in a snapshot.
pub(super) fn dump_path(name: &str) -> String {
    match is_folder(name) {
        true => format!("{DUMPS}{BINDS}{name}"),
        false => format!("{DUMPS}/{name}"),
    }
}

pub(super) fn name_of(path: &str) -> Option<&str> {
    let dump = path.strip_prefix(DUMPS);
    let volume = dump.map_or_else(|| path.strip_prefix(VOLUMES), |it| it.strip_prefix('/'));
    let folder = dump.unwrap_or(path).strip_prefix(BINDS);
    (volume.filter(|it| !it.contains('/'))).or(folder.filter(|it| is_folder(it)))
}

pub(super) fn labels_of(snapshot: &Snapshot, name: &str) -> Labels {
    let json = snapshot.metadata.get(&labels_key(name));
    json.and_then(|json| serde_json::from_str(json).ok())
        .unwrap_or_default()
}

pub(super) fn system_time(at: Timestamp) -> SystemTime {
    UNIX_EPOCH + Duration::from_millis(at.since_ms(Timestamp(0)))
}

pub(super) fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// Returns true for a series of backups before releases. A scheduled series lists its volumes, each after a `+`.
fn is_release_series<'a>(series: &str, volumes: impl Iterator<Item = &'a str>) -> bool {
    let mut similar =
        volumes.filter(|name| name.starts_with("releases") && !series.starts_with(name));
    series.contains("+releases") && !similar.any(|name| series.contains(&format!("+{name}")))
}

/// Returns a snapshot as the leader gets it. One without volumes has no parts.
pub(super) fn describe(snapshot: &Snapshot) -> VolumeSnapshot {
    let value = |key: &str| snapshot.metadata.get(key).cloned().unwrap_or_default();
    let part = |path: &String| {
        let name = name_of(path)?;
        Some(SnapshotPart {
            name: name.to_owned(),
            copy: value(&copy_key(name)),
            is_dump: path.starts_with(DUMPS),
            is_empty: snapshot.sizes.get(path).is_some_and(|size| size.bytes == 0),
            bytes: snapshot.sizes.get(path).map(|size| size.bytes),
            descent: descent_of(snapshot, name).as_ref().map(Into::into),
            database: snapshot.database(path).map(|database| DatabaseFacts {
                system_id: database.system_id,
                major_version: database.major_version,
                wal_bytes: database.wal_bytes,
            }),
            log: snapshot.logs.get(path).map(|log| ArchivedLog {
                archive: log.archive.clone(),
                until: log.until,
                last: log.last,
                is_growing: false,
            }),
        })
    };
    let age = snapshot.time.duration_since(UNIX_EPOCH).unwrap_or_default();
    let names = snapshot.paths.iter().filter_map(|path| name_of(path));
    let is_before_release = is_release_series(&snapshot.group, names);
    VolumeSnapshot {
        id: snapshot.id.clone(),
        at: Timestamp(0).plus_ms(millis(age)).0,
        cluster: snapshot.cluster.clone(),
        hostname: snapshot.host.clone(),
        parts: snapshot.paths.iter().filter_map(part).collect(),
        files: snapshot.files,
        bytes: snapshot.bytes,
        bytes_added: snapshot.bytes_added,
        pause_ms: value(PAUSE_MS).parse().unwrap_or(0),
        is_scheduled: snapshot.metadata.contains_key(DUE) && !is_before_release,
        is_before_release,
        repository: String::new(),
        restored_at: series_restored_at(&snapshot.group),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_series_tells_a_release_from_a_schedule() {
        for (series, expected) in [
            ("db", false),
            ("db+releases_files", false),
            ("manual:db", false),
            ("db@1+releases", true),
            ("releases_files+releases-retry", true),
        ] {
            let volumes = ["db", "releases_files"].into_iter();
            assert_eq!(is_release_series(series, volumes), expected, "{series}");
        }
    }

    #[test]
    fn only_the_paths_of_volumes_and_folders_have_a_name() {
        for name in ["shop_db", "/srv/uploads"] {
            assert_eq!(name_of(&path_of(name)), Some(name));
        }
        for path in ["/volumes/a/b", "/binds", "/bindsaw", "/home"] {
            assert_eq!(name_of(path), None, "{path}");
        }
    }
}
