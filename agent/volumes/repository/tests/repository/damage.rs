//! Lost data harms no new snapshot, and a prune removes exactly the snapshots that it has harmed.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use anyhow::Result;
use repository::*;

use crate::support::*;

const CURE: &str = "remove the damaged snapshots with `clusterctl repository prune --damaged NAME`";

struct Written {
    id: String,
    data: PathBuf,
    trees: PathBuf,
    index: PathBuf,
}

/// Runs a backup that adds more data than trees, and returns its files.
fn save(fixture: &Fixture) -> Result<Written> {
    let before = fixture.files("");
    let id = fixture.run(fixture.backup())?.snapshot.id;
    let added = |folder| {
        let mut files = fixture.files(folder);
        files.retain(|file| !before.contains(file));
        files.sort_by_key(|path| fs::metadata(path).map_or(0, |stat| stat.len()));
        files
    };
    let [trees, data] = added("data").try_into().expect("two packs");
    let index = added("index").remove(0);
    Ok(Written {
        id,
        data,
        trees,
        index,
    })
}

fn remove(path: &Path) -> Result<()> {
    Ok(fs::remove_file(path)?)
}

fn halve(path: &Path) -> Result<()> {
    let file = File::options().write(true).open(path)?;
    Ok(file.set_len(file.metadata()?.len() / 2)?)
}

/// Changes the first blob of a pack.
fn flip(path: &Path) -> Result<()> {
    let mut content = fs::read(path)?;
    content[20] ^= 1;
    Ok(fs::write(path, content)?)
}

fn cure(fixture: &Fixture) -> Result<Vec<String>> {
    let pruned = fixture.run(Prune {
        remove: Vec::new(),
        remove_damaged: true,
    })?;
    fixture.run(Check { reads: Reads::All })?;
    Ok(pruned.removed)
}

#[test]
fn a_backup_after_a_loss_is_complete() -> Result<()> {
    let losses: [fn(&Written) -> Result<()>; 7] = [
        |old| remove(&old.data),
        |old| halve(&old.data),
        |old| remove(&old.trees),
        |old| halve(&old.trees),
        |old| flip(&old.trees),
        |old| remove(&old.index),
        |old| flip(&old.index),
    ];
    for (case, lose) in losses.into_iter().enumerate() {
        println!("case {case}");
        let fixture = Fixture::new(None)?;
        fs::create_dir(fixture.source.join("a"))?;
        for name in 0..20 {
            fs::write(fixture.source.join(format!("a/{name}")), random(5000))?;
        }
        lose(&save(&fixture)?)?;
        let saved = fixture.run(fixture.backup())?;
        assert!(saved.warnings[0].message.contains("has lost data"));
        let restored = fixture.restore(&saved.snapshot.id, "/volumes/db")?;
        assert_eq!(describe(&restored)?, describe(&fixture.source)?);
        assert_eq!(fixture.run(fixture.backup())?.files_read, 0);
        // The new backup has healed the old snapshot too.
        assert_eq!(cure(&fixture)?, [""; 0]);
        assert_eq!(fixture.run(fixture.backup())?.warnings, []);
    }
    Ok(())
}

#[test]
fn a_backup_does_not_reuse_a_pack_that_has_failed_a_check_or_a_restore() -> Result<()> {
    for is_checked in [true, false] {
        let fixture = Fixture::new(None)?;
        fs::write(fixture.source.join("file"), random(50_000))?;
        let old = save(&fixture)?;
        flip(&old.data)?;
        if is_checked {
            let reads = Reads::DailyPart;
            assert_fails(fixture.run(Check { reads }), ErrorKind::Damaged, CURE);
        } else {
            assert!(fixture.restore(&old.id, "/volumes/db").is_err());
        }
        let saved = fixture.run(fixture.backup())?;
        assert!(saved.warnings[0].message.contains("has lost data"));
        for id in [&saved.snapshot.id, &old.id] {
            let restored = fixture.restore(id, "/volumes/db")?;
            assert_eq!(describe(&restored)?, describe(&fixture.source)?);
        }
        fixture.run(prune(&[]))?;
        assert_eq!(fixture.files("failed-packs").len(), 0);
        assert_eq!(fixture.run(fixture.backup())?.warnings, []);
        fixture.restic(&["check", "--read-data"])?;
    }
    Ok(())
}

#[test]
fn checks_read_one_part_after_the_other() -> Result<()> {
    let fixture = Fixture::new(None)?;
    let mut packs = Vec::new();
    for _ in 0..4 {
        fs::write(fixture.source.join("file"), random(50_000))?;
        packs.push(save(&fixture)?.data);
    }
    let check = |reads| fixture.run(Check { reads });
    assert!((50_000..100_000).contains(&check(Reads::DailyPart)?.bytes_read));
    assert!(check(Reads::DailyPart)?.bytes_read < 50_000);
    let all = check(Reads::All)?;
    assert_eq!(all.bytes_read, all.bytes);

    for pack in &packs {
        flip(pack)?;
    }
    for failed in 1..=packs.len() {
        assert_fails(check(Reads::NextPart), ErrorKind::Damaged, CURE);
        assert_eq!(fixture.files("failed-packs").len(), failed);
    }
    Ok(())
}

