//! No prune harms a running backup, and no interrupted backup harms the repository.

use std::fs::{self, File};
use std::process::{Command, Stdio};
use std::time::{Duration, SystemTime};

use anyhow::Result;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use repository::*;

use crate::s3;
use crate::support::*;

/// Returns a backup that doesn't end within a test.
fn endless(fixture: &Fixture) -> Result<Backup> {
    let source = fixture.dir.path().join("endless");
    fs::create_dir_all(&source)?;
    File::create(source.join("zeros"))?.set_len(1 << 40)?;
    let mut backup = fixture.backup();
    backup.folders.push(folder(&source, "/volumes/endless"));
    Ok(backup)
}

/// Stops a process once it has written its lock.
fn stop_when_locked(fixture: &Fixture, process: &Process) -> Result<Pid> {
    let is_lock = |path: &std::path::PathBuf| path.file_name().is_some_and(|name| name.len() == 64);
    wait_until("a lock exists", || {
        fixture.files("locks").iter().any(is_lock)
    })?;
    let pid = Pid::from_raw(process.0.id().cast_signed());
    kill(pid, Signal::SIGSTOP)?;
    Ok(pid)
}

fn age_lock(fixture: &Fixture, minutes: u64) -> Result<()> {
    let time = SystemTime::now() - Duration::from_mins(minutes);
    Ok(File::open(&fixture.files("locks")[0])?.set_modified(time)?)
}

#[test]
fn a_running_backup_keeps_prunes_away_and_a_killed_one_harms_nothing() -> Result<()> {
    let fixture = Fixture::new(None)?;
    let first = fixture.run(fixture.backup())?.snapshot;
    fs::write(fixture.source.join("large"), random(32 << 20))?;
    let packs = fixture.files("data");
    let running = fixture.spawn(endless(&fixture)?)?;
    wait_until("a pack is stored", || fixture.files("data") != packs)?;
    stop_when_locked(&fixture, &running)?;

    let refusal = fixture.restic(&["prune"]).expect_err("locked");
    assert!(refusal.to_string().contains("already locked"), "{refusal}");
    assert!(!fixture.run(forget(Keep::default()))?.pruned);
    assert_ne!(fixture.files("data"), packs);
    assert_eq!(fixture.run(Check { reads: Reads::All })?.snapshots, 1);

    drop(running);
    assert!(fixture.run(forget(Keep::default()))?.pruned);
    assert_eq!(fixture.files("data"), packs);
    assert_eq!(fixture.run(List::default())?, [first]);
    fixture.restic(&["check", "--read-data"]).map(drop)
}

#[test]
fn a_cancelled_backup_removes_its_lock() -> Result<()> {
    let fixture = Fixture::new(None)?;
    let request = fixture.request(endless(&fixture)?);
    block_on(async {
        let started = tokio::sync::Notify::new();
        let on_progress = |progress: Progress| {
            if progress.phase == Phase::Saving && progress.bytes_total > 1 << 40 {
                started.notify_one();
            }
        };
        tokio::select! {
            result = run(PROGRAM, request, on_progress) => panic!("{result:?}"),
            () = started.notified() => {}
        }
    });
    wait_until("the lock is gone", || fixture.files("locks").is_empty())?;
    assert!(fixture.files("snapshots").is_empty());
    Ok(())
}

#[test]
fn a_backup_whose_lock_has_expired_saves_no_snapshot() -> Result<()> {
    let fixture = Fixture::new(None)?;
    fs::write(fixture.source.join("large"), random(8 << 20))?;
    let mut running = fixture.spawn(fixture.backup())?;
    let pid = stop_when_locked(&fixture, &running)?;
    age_lock(&fixture, 11)?;
    assert!(fixture.run(forget(Keep::default()))?.pruned);
    kill(pid, Signal::SIGCONT)?;
    // `wait` would close the input, and so cancel the backup.
    let _input = running.0.stdin.take();
    assert!(!running.0.wait()?.success());
    assert!(fixture.files("snapshots").is_empty());
    Ok(())
}

#[test]
fn an_exclusive_lock_of_restic_holds_until_it_expires() -> Result<()> {
    let fixture = Fixture::new(None)?;
    let restic = Process(
        Command::new(s3::tool("restic")?)
            .args(["--no-cache", "--repo", &fixture.access.location, "prune"])
            .env("RESTIC_PASSWORD", PASSPHRASE)
            .stdout(Stdio::null())
            .spawn()?,
    );
    stop_when_locked(&fixture, &restic)?;
    age_lock(&fixture, 29)?;
    let holder = format!("locked by process {}", restic.0.id());
    assert_fails(fixture.run(fixture.backup()), ErrorKind::Locked, &holder);

    let request = Request::new(fixture.access.clone(), fixture.backup());
    block_on(run(PROGRAM, request, |progress| {
        if progress.phase == Phase::WaitingForLock {
            let old = SystemTime::now() - Duration::from_mins(20);
            for path in fixture.files("locks") {
                if let Ok(file) = File::open(path)
                    && file
                        .metadata()
                        .and_then(|stat| stat.modified())
                        .is_ok_and(|time| time < old)
                {
                    file.set_modified(old - Duration::from_mins(11))
                        .expect("owned");
                }
            }
        }
    }))?;
    assert!(fixture.files("locks").is_empty());
    Ok(())
}
