//! A repository with a folder to save.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::Write;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{FileExt, MetadataExt, PermissionsExt, lchown, symlink};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Result, ensure};
use nix::sys::stat::Mode;
use repository::*;
use tempfile::TempDir;

use crate::s3::{self, S3Server};

pub const PROGRAM: &str = env!("CARGO_BIN_EXE_repository-child");
pub const PASSPHRASE: &str = "correct horse";

pub struct Fixture {
    pub dir: TempDir,
    pub access: Access,
    /// The repository's files.
    pub stored: PathBuf,
    pub source: PathBuf,
    pub server: Option<S3Server>,
}

impl Fixture {
    /// Returns a location without a repository.
    pub fn empty(server: Option<S3Server>) -> Result<Self> {
        let dir = TempDir::new_in("/var/tmp")?;
        let source = dir.path().join("source");
        fs::create_dir(&source)?;
        fs::write(source.join("file"), "first")?;
        let folder = dir.path().join("repository");
        let (location, stored) = match &server {
            Some(server) => (server.location("a/b"), server.folder("a/b")),
            None => (folder.display().to_string(), folder),
        };
        let access = Access {
            location,
            passphrase: Secret(PASSPHRASE.into()),
            access_key: Secret(s3::ACCESS_KEY.into()),
            secret_key: Secret(s3::SECRET_KEY.into()),
            ..Access::default()
        };
        Ok(Self {
            dir,
            access,
            stored,
            source,
            server,
        })
    }

    pub fn new(server: Option<S3Server>) -> Result<Self> {
        let mut fixture = Self::empty(server)?;
        fixture.create()?;
        Ok(fixture)
    }

    pub fn create(&mut self) -> Result<()> {
        let opened = self.run(Open { create: true })?;
        // Without the passphrase, no time is spent on deriving a key.
        (self.access.id, self.access.key) = (opened.id, opened.key);
        self.access.passphrase.0.clear();
        Ok(())
    }

    pub fn request<O>(&self, operation: O) -> Request<O> {
        Request {
            lock_wait: Duration::ZERO,
            ..Request::new(self.access.clone(), operation)
        }
    }

    pub fn run<O: Operation>(&self, operation: O) -> Result<O::Output, Error> {
        block_on(run(PROGRAM, self.request(operation), |_| {}))
    }

    /// Starts the child directly, so that a test can send it signals.
    pub fn spawn(&self, operation: impl Operation) -> Result<Process> {
        let mut command = Command::new(PROGRAM);
        let mut child = command
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .spawn()?;
        let request = serde_json::to_string(&self.request::<AnyOperation>(operation.into()))?;
        writeln!(child.stdin.as_mut().expect("piped"), "{request}")?;
        Ok(Process(child))
    }

    pub fn backup(&self) -> Backup {
        Backup {
            folders: vec![folder(&self.source, "/volumes/db")],
            stream: None,
            cluster: "one".into(),
            group: "shop_db".into(),
            host: "node1".into(),
            time: SystemTime::now(),
            tags: Vec::new(),
            metadata: BTreeMap::new(),
        }
    }

    /// Returns a new FIFO, opened for reading and writing.
    pub fn fifo(&self) -> Result<(PathBuf, File)> {
        let path = TempDir::new_in(self.dir.path())?.keep().join("fifo");
        nix::unistd::mkfifo(&path, Mode::S_IRWXU)?;
        let file = File::options().read(true).write(true).open(&path)?;
        Ok((path, file))
    }

    /// Returns the backup of a stream, and the stream's end for writing.
    pub fn stream(&self) -> Result<(Backup, File)> {
        let (source, writer) = self.fifo()?;
        let stream = Some(Stream {
            complete: source.with_file_name("complete"),
            source,
            path: "/dumps/db".into(),
        });
        Ok((
            Backup {
                folders: Vec::new(),
                stream,
                ..self.backup()
            },
            writer,
        ))
    }

    pub fn restore(&self, snapshot: &str, path: &str) -> Result<PathBuf, Error> {
        let target = TempDir::new_in(self.dir.path()).expect("writable").keep();
        self.run(Restore {
            snapshot: snapshot.into(),
            path: path.into(),
            target: target.clone(),
        })?;
        Ok(target)
    }

    pub fn restic(&self, arguments: &[&str]) -> Result<String> {
        match &self.server {
            Some(server) => server.restic("a/b", PASSPHRASE, arguments),
            None => s3::restic(&self.access.location, PASSPHRASE, arguments),
        }
    }

    /// Returns the files below a folder of the repository.
    pub fn files(&self, folder: &str) -> Vec<PathBuf> {
        let mut paths = walk(&self.stored.join(folder));
        paths.retain(|path| path.is_file());
        paths
    }
}

/// Ends its process when it is dropped.
pub struct Process(pub Child);

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

