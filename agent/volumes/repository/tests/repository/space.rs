//! A full repository can be thinned, and a restore doesn't fill its disk.

use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::thread;

use anyhow::Result;
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sched::{CloneFlags, unshare};
use repository::*;

use crate::support::*;

/// A small file system that only this thread and its children see.
struct Disk(PathBuf);

impl Disk {
    fn mount(path: &Path, size: &str) -> Result<Self> {
        const NONE: Option<&str> = None;
        unshare(CloneFlags::CLONE_NEWNS)?;
        mount(NONE, "/", NONE, MsFlags::MS_REC | MsFlags::MS_PRIVATE, NONE)?;
        fs::create_dir(path)?;
        let options = format!("size={size}");
        mount(NONE, path, Some("tmpfs"), MsFlags::empty(), Some(&*options))?;
        Ok(Self(path.to_owned()))
    }

    fn fill(&self) -> Result<()> {
        let mut options = File::options();
        let mut file = options
            .create(true)
            .append(true)
            .open(self.0.join("filler"))?;
        while file.write_all(&[1; 4096]).is_ok() {}
        Ok(())
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        let _ = umount2(&self.0, MntFlags::MNT_DETACH);
    }
}

#[test]
fn a_repository_without_a_free_byte_is_pruned() -> Result<()> {
    let mut fixture = Fixture::empty(None)?;
    let disk = Disk::mount(&fixture.stored, "4m")?;
    fixture.create()?;
    let save = |name: &str, bytes| -> Result<String> {
        fs::write(fixture.source.join(name), random(bytes))?;
        Ok(fixture.run(fixture.backup())?.snapshot.id)
    };
    // The index takes more than the file of a snapshot frees.
    for name in 0..300 {
        fs::write(fixture.source.join(name.to_string()), random(100))?;
    }
    let (shared, alone) = (save("file", 300_000)?, save("file", 600_000)?);
    let last = save("file", 10)?;

    // The remains of a failed backup: a pack outside the index, and a draft.
    let orphan = fixture.stored.join("data/00").join("0".repeat(64));
    let draft = fixture.stored.join("tmp").join("0".repeat(32));
    fs::create_dir_all(fixture.stored.join("data/00"))?;
    for path in [&orphan, &draft] {
        fs::write(path, random(100_000))?;
    }
    disk.fill()?;
    let advice = "`clusterctl repository prune --snapshot ID NAME`";
    assert_fails(fixture.run(fixture.backup()), ErrorKind::Storage, advice);
    fixture.run(prune(&[]))?;
    assert!(!orphan.exists() && !draft.exists());

    disk.fill()?;
    let pruned = fixture.run(prune(&[&shared[..8], &alone]))?;
    assert!(
        pruned.bytes_before > 900_000 && pruned.bytes_after < 100_000,
        "{pruned:?}"
    );
    assert_eq!(pruned.removed.len(), 2);
    assert!(fixture.files("locks").is_empty());
    let restored = fixture.restore(&last, "/volumes/db")?;
    assert_eq!(describe(&restored)?, describe(&fixture.source)?);
    fixture.restic(&["check", "--read-data"]).map(drop)
}

#[test]
fn a_full_repository_is_not_pruned_beside_a_backup() -> Result<()> {
    let mut fixture = Fixture::empty(None)?;
    let disk = Disk::mount(&fixture.stored, "1m")?;
    fixture.create()?;
    let id = fixture.run(fixture.backup())?.snapshot.id;
    let (backup, writer) = fixture.stream()?;
    let (mut writer, mut pruned) = (Some(writer), None);
    let _ = block_on(run(PROGRAM, fixture.request(backup), |progress| {
        if let Some(_open) = writer.take_if(|_| progress.phase == Phase::Saving) {
            disk.fill().expect("writable");
            // This thread already runs a runtime.
            pruned = thread::scope(|scope| scope.spawn(|| fixture.run(prune(&[&id]))).join().ok());
        }
    }));
    assert_fails(
        pruned.expect("has run"),
        ErrorKind::Locked,
        "locked by process",
    );
    assert_eq!(fixture.files("snapshots").len(), 1);
    Ok(())
}

#[test]
fn a_restore_needs_room_for_all_but_the_holes() -> Result<()> {
    let fixture = Fixture::new(None)?;
    let disk = Disk::mount(&fixture.dir.path().join("disk"), "4m")?;
    let restore = |name: &str| -> Result<_> {
        let target = disk.0.join(name);
        fs::create_dir(&target)?;
        let snapshot = fixture.run(fixture.backup())?.snapshot.id;
        let path = "/volumes/db".into();
        Ok(fixture.run(Restore {
            snapshot,
            path,
            target,
        }))
    };
    File::create(fixture.source.join("sparse"))?.set_len(8 << 20)?;
    restore("sparse")??;
    fs::write(fixture.source.join("file"), random(4 << 20))?;
    let sizes = "needs 4.0 MiB, but the disk of";
    assert_fails(restore("large")?, ErrorKind::NoSpace, sizes);
    assert_eq!(fs::read_dir(disk.0.join("large"))?.count(), 0);
    Ok(())
}

#[test]
fn a_restore_stops_at_the_reserve() -> Result<()> {
    let fixture = Fixture::new(None)?;
    let disk = Disk::mount(&fixture.dir.path().join("disk"), "40m")?;
    fs::write(disk.0.join("database"), vec![1; 37 << 20])?;
    // Each file takes a whole block, which the first check doesn't count.
    for name in 0..1000 {
        fs::write(fixture.source.join(name.to_string()), "x")?;
    }
    let target = disk.0.join("target");
    fs::create_dir(&target)?;
    let snapshot = fixture.run(fixture.backup())?.snapshot.id;
    let path = "/volumes/db".into();
    let result = fixture.run(Restore {
        snapshot,
        path,
        target,
    });
    assert_fails(result, ErrorKind::NoSpace, "--node");
    Ok(fs::write(disk.0.join("more"), vec![1; 512 << 10])?)
}

#[test]
fn a_backup_leaves_the_reserve_of_the_repositorys_disk() -> Result<()> {
    let mut fixture = Fixture::empty(None)?;
    // The reserve is 10 MiB, and 12 MiB stay free.
    let disk = Disk::mount(&fixture.stored, "200m")?;
    fixture.create()?;
    nix::fcntl::posix_fallocate(File::create(disk.0.join("filler"))?, 0, 188 << 20)?;
    fs::write(fixture.source.join("file"), random(6 << 20))?;
    assert_fails(
        fixture.run(fixture.backup()),
        ErrorKind::Storage,
        "almost full",
    );
    Ok(())
}
