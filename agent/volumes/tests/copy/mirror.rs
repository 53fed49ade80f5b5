//! Copies within one node.

use std::cell::Cell;
use std::fs::{self, File};
use std::io::ErrorKind;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::time::{Duration, Instant};
use std::{ptr, slice, thread};

use volume_data::{Mirror, Round, Writers, file_versions, needed_bytes, spare_bytes};

use crate::rounds::mutate;
use crate::support::{Random, Site, settle};

fn mirror(site: &Site, source: &str, copy: &str) -> Mirror {
    Mirror {
        source: site.path(source),
        copy: site.path(copy),
        index: site.path(&format!("{copy}.index")),
    }
}

fn round(mirror: &Mirror, writers: Writers) -> Round {
    mirror.round(writers, &|| false).unwrap()
}

fn exact_round(site: &Site, writers: Writers) -> Round {
    let round = round(&mirror(site, "a", "b"), writers);
    site.assert_same("a", "b");
    round
}

fn ctime(path: &Path) -> (u64, i64, i64) {
    let meta = path.metadata().unwrap();
    (meta.ino(), meta.ctime(), meta.ctime_nsec())
}

#[test]
fn writes_only_the_differences() {
    let site = Site::with_every_kind();
    site.sh("head -c 200000 /dev/urandom >a/medium");
    exact_round(&site, Writers::Running);
    assert_eq!(site.allocated("b/sparse"), site.allocated("a/sparse"));
    let before = ctime(&site.path("b/medium"));
    assert_eq!(exact_round(&site, Writers::Paused).bytes, 0);
    settle();
    exact_round(&site, Writers::Running);
    assert_eq!(exact_round(&site, Writers::Paused).entries, 0);
    assert_eq!(ctime(&site.path("b/medium")), before);

    let versions = |copy| file_versions(&mirror(&site, "a", copy).index).unwrap();
    let old = versions("b");
    site.sh("echo x | dd of=a/medium bs=1 seek=100000 conv=notrunc status=none");
    assert_eq!(exact_round(&site, Writers::Paused).bytes, 32 << 10);
    assert_ne!(ctime(&site.path("b/medium")), before);
    round(&mirror(&site, "a", "c"), Writers::Running);
    for new in [versions("b"), versions("c")] {
        assert_eq!(new[Path::new("d/big")], old[Path::new("d/big")]);
        assert_ne!(
            new.get(Path::new("medium")),
            Some(&old[Path::new("medium")])
        );
    }
}

#[test]
fn follows_random_changes_across_cancelled_rounds() {
    let sites = [(); 8].map(|()| Site::new());
    let mut random = Random(7);
    for step in 0..40 {
        if step % 20 == 10 {
            settle();
        }
        for site in &sites {
            (0..random.below(8)).for_each(|_| mutate(site, &mut random));
            let left = Cell::new(random.below(20));
            let is_cancelled = || left.replace(left.get().saturating_sub(1)) == 0;
            if let Err(error) = mirror(site, "a", "b").round(Writers::Running, &is_cancelled) {
                assert_eq!(error.kind(), ErrorKind::Interrupted);
            }
            if random.below(2) == 0 {
                exact_round(site, Writers::Paused);
            }
        }
    }
}

#[test]
fn a_copy_of_another_boot_is_verified() {
    let site = Site::new();
    site.sh("mkdir a/d; seq 9 >a/d/f; seq 9 >a/d/g");
    settle();
    exact_round(&site, Writers::Running);
    // A power loss can keep the attributes and lose any write. The index starts with the boot.
    site.sh("cd b/d; tr 1 2 <../../a/d/f >f; touch -r ../../a/d/f f; mv g h");
    let index = File::options().write(true).open(site.path("b.index"));
    index.unwrap().write_all_at(b"rebooted", 0).unwrap();
    exact_round(&site, Writers::Paused);
}

#[test]
fn leaves_a_reserve_on_the_disk() {
    let site = Site::with_mounts();
    site.sh(
        "mount -t tmpfs -o size=100M none b; head -c 90M /dev/zero >b/other
        head -c 20M /dev/urandom >a/f; ln a/f a/g",
    );
    let (source, disk) = (site.path("a"), site.path("b"));
    assert_eq!(spare_bytes(&disk).unwrap(), 5 << 20);
    assert_eq!(needed_bytes(&source, &disk).unwrap() >> 20, 20);
    let result = mirror(&site, "a", "b/copy").round(Writers::Running, &|| false);
    assert_eq!(result.unwrap_err().kind(), ErrorKind::StorageFull);
    site.sh("head -c 900K /dev/zero >b/more; umount -l b");
}