pub fn block_on<T>(future: impl Future<Output = T>) -> T {
    let mut builder = tokio::runtime::Builder::new_current_thread();
    (builder.enable_all().build().expect("starts")).block_on(future)
}

pub fn folder(source: &Path, path: &str) -> Folder {
    Folder {
        source: source.to_owned(),
        path: path.into(),
        index: None,
    }
}

pub fn forget(keep: Keep) -> Forget {
    Forget {
        cluster: "one".into(),
        group: "shop_db".into(),
        keep,
        protect: Vec::new(),
        pins: Vec::new(),
        time_zone: String::new(),
        prune: true,
    }
}

pub fn keep_last() -> Forget {
    forget(Keep {
        last: 1,
        ..Keep::default()
    })
}

pub fn prune(remove: &[&str]) -> Prune {
    Prune {
        remove: remove.iter().map(ToString::to_string).collect(),
        remove_damaged: false,
    }
}

pub fn wait_until(what: &str, mut condition: impl FnMut() -> bool) -> Result<()> {
    let end = Instant::now() + Duration::from_mins(2);
    while !condition() {
        ensure!(Instant::now() < end, "timed out waiting until {what}");
        std::thread::sleep(Duration::from_millis(5));
    }
    Ok(())
}

#[track_caller]
pub fn assert_fails<T: std::fmt::Debug>(result: Result<T, Error>, kind: ErrorKind, text: &str) {
    let error = result.expect_err(text);
    assert!(
        error.kind == kind && error.to_string().contains(text),
        "{error:?}"
    );
}

pub fn random(bytes: usize) -> Vec<u8> {
    let mut data = vec![0; bytes];
    let read = File::open("/dev/urandom")
        .and_then(|mut file| std::io::Read::read_exact(&mut file, &mut data));
    read.expect("readable");
    data
}

/// Creates a file of each kind, with unusual names and attributes.
pub fn fill(root: &Path) -> Result<()> {
    ensure!(
        nix::unistd::geteuid().is_root(),
        "owners and devices need root"
    );
    fs::create_dir_all(root.join("a/empty"))?;
    fs::write(root.join("a.b"), "")?;
    fs::write(root.join("a/large"), random(3 << 20))?;
    fs::write(root.join(OsStr::from_bytes(b"odd \"\\\n\xff")), "odd")?;
    fs::write(root.join("a/program"), "program")?;
    lchown(root.join("a/program"), Some(1234), Some(5678))?;
    fs::set_permissions(root.join("a/program"), fs::Permissions::from_mode(0o6751))?;
    xattr::set(root.join("a/program"), "user.note", b"\0\xff")?;
    fs::hard_link(root.join("a/program"), root.join("link"))?;
    symlink(OsStr::from_bytes(b"/missing/\xfe"), root.join("symlink"))?;
    lchown(root.join("symlink"), Some(7), Some(8))?;
    nix::unistd::mkfifo(&root.join("fifo"), Mode::S_IRWXU)?;
    let device = nix::sys::stat::SFlag::S_IFCHR;
    nix::sys::stat::mknod(
        &root.join("null"),
        device,
        Mode::S_IRUSR,
        libc::makedev(1, 3),
    )?;
    let sparse = File::create(root.join("sparse"))?;
    sparse.write_all_at(b"middle", 2_000_001)?;
    sparse.set_len(4 << 20)?;
    sparse.set_modified(SystemTime::UNIX_EPOCH - Duration::from_millis(1500))?;
    lchown(root, Some(999), Some(999))?;
    Ok(fs::set_permissions(
        root,
        fs::Permissions::from_mode(0o1750),
    )?)
}

fn walk(path: &Path) -> Vec<PathBuf> {
    let mut paths = vec![path.to_owned()];
    if !path.is_symlink() {
        for entry in fs::read_dir(path).into_iter().flatten().flatten() {
            paths.extend(walk(&entry.path()));
        }
    }
    paths.sort();
    paths
}

/// Returns a line for each file, with its attributes and a hash of its content.
pub fn describe(root: &Path) -> Result<Vec<String>> {
    use sha2::Digest;
    let line = |path: PathBuf| {
        let stat = fs::symlink_metadata(&path)?;
        let content = stat.is_file().then(|| fs::read(&path)).transpose()?;
        Ok(format!(
            "{:?} {:o} {:?}",
            path.strip_prefix(root)?,
            stat.mode(),
            (
                (stat.uid(), stat.gid(), stat.nlink(), stat.rdev()),
                stat.modified()?,
                fs::read_link(&path).ok(),
                xattr::get(&path, "user.note")?,
                content.map(|content| sha2::Sha256::digest(content)[..8].to_vec())
            )
        ))
    };
    walk(root).into_iter().map(line).collect()
}
