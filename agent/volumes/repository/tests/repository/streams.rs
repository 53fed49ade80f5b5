//! The output of a program is saved as one file, and only if the program has succeeded.

use std::fs::{self, File};
use std::io::{Read, Write};
use std::thread;

use anyhow::Result;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use repository::*;

use crate::support::*;

fn save(fixture: &Fixture, content: &[u8], succeeds: bool) -> Result<Result<Saved, Error>> {
    let (backup, writer) = fixture.stream()?;
    let complete = backup.stream.clone().expect("a stream").complete;
    let mut writer = Some(writer);
    Ok(block_on(run(
        PROGRAM,
        fixture.request(backup),
        |progress| {
            if let Some(mut writer) = writer.take_if(|_| progress.phase == Phase::Saving) {
                writer.write_all(content).expect("the child reads");
                if succeeds {
                    fs::write(&complete, "").expect("writable");
                }
            }
        },
    )))
}

#[test]
fn a_stream_comes_back_through_this_crate_and_through_restic() -> Result<()> {
    let fixture = Fixture::new(None)?;
    assert_fails(
        save(&fixture, b"", true)?,
        ErrorKind::Invalid,
        "the dump is empty",
    );
    for bytes in [1, 1_500_000] {
        let content = data_encoding::HEXLOWER.encode(&random(bytes));
        let bytes = content.len() as u64;
        let snapshot = save(&fixture, content.as_bytes(), true)??.snapshot;
        assert_eq!(snapshot.bytes, bytes);
        assert_eq!(snapshot.sizes["/dumps/db"], Size { files: 1, bytes });
        assert!(fixture.restic(&["dump", &snapshot.id, "/dumps/db"])? == content);
        let listing = fixture.restic(&["ls", "--json", &snapshot.id])?;
        assert!(
            listing.contains(&format!(r#""size":{bytes},"#)),
            "{listing}"
        );

        let (target, open) = fixture.fifo()?;
        let mut reader = File::open(&target)?;
        let reading = thread::spawn(move || {
            let mut text = String::new();
            reader.read_to_string(&mut text).map(|_| text)
        });
        let read = |path: &str| {
            let (snapshot, target) = (snapshot.id.clone(), target.clone());
            fixture.run(ReadFile {
                snapshot,
                path: path.into(),
                target,
            })
        };
        assert_fails(read("/dumps"), ErrorKind::NotFound, "no file /dumps");
        assert_eq!(read("/dumps/db")?.bytes, bytes);
        drop(open);
        assert!(reading.join().expect("no panic")? == content);
    }
    fixture.restic(&["check", "--read-data"])?;
    fixture.run(prune(&[]))?;
    fixture.restic(&["check", "--read-data"]).map(drop)
}

#[test]
fn the_stream_of_a_failed_program_is_not_saved() -> Result<()> {
    let fixture = Fixture::new(None)?;
    assert_fails(
        save(&fixture, b"half", false)?,
        ErrorKind::Files,
        "has failed",
    );
    assert!(fixture.files("snapshots").is_empty());
    Ok(())
}

#[test]
fn the_signal_of_restic_unlock_ends_no_backup() -> Result<()> {
    let fixture = Fixture::new(None)?;
    let (backup, mut writer) = fixture.stream()?;
    writer.write_all(b"rows")?;
    fs::write(&backup.stream.as_ref().expect("a stream").complete, "")?;
    let mut running = fixture.spawn(backup)?;
    wait_until("a lock exists", || !fixture.files("locks").is_empty())?;
    kill(Pid::from_raw(running.0.id().cast_signed()), Signal::SIGHUP)?;
    drop(writer);
    // `wait` would close the input, and so cancel the backup.
    let _input = running.0.stdin.take();
    assert!(running.0.wait()?.success());
    Ok(())
}