#[test]
fn fails_on_a_folder_that_it_cannot_read() {
    let site = Site::with_mounts();
    site.sh("mkdir a/d; mount -t tmpfs none a/d");
    let result = mirror(&site, "a", "b").round(Writers::Paused, &|| false);
    assert!(result.unwrap_err().to_string().contains("a/d"));
    site.sh("umount -l a/d");
}

/// Number of 8-byte counters in the file of [`copies_a_mapped_file_consistently`].
const COUNTERS: usize = 1 << 17;

/// A writer moves amounts between counters through `mmap`, so that their sum stays 0.
fn copies_a_mapped_file_consistently(site: &Site) {
    site.sh("mkdir a/source; head -c 1M /dev/zero >a/source/f");
    let path = site.path("a/source/f");
    let file = File::options().read(true).write(true).open(&path).unwrap();
    let (access, fd) = (libc::PROT_READ | libc::PROT_WRITE, file.as_raw_fd());
    // SAFETY: the kernel chooses the address. The mapping is aligned, has this length, and stays.
    let counters = unsafe {
        let start = libc::mmap(
            ptr::null_mut(),
            COUNTERS * 8,
            access,
            libc::MAP_SHARED,
            fd,
            0,
        );
        assert_ne!(start, libc::MAP_FAILED);
        slice::from_raw_parts(start.cast::<AtomicU64>(), COUNTERS)
    };
    let is_consistent = |content: &[u8]| {
        let numbers = content
            .as_chunks()
            .0
            .iter()
            .map(|bytes| u64::from_ne_bytes(*bytes));
        numbers.fold(0, u64::wrapping_add) == 0
    };
    let (pause, is_over) = (Mutex::new(()), AtomicBool::new(false));
    let mirror = mirror(site, "a/source", "a/copy");
    let until = Instant::now() + Duration::from_secs(50);
    thread::scope(|scope| {
        scope.spawn(|| {
            let mut random = Random(1);
            while !is_over.load(SeqCst) && Instant::now() < until {
                let running = pause.lock();
                for _ in 0..100 {
                    let amount = random.below(1 << 30) as u64;
                    counters[random.below(COUNTERS)].fetch_add(amount, SeqCst);
                    counters[random.below(COUNTERS)].fetch_sub(amount, SeqCst);
                }
                drop(running);
                thread::sleep(Duration::from_micros(20));
            }
        });
        while is_consistent(&fs::read(&path).unwrap()) {
            assert!(Instant::now() < until, "no plain copy is torn");
        }
        for number in 0..20 {
            if number == 10 {
                // Stores to dirty pages leave the file's times as they are.
                settle();
            }
            round(&mirror, Writers::Running);
            let paused = pause.lock();
            round(&mirror, Writers::Paused);
            let expected = fs::read(&path).unwrap();
            drop(paused);
            let copy = fs::read(mirror.copy.join("f")).unwrap();
            assert!(is_consistent(&copy) && copy == expected, "copy {number}");
        }
        is_over.store(true, SeqCst);
    });
}

#[test]
fn copies_a_mapped_file_consistently_on_ext4() {
    let site = Site::with_mounts();
    site.sh("truncate -s 32M disk; mkfs.ext4 -q disk; mount -o loop disk a");
    copies_a_mapped_file_consistently(&site);
    site.sh("umount -l a");
}

#[test]
fn clones_large_files_on_xfs() {
    let site = Site::with_mounts();
    site.sh("truncate -s 300M disk; mkfs.xfs -q disk; mount -o loop disk a");
    copies_a_mapped_file_consistently(&site);
    site.sh("mkdir a/big; head -c 20000001 /dev/urandom >a/big/f; ln a/big/f a/big/g");
    assert!(needed_bytes(&site.path("a/big"), &site.path("a")).unwrap() < 1 << 20);
    for change in ["true", "echo x >>a/big/f", "truncate -s 300001 a/big/f"] {
        site.sh(change);
        assert_eq!(
            round(&mirror(&site, "a/big", "a/clone"), Writers::Paused).bytes,
            0
        );
        site.assert_same("a/big", "a/clone");
    }
    site.sh("umount -l a");
}
