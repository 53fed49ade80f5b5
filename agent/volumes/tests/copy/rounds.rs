//! Rounds yield exact copies and send only differences.

use std::fs::{self, File, Permissions};
use std::os::fd::AsRawFd;
use std::os::unix::fs::{FileExt, PermissionsExt, lchown, symlink};
use std::{ptr, thread};

use volume_data::{Journal, Progress, send};

use crate::support::{Random, Site, settle};

#[test]
fn copies_every_kind_and_then_only_changes() {
    let site = Site::with_every_kind();
    site.sh("rmdir b; touch -d @-5.25 a/empty");
    settle();
    site.exact_round();
    assert!(site.allocated("b/sparse") < 64 << 10);
    assert_eq!(site.exact_round(), (0, 0));
    site.sh("touch -r a/twin time; echo changed | dd of=a/twin seek=200 conv=notrunc; touch -r time a/twin");
    assert_eq!(site.exact_round(), (2, 32 << 10));
    site.sh("fallocate -p -o 32K -l 224K a/twin");
    assert_eq!(site.exact_round().1, 0);
    assert!(site.allocated("b/twin") < 100 << 10);
    site.sh("rm -r b");
    site.exact_round();
}

#[test]
fn compares_recent_files_by_content() {
    let site = Site::new();
    let start = std::time::Instant::now();
    site.sh("echo 1 >a/f");
    site.round();
    let recent = start.elapsed().as_millis() < 1900;
    assert!(site.round() == (2, 0) || !recent);
}

fn copies_stores_through_mmap(site: &Site) {
    site.sh("head -c 4096 /dev/zero >a/f");
    let file = File::options()
        .read(true)
        .write(true)
        .open(site.path("a/f"))
        .unwrap();
    // SAFETY: the kernel chooses the address of the new mapping.
    let page = unsafe {
        libc::mmap(
            ptr::null_mut(),
            4096,
            libc::PROT_WRITE,
            libc::MAP_SHARED,
            file.as_raw_fd(),
            0,
        )
    };
    assert_ne!(page, libc::MAP_FAILED);
    // SAFETY: the page is writable and stays mapped.
    let store = |value: u8| unsafe { page.cast::<u8>().write_volatile(value) };
    store(1);
    settle();
    site.exact_round();
    store(2);
    site.exact_round();
    site.sh("umount -l a");
}

#[test]
fn detects_mmap_on_ext4() {
    // On a shared file system, the syncs of other tests would clean the page.
    let site = Site::with_mounts();
    site.sh("truncate -s 16M disk; mkfs.ext4 -q disk; mount -o loop disk a");
    copies_stores_through_mmap(&site);
}

#[test]
fn detects_mmap_on_tmpfs() {
    let site = Site::with_mounts();
    site.sh("mount -t tmpfs none a");
    copies_stores_through_mmap(&site);
}

#[test]
fn pages_through_a_large_index() {
    let site = Site::new();
    for number in 0..5000 {
        fs::write(site.path(&format!("a/{number:x<250}")), "x").unwrap();
    }
    site.round();
    assert!(site.allocated("index") > 1 << 20);
    site.sh("rm a/?7*");
    assert_eq!(site.exact_round().1, 0);
}

pub fn mutate(site: &Site, random: &mut Random) {
    let [path, other] = [(); 2].map(|()| {
        (0..=random.below(3)).fold(site.path("a"), |path, _| {
            path.join(["x", "x.y", "xx", "z"][random.below(4)])
        })
    });
    let open = || {
        File::options()
            .write(true)
            .create(true)
            .truncate(false)
            .open(&path)
    };
    let number = random.below(300_000);
    // Many changes don't fit the kind of the path, and fail.
    let _ = match random.below(15) {
        0 => fs::create_dir_all(&path),
        1 => fs::remove_file(&path).or_else(|_| fs::remove_dir_all(&path)),
        2 | 3 => fs::rename(&path, other),
        4..=6 => fs::hard_link(&path, other),
        7 => symlink("missing/target", &path),
        8 => open().and_then(|file| file.set_len(number as u64)),
        9 => fs::set_permissions(&path, Permissions::from_mode(number as u32 & 0o7777)),
        10 => lchown(&path, Some(number as u32), None),
        11 => xattr::remove(&path, "user.x").or_else(|_| xattr::set(&path, "user.x", b"1")),
        _ => open().and_then(|file| {
            file.write_all_at(&vec![number as u8; random.below(70_000)], number as u64)
        }),
    };
}

#[test]
fn follows_random_changes() {
    let mut sites: Vec<_> = (0..12)
        .map(|seed| (seed, Site::new(), Random(seed)))
        .collect();
    for (_, site, random) in &mut sites {
        (0..400).for_each(|_| mutate(site, random));
    }
    settle();
    for (seed, site, random) in &mut sites {
        println!("seed {seed}");
        for step in 0..12 {
            if step % 4 == 3 {
                let _ = site.try_round(random.below(20_000));
            } else {
                site.exact_round();
            }
            (0..25).for_each(|_| mutate(site, random));
        }
    }
}

#[test]
fn a_journal_changes_nothing_until_it_is_applied_and_can_be_applied_again() {
    for seed in 0..6 {
        let (site, mut random) = (Site::new(), Random(seed));
        let (dir, index) = (&site.path("b"), &site.path("index"));
        let journal = Journal { dir, index };
        (0..200).for_each(|_| mutate(&site, &mut random));
        site.exact_round();
        for _ in 0..8 {
            (0..25).for_each(|_| mutate(&site, &mut random));
            let before = site.snapshot("b");
            let (mut down, mut up) = (std::io::pipe().unwrap(), std::io::pipe().unwrap());
            thread::scope(|scope| {
                scope.spawn(|| send(&site.path("a"), up.0, down.1).unwrap());
                let progress = Progress::default();
                journal.record(&mut down.0, &mut up.1, &progress).unwrap();
            });
            assert_eq!(site.snapshot("b"), before);

            // A journal that is cut off stands for a power loss while it is applied.
            let messages = fs::read(site.path("index.journal")).unwrap();
            for len in [random.below(messages.len()), messages.len()] {
                fs::write(site.path("index.journal"), &messages[..len]).unwrap();
                assert_eq!(journal.apply().is_ok(), len == messages.len());
            }
            site.assert_same("a", "b");
            journal.apply().unwrap();
            site.assert_same("a", "b");
        }
    }
}

#[test]
fn tolerates_changes_during_rounds() {
    let site = Site::new();
    let mut random = Random(1);
    for _ in 0..5 {
        thread::scope(|scope| {
            let rounds = scope.spawn(|| (0..8).map(|_| site.round()).max());
            while !rounds.is_finished() {
                mutate(&site, &mut random);
            }
        });
        site.exact_round();
    }
}
