//! Backups come back as they were, whichever program writes or reads them.

use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;
use std::time::{Duration, SystemTime};

use anyhow::Result;
use repository::*;
use volume_data::{Mirror, Writers};

use crate::s3::S3Server;
use crate::support::*;

#[test]
fn restic_checks_and_restores_a_backup_on_s3() -> Result<()> {
    let fixture = Fixture::new(Some(S3Server::on_loopback()?))?;
    fill(&fixture.source)?;
    let other = fixture.dir.path().join("other");
    fs::create_dir(&other)?;
    fs::write(other.join("page"), "page")?;
    let mut backup = fixture.backup();
    backup.folders.push(folder(&other, "/binds/srv/www"));
    backup.folders.push(folder(&other, "/binds/srv.old"));
    backup.tags.push("manual".into());
    backup.metadata.insert("label".into(), "a,b".into());
    let saved = fixture.run(backup.clone())?.snapshot;
    assert_eq!(
        (saved.time, &saved.tags, &saved.metadata, &saved.group),
        (backup.time, &backup.tags, &backup.metadata, &backup.group)
    );
    assert_eq!(saved.sizes["/binds/srv/www"], Size { files: 1, bytes: 4 });
    assert_eq!(
        saved.sizes["/volumes/db"],
        Size {
            files: saved.files - 2,
            bytes: saved.bytes - 8
        }
    );
    assert_eq!(fixture.run(List::default())?, std::slice::from_ref(&saved));

    fixture.restic(&["check", "--read-data"])?;
    let target = format!("{}/by-restic", fixture.dir.path().display());
    fixture.restic(&[
        "restore",
        "latest",
        "--tag=group=shop_db",
        "--target",
        &target,
    ])?;
    let expected = describe(&fixture.source)?;
    assert_eq!(describe(format!("{target}/volumes/db").as_ref())?, expected);
    let www = format!("{target}/binds/srv/www");
    assert_eq!(describe(www.as_ref())?, describe(&other)?);

    let restored = fixture.restore(&saved.id[..8], "/volumes/db")?;
    assert_eq!(describe(&restored)?, expected);
    assert!(fs::metadata(restored.join("sparse"))?.blocks() <= 128);
    let missing = fixture.restore(&saved.id, "/volumes/web");
    assert_fails(missing, ErrorKind::NotFound, "/volumes/db");
    Ok(())
}

#[test]
fn a_repository_of_restic_is_adopted_and_restored() -> Result<()> {
    let fixture = Fixture::empty(Some(S3Server::on_loopback()?))?;
    fill(&fixture.source)?;
    let source = fixture.source.display().to_string();
    fixture.restic(&["init"])?;
    fixture.restic(&["backup", &source])?;
    assert!(!fixture.run(Open { create: true })?.created);
    let snapshot = &fixture.run(List::default())?[0];
    assert_eq!(snapshot.sizes[&source].bytes, snapshot.bytes);
    let restored = fixture.restore(&snapshot.id, &source)?;
    assert_eq!(describe(&restored)?, describe(&fixture.source)?);
    Ok(())
}

#[test]
fn a_repository_of_restic_gets_small_packs() -> Result<()> {
    let fixture = Fixture::empty(None)?;
    fixture.restic(&["init"])?;
    // Files below the least size of a chunk keep a pack from growing far beyond its limit.
    for name in 0..40 {
        fs::write(fixture.source.join(name.to_string()), random(500_000))?;
    }
    fixture.run(fixture.backup())?;
    for pack in fixture.files("data") {
        assert!(fs::metadata(pack)?.len() < 9 << 20);
    }
    Ok(())
}

#[test]
fn a_file_that_restic_has_saved_is_cut_into_the_same_chunks() -> Result<()> {
    // Version 1 has no compression.
    for version in ["1", "2"] {
        let fixture = Fixture::empty(None)?;
        fs::write(fixture.source.join("large"), random(10_000_000))?;
        fixture.restic(&["init", "--repository-version", version])?;
        fixture.restic(&["backup", &fixture.source.display().to_string()])?;

        let saved = fixture.run(fixture.backup())?.snapshot;
        assert!((1..10_000).contains(&saved.bytes_added), "{saved:?}");
        fixture.restic(&["check", "--read-data"])?;
    }
    Ok(())
}

