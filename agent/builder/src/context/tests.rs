use super::folders::client_pattern;
use super::manifest::Manifest;
use super::update::Listing;
use crate::error::Result;
use crate::host::{Download, Entry, EntryKind};
use std::collections::VecDeque;
use std::fs;
use std::path::Path;

/// A client whose files contain their time of change.
struct Client {
    entries: Vec<Entry>,
    listed: usize,
    requested: Vec<String>,
    pieces: VecDeque<(u32, Vec<u8>)>,
    piece: Vec<u8>,
}

impl Download for Client {
    fn entry(&mut self) -> Result<Option<Entry>> {
        self.listed += 1;
        Ok(self.entries.get(self.listed - 1).cloned())
    }

    fn request(&mut self, positions: Vec<u32>) {
        for position in positions {
            let entry = &self.entries[position as usize];
            self.requested.push(entry.path.display().to_string());
            if entry.mode != 0 {
                let content = entry.modified_ns.to_string().into_bytes();
                self.pieces.push_back((position, content));
            }
            self.pieces.push_back((position, Vec::new()));
        }
    }

    fn piece(&mut self) -> Result<(u32, &[u8])> {
        let (position, piece) = self.pieces.pop_front().unwrap();
        self.piece = piece;
        Ok((position, &self.piece))
    }

    fn finish(&mut self) -> Result<()> {
        Ok(())
    }
}

/// Parses `dir/`, `file=VERSION`, `link->target` or `name=>first name`.
fn entry(text: &str) -> Entry {
    let (path, kind, version) = if let Some((path, target)) = text.split_once("->") {
        (path, EntryKind::Symlink(target.into()), "0")
    } else if let Some((path, target)) = text.split_once("=>") {
        (path, EntryKind::HardLink(target.into()), "0")
    } else if let Some((path, version)) = text.split_once('=') {
        (path, EntryKind::File, version)
    } else {
        (text.trim_end_matches('/'), EntryKind::Dir, "0")
    };
    Entry {
        mode: if path == "unreadable" { 0 } else { 0o755 },
        path: path.into(),
        kind,
        bytes: 1,
        modified_ns: version.parse().unwrap(),
        capability: None,
    }
}

/// Updates the copy in `dir`, and returns the requested files.
fn update(dir: &Path, list: &str) -> Result<String> {
    let mut client = Client {
        entries: list.split(' ').map(entry).collect(),
        listed: 0,
        requested: Vec::new(),
        pieces: VecDeque::new(),
        piece: Vec::new(),
    };
    let (root, file) = (dir.join("data"), dir.join("manifest"));
    fs::create_dir_all(&root).unwrap();
    let old = Manifest::read(&file)
        .map(|(old, _)| old)
        .unwrap_or_default();
    let (new, _) = Listing::receive(&mut client)?.apply(&mut client, &root, old)?;
    new.write(&file).unwrap();
    Ok(client.requested.join(" "))
}

#[test]
fn only_changed_files_are_fetched() {
    let dir = tempfile::tempdir().unwrap();
    let read = |name| fs::read_to_string(dir.path().join("data").join(name)).ok();
    for (list, requested, name, content) in [
        ("a=1 d/ d/b=1 h=>a", "a d/b", "h", Some("1")),
        ("a=1 d/ d/b=1 h=>a", "", "d/b", Some("1")),
        ("a=2 d/ d/b=1 h=>a", "a", "h", Some("2")),
        ("a=2 d/", "", "d/b", None),
        ("a/ a/b=3 d->a", "a/b", "d/b", Some("3")),
        ("a/ a/b=3 d/ d/b=4", "d/b", "a/b", Some("3")),
        ("a=5", "a", "a", Some("5")),
        // A whole second doesn't identify the content.
        ("a=0", "a", "a", Some("0")),
        ("a=0", "a", "a", Some("0")),
        // The file has grown since it was listed.
        ("a=66", "a", "a", Some("66")),
        ("a=66", "a", "a", Some("66")),
    ] {
        assert_eq!(update(dir.path(), list).unwrap(), requested, "{list}");
        assert_eq!(read(name).as_deref(), content, "{list}");
    }
}

#[test]
fn an_invalid_list_is_refused() {
    for (list, expected) in [
        ("../a=1", "not a path inside"),
        ("d/ d/../../a=1", "not a path inside"),
        ("d->.. d/a=1", "in no listed folder"),
        ("d/ d->.. d/a=1", "listed before"),
        ("a=>../manifest", "no listed file"),
        ("l->../manifest a=>l", "no listed file"),
        ("unreadable=1", "can't read unreadable"),
    ] {
        let dir = tempfile::tempdir().unwrap();
        let error = update(dir.path(), list).unwrap_err().to_string();
        assert!(error.contains(expected), "{list}: {error}");
    }
}

#[test]
fn patterns_for_the_client_cover_literal_names() {
    for (source, expected) in [
        ("./", ""),
        ("/a/../b/*.txt", "b/*.txt"),
        ("pages/[id].js", "pages/*.js"),
        ("package.jso[n]", "package.jso*"),
        ("a[b", "a*"),
        ("!a ", "?a?"),
    ] {
        assert_eq!(client_pattern(source), expected);
    }
}

#[test]
fn a_client_that_sends_excluded_files_is_refused() {
    let ignore = dockerfile::Ignore::parse(".env\nbücher".as_bytes()).unwrap();
    let check = |path: &str| {
        let mut client = Client {
            entries: vec![entry(path)],
            listed: 0,
            requested: Vec::new(),
            pieces: VecDeque::new(),
            piece: Vec::new(),
        };
        Listing::receive(&mut client)?.check_ignored(&ignore)
    };
    check("app.py=1").unwrap();
    let error = check(".env=1").unwrap_err().to_string();
    assert!(error.contains("offers .env although"), "{error}");
}
