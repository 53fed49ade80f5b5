//! Folders to copy, and a comparison that shares no code with the crate.

use std::collections::{BTreeMap, HashMap};
use std::fs;
use std::io::{self, Write};
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::os::unix::net::UnixListener;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;
use std::time::Duration;

use nix::sched::{CloneFlags, unshare};
use sha2::{Digest, Sha256};
use volume_data::{Progress, receive, send};

/// A temporary folder with the source `a` and the copy `b`.
pub struct Site(tempfile::TempDir);

impl Site {
    pub fn new() -> Self {
        // Unlike `/tmp`, the build folder is rarely a tmpfs.
        let site = Self(tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap());
        site.sh("mkdir a b");
        site
    }

    /// Also gives the thread its own mounts, which end with the thread.
    pub fn with_mounts() -> Self {
        unshare(CloneFlags::CLONE_NEWNS).unwrap();
        let site = Self::new();
        site.sh("mount --make-rprivate /");
        site
    }

    pub fn with_every_kind() -> Self {
        let site = Self::new();
        site.sh(r#"cd a; long=$(printf %0200d 1); mkdir -p d/e "$long"; : >empty; echo 1 >d.x
            echo 2 >"$long/$(printf 'caf\351')"; ln -s "$long/x" link; head -c 300001 /dev/urandom >d/big
            for n in 1 2 3 4 5 6; do echo x | dd of=sparse bs=100K seek=$n status=none; done
            truncate -s 4M sparse "$long/hole"; mkfifo fifo; mknod null c 1 3; mknod block b 240 300
            ln d/big twin; ln -P empty d/empty; chown -h 70000:8 . link d/big fifo; chmod 6751 d/big d
            touch -h -d @1000.123456789 link d/e ."#);
        for path in ["a", "a/d", "a/d/big", "a/link", "a/fifo"] {
            xattr::set(site.path(path), "trusted.a=%", b"x\n\0\xff").unwrap();
        }
        let folder = fs::File::open(site.path("a")).unwrap();
        UnixListener::bind(format!(
            "/proc/self/fd/{}/socket",
            std::os::fd::AsRawFd::as_raw_fd(&folder)
        ))
        .unwrap();
        site
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    pub fn sh(&self, script: &str) -> Vec<u8> {
        let output = Command::new("sh")
            .args(["-ec", script])
            .current_dir(&self.0)
            .output()
            .unwrap();
        assert!(
            output.status.success(),
            "{script}: {}",
            String::from_utf8_lossy(&output.stderr)
        );
        output.stdout
    }

    /// Runs a round over pipes, which break after `limit` bytes from the sender.
    pub fn try_round(&self, limit: usize) -> (io::Result<()>, io::Result<(u64, u64)>) {
        let (down, up) = (io::pipe().unwrap(), io::pipe().unwrap());
        let progress = Progress::default();
        thread::scope(|scope| {
            let sender = scope.spawn(|| send(&self.path("a"), up.0, Cut(down.1, limit)));
            let received = receive(
                &self.path("b"),
                &self.path("index"),
                down.0,
                up.1,
                &progress,
            );
            (
                sender.join().unwrap(),
                received.map(|()| (progress.files.into_inner(), progress.bytes.into_inner())),
            )
        })
    }

    /// Returns the entries and bytes received.
    pub fn round(&self) -> (u64, u64) {
        match self.try_round(usize::MAX) {
            (Ok(()), Ok(counts)) => counts,
            failed => panic!("{failed:?}"),
        }
    }

    pub fn exact_round(&self) -> (u64, u64) {
        let counts = self.round();
        self.assert_same("a", "b");
        counts
    }

    pub fn assert_same(&self, a: &str, b: &str) {
        let (a, b) = (self.snapshot(a), self.snapshot(b));
        for path in a.keys().chain(b.keys()) {
            assert_eq!(a.get(path), b.get(path), "{path:?}");
        }
    }

    pub fn snapshot(&self, name: &str) -> BTreeMap<PathBuf, String> {
        let root = self.path(name).canonicalize().unwrap();
        let (mut entries, mut first_names) = (BTreeMap::new(), HashMap::new());
        let mut pending = vec![root.clone()];
        while let Some(path) = pending.pop() {
            let meta = path.symlink_metadata().unwrap();
            if meta.is_dir() {
                pending.extend(path.read_dir().unwrap().map(|entry| entry.unwrap().path()));
                pending.sort();
            }
            let relative = path.strip_prefix(&root).unwrap().to_owned();
            let first = first_names.entry(meta.ino()).or_insert(relative.clone());
            if !meta.file_type().is_socket() {
                entries.insert(relative, format!("{first:?} {}", describe(&path, &meta)));
            }
        }
        entries
    }

    pub fn allocated(&self, name: &str) -> u64 {
        self.path(name).metadata().unwrap().blocks() * 512
    }
}

fn describe(path: &Path, meta: &fs::Metadata) -> String {
    let xattrs: BTreeMap<_, _> = xattr::list(path)
        .unwrap()
        .map(|name| (name.clone(), xattr::get(path, name).unwrap()))
        .collect();
    let content = meta
        .is_file()
        .then(|| Sha256::digest(fs::read(path).unwrap()));
    let stat = (
        meta.mode(),
        meta.uid(),
        meta.gid(),
        meta.rdev(),
        meta.modified(),
    );
    format!(
        "{stat:?} {xattrs:?} {content:?} {:?}",
        path.read_link().ok()
    )
}

/// Waits until existing files are old enough to be compared by their stat.
pub fn settle() {
    thread::sleep(Duration::from_millis(2100));
}

struct Cut(io::PipeWriter, usize);

impl Write for Cut {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        if self.1 == 0 {
            return Err(io::Error::other("cut"));
        }
        let len = self.0.write(&data[..data.len().min(self.1)])?;
        self.1 -= len;
        Ok(len)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

pub struct Random(pub u64);

impl Random {
    pub fn below(&mut self, limit: usize) -> usize {
        self.0 = self
            .0
            .wrapping_mul(6364136223846793005)
            .wrapping_add(1442695040888963407);
        (self.0 >> 33) as usize % limit
    }
}