#[test]
fn only_changed_files_are_read_whatever_their_size_and_mtime() -> Result<()> {
    let fixture = Fixture::new(None)?;
    fs::write(fixture.source.join("constant"), "constant")?;
    assert_eq!(fixture.run(fixture.backup())?.files_read, 2);

    let path = fixture.source.join("file");
    let mtime = fs::metadata(&path)?.modified()?;
    fs::write(&path, "later")?;
    File::open(&path)?.set_modified(mtime)?;
    let saved = fixture.run(fixture.backup())?;
    assert_eq!(saved.files_read, 1);
    let restored = fixture.restore(&saved.snapshot.id, "/volumes/db")?;
    assert_eq!(describe(&restored)?, describe(&fixture.source)?);

    let mut elsewhere = fixture.backup();
    elsewhere.host = "node2".into();
    assert_eq!(fixture.run(elsewhere)?.files_read, 2);
    Ok(())
}

#[test]
fn forgetting_frees_the_data_of_one_series_only() -> Result<()> {
    let fixture = Fixture::new(Some(S3Server::on_loopback()?))?;
    fs::write(fixture.source.join("constant"), random(100_000))?;
    let save = |cluster: &str, group: &str, bytes, day: u32| -> Result<String> {
        fs::write(fixture.source.join("file"), random(bytes))?;
        let backup = Backup {
            cluster: cluster.into(),
            group: group.into(),
            time: SystemTime::UNIX_EPOCH + Duration::from_hours(24) * day,
            ..fixture.backup()
        };
        Ok(fixture.run(backup)?.snapshot.id)
    };
    let old = save("one", "shop_db", 90_000, 3)?;
    let mut kept = vec![
        save("two", "shop_db", 10, 1)?,
        save("one", "blog_db", 10, 2)?,
        save("one", "shop_db", 10, 4)?,
        save("one", "shop_db", 10, 5)?,
    ];
    let mut request = forget(Keep {
        last: 1,
        ..Keep::default()
    });
    request.protect.push(kept[2].clone());
    let forgotten = fixture.run(request)?;
    assert_eq!((forgotten.removed, forgotten.pruned), (vec![old], true));
    let listed = fixture.run(List::default())?;
    assert_eq!(
        listed.into_iter().map(|one| one.id).collect::<Vec<_>>(),
        kept
    );

    assert!(fixture.run(Check { reads: Reads::All })?.bytes < 150_000);
    fixture.restic(&["check", "--read-data"])?;
    let restored = fixture.restore(&kept.remove(3), "/volumes/db")?;
    assert_eq!(describe(&restored)?, describe(&fixture.source)?);
    Ok(())
}

#[test]
fn a_new_copy_of_an_unchanged_file_is_not_read() -> Result<()> {
    let fixture = Fixture::new(None)?;
    fs::write(fixture.source.join("constant"), "constant")?;
    let copy = |name: &str| -> Result<(Backup, usize)> {
        let mirror = Mirror {
            source: fixture.source.clone(),
            copy: fixture.dir.path().join(name),
            index: fixture.dir.path().join(name).with_extension("index"),
        };
        mirror.round(Writers::Running, &|| false)?;
        mirror.round(Writers::Paused, &|| false)?;
        let versions = volume_data::file_versions(&mirror.index)?.len();
        let mut backup = fixture.backup();
        (backup.folders[0].source, backup.folders[0].index) = (mirror.copy, Some(mirror.index));
        Ok((backup, versions))
    };
    wait_until("the files have versions", || {
        copy("first").is_ok_and(|(_, versions)| versions == 2)
    })?;
    assert_eq!(fixture.run(copy("first")?.0)?.files_read, 2);

    let path = fixture.source.join("file");
    let mtime = fs::metadata(&path)?.modified()?;
    fs::write(&path, "later")?;
    File::open(&path)?.set_modified(mtime)?;
    let saved = fixture.run(copy("second")?.0)?;
    assert_eq!(saved.files_read, 1);
    let restored = fixture.restore(&saved.snapshot.id, "/volumes/db")?;
    assert_eq!(describe(&restored)?, describe(&fixture.source)?);
    Ok(())
}
