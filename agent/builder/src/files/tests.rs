use super::*;
use dockerfile::Ignore;
use std::fs;
use std::os::unix::fs::{MetadataExt, symlink};
use std::path::Path;
use tempfile::TempDir;

/// Returns a folder with these files, each containing its name.
fn tree(files: &[&str]) -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    for name in files {
        let path = dir.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, name).unwrap();
    }
    dir
}

#[test]
fn links_lead_no_read_or_write_out_of_the_root() {
    let top = tree(&[
        "outside/file",
        "root/own",
        "new/absolute/file",
        "new/relative/file",
        "new/direct",
    ]);
    let [outside, root, new] = ["outside", "root", "new"].map(|name| top.path().join(name));
    symlink(&outside, root.join("absolute")).unwrap();
    symlink("../outside", root.join("relative")).unwrap();
    symlink(outside.join("file"), root.join("direct")).unwrap();
    for pattern in [
        "absolute/file",
        "relative/*",
        "../outside/file",
        "direct",
        "**/file",
    ] {
        assert!(
            select(&root, pattern, true).unwrap().is_empty(),
            "{pattern}"
        );
    }
    let (mut writer, all) = (Writer::new(&root), Ignore::default());
    for to in [
        "absolute/file",
        "relative/file",
        "../outside/file",
        "direct",
    ] {
        copy(&root.join("own"), &all, &mut writer, Path::new(to)).unwrap();
    }
    copy(&new, &all, &mut writer, Path::new("/")).unwrap();
    assert_eq!(fs::read(outside.join("file")).unwrap(), b"outside/file");
    assert_eq!(
        fs::read(root.join("outside/file")).unwrap(),
        b"new/relative/file"
    );
    symlink("loop", root.join("loop")).unwrap();
    assert!(select(&root, "loop", false).is_err());
}

#[test]
fn patterns_select_by_name() {
    let root = tree(&["a.txt", "b/c.txt", "b/d/e.txt", "[id].js"]);
    for (pattern, count) in [
        ("*.txt", 1),
        ("/*/?.txt", 1),
        ("**/*.txt", 3),
        ("[id].js", 1),
        (".", 1),
        ("z*", 0),
    ] {
        assert_eq!(
            select(root.path(), pattern, true).unwrap().len(),
            count,
            "{pattern}"
        );
    }
}

#[test]
fn a_copy_keeps_hard_links_and_digest() {
    let (from, to, all) = (tree(&["d/a"]), tree(&[]), Ignore::default());
    let digest =
        |dir: &TempDir| digest(&select(dir.path(), "d", false).unwrap(), &all, &|_| None).unwrap();
    fs::hard_link(from.path().join("d/a"), from.path().join("d/b")).unwrap();
    copy(
        from.path(),
        &all,
        &mut Writer::new(to.path()),
        Path::new("/"),
    )
    .unwrap();
    let file = to.path().join("d/a");
    assert_eq!(file.metadata().unwrap().nlink(), 2);
    fs::File::open(&file)
        .unwrap()
        .set_modified(std::time::UNIX_EPOCH)
        .unwrap();
    assert_eq!(digest(&from), digest(&to));
    fs::write(file, "d/b").unwrap();
    assert_ne!(digest(&from), digest(&to));
}

#[test]
fn a_truncated_archive_is_refused() {
    let (from, to) = (tree(&["file"]), tree(&[]));
    let mut archive = tar::Builder::new(Vec::new());
    archive
        .append_path_with_name(from.path().join("file"), "file")
        .unwrap();
    let archive = archive.into_inner().unwrap();
    let unpack = |mut data: &[u8]| unpack(&mut data, &mut Writer::new(to.path()), Path::new("/"));
    assert!(unpack(&archive).is_ok());
    assert!(unpack(&archive[..514]).is_err());
}