#[test]
fn only_the_snapshots_that_need_a_damaged_blob_are_removed() -> Result<()> {
    for (damage, reads, intact) in [
        (flip as fn(&Path) -> _, Reads::All, 2),
        (halve, Reads::NextPart, 1),
    ] {
        let fixture = Fixture::new(None)?;
        let names = ["a", "b", "c"];
        for name in names {
            fs::write(fixture.source.join(name), random(50_000))?;
        }
        remove(&fixture.source.join("file"))?;
        let all = save(&fixture)?;
        // The order of the blobs in the pack is unknown, so each gets a snapshot of its own.
        let mut ids = vec![all.id];
        for name in names {
            let source = fixture.dir.path().join(name);
            fs::create_dir(&source)?;
            fs::copy(fixture.source.join(name), source.join(name))?;
            let folders = vec![folder(&source, "/volumes/db")];
            ids.push(
                fixture
                    .run(Backup {
                        folders,
                        ..fixture.backup()
                    })?
                    .snapshot
                    .id,
            );
        }
        damage(&all.data)?;
        let restores = |id: &String| fixture.restore(id, "/volumes/db").is_ok();
        let (good, mut bad): (Vec<_>, Vec<_>) = ids.into_iter().partition(restores);
        assert_eq!(good.len(), intact);

        let message = fixture
            .run(Check { reads })
            .expect_err("damaged")
            .to_string();
        assert!(message.ends_with(CURE), "{message}");
        assert!(bad.iter().all(|id| message.contains(&id[..8])));
        assert!(!good.iter().any(|id| message.contains(&id[..8])));
        let mut removed = cure(&fixture)?;
        removed.sort();
        bad.sort();
        assert_eq!(removed, bad);
        assert!(good.iter().all(restores));
        fixture.restic(&["check", "--read-data"])?;
    }
    Ok(())
}

#[test]
fn a_lost_index_is_rebuilt_and_unreadable_files_are_removed() -> Result<()> {
    let fixture = Fixture::new(None)?;
    fs::write(fixture.source.join("file"), random(50_000))?;
    let saved = save(&fixture)?;
    remove(&saved.index)?;
    let (empty, garbage) = ("0".repeat(64), "1".repeat(64));
    fs::write(fixture.stored.join("snapshots").join(&garbage), "?")?;
    for (name, content) in [(&empty, &[][..]), (&garbage, &[1; 100])] {
        let folder = fixture.stored.join("data").join(&name[..2]);
        fs::create_dir_all(&folder)?;
        fs::write(folder.join(name), content)?;
    }
    assert_eq!(fixture.run(List::default())?.len(), 1);
    assert_fails(
        fixture.run(Check {
            reads: Reads::NextPart,
        }),
        ErrorKind::Damaged,
        "11111111",
    );
    assert_fails(fixture.run(prune(&[])), ErrorKind::Damaged, CURE);
    assert_eq!(cure(&fixture)?, [garbage]);
    assert_eq!(fixture.files("data").len(), 2);
    fixture.restore(&saved.id, "/volumes/db")?;
    Ok(())
}

#[test]
fn the_newest_snapshot_that_can_be_restored_is_not_forgotten() -> Result<()> {
    let fixture = Fixture::new(None)?;
    let change = || {
        fs::write(fixture.source.join("file"), random(50_000))?;
        save(&fixture)
    };
    let (first, _second, third) = (change()?, change()?, change()?);
    remove(&third.data)?;
    let request = Forget {
        prune: false,
        ..keep_last()
    };
    assert_eq!(fixture.run(request)?.removed, [first.id]);

    // The damage ends with the last snapshot that it affects.
    change()?;
    assert_eq!(fixture.run(keep_last())?.removed.len(), 2);
    fixture.run(Check { reads: Reads::All })?;
    Ok(())
}

#[test]
fn the_snapshot_before_a_sudden_loss_stays_until_the_data_is_back() -> Result<()> {
    let fixture = Fixture::new(None)?;
    let save = |bytes| -> Result<String> {
        fs::write(fixture.source.join("file"), random(bytes))?;
        Ok(fixture.run(fixture.backup())?.snapshot.id)
    };
    let held = |id: &String| vec![("/volumes/db".to_owned(), id.clone())];
    // A slow decline is no loss, even if the snapshots in between are gone.
    let (_, between, full) = (save(2500)?, save(1500)?, save(1000)?);
    fixture.run(prune(&[&between]))?;
    assert_eq!(fixture.run(keep_last())?.kept, 1);
    // The fall to 0 is a second loss.
    for (bytes, kept) in [(100, 2), (0, 3), (499, 2)] {
        save(bytes)?;
        let forgotten = fixture.run(keep_last())?;
        assert!(forgotten.held.contains(&held(&full)[0]));
        assert_eq!(forgotten.kept, kept);
    }
    save(500)?;
    assert_eq!(fixture.run(keep_last())?.kept, 1);

    for name in ["a", "b"] {
        fs::write(fixture.source.join(name), "")?;
    }
    let many = save(500)?;
    for name in ["a", "b"] {
        remove(&fixture.source.join(name))?;
    }
    save(500)?;
    assert_eq!(fixture.run(forget(Keep::default()))?.held, []);
    assert_eq!(fixture.run(keep_last())?.held, held(&many));
    fixture.run(prune(&[&many[..8]]))?;
    save(500)?;
    assert_eq!(fixture.run(keep_last())?.kept, 1);
    Ok(())
}
