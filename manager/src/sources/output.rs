//! The folder of the sources on one manager: `STACK/RUN.log`, and during a run `STACK/checkout` and its list of files, `STACK/RUN.tree`.

use api::model::StackSource;
use api::state::State;
use planner::sources::tree::Tree;
use std::fs::{self, DirBuilder, File};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, FileExt};
use std::path::{Path, PathBuf};
use tokio::io::{AsyncRead, AsyncReadExt};

/// Subfolder of a checkout that has the files of the commit. No mount of a stack may contain this name.
pub(crate) const FILES: &str = "files-of-the-commit";
/// Extension of the folder in which a run unpacks its upload.
const STAGING: &str = "unpacking";
/// Bytes that are kept of the start of a run's output, and of its end.
const START_BYTES_MAX: usize = 768 << 10;
const END_BYTES_MAX: usize = 128 << 10;

fn path(folder: &Path, stack: &str, run: u64) -> PathBuf {
    folder.join(stack).join(format!("{run}.log"))
}

/// Removes the files of the runs and sources that the state doesn't have. Blocks.
pub(crate) fn collect(folder: &Path, state: &State) {
    // Errors are ignored: the next run repeats each removal.
    for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
        let stack = entry.file_name().to_string_lossy().into_owned();
        let Some(source) = state.record::<StackSource>(&stack) else {
            let _ = fs::remove_dir_all(entry.path());
            continue;
        };
        let kept = Vec::from_iter(
            source
                .content
                .runs
                .iter()
                .map(|run| path(folder, &stack, run.number)),
        );
        for file in fs::read_dir(entry.path()).into_iter().flatten().flatten() {
            if !kept.contains(&file.path().with_extension("log")) {
                let _ = fs::remove_file(file.path());
                let _ = fs::remove_dir_all(file.path().with_extension(STAGING));
            }
        }
    }
}

/// Returns a run's output from an offset on. Blocks.
pub(crate) fn read(folder: &Path, stack: &str, run: u64, offset: u64) -> io::Result<Vec<u8>> {
    let file = File::open(path(folder, stack, run))?;
    let mut data =
        vec![0; usize::try_from(file.metadata()?.len().saturating_sub(offset)).unwrap_or(0)];
    file.read_exact_at(&mut data, offset)?;
    Ok(data)
}

/// Returns the digest of some paths in the commit of a run in progress. It is empty if the run is on another manager. Blocks.
pub(crate) fn digest(folder: &Path, stack: &str, run: u64, inputs: &[String]) -> String {
    let listed = fs::read_to_string(path(folder, stack, run).with_extension("tree"));
    listed
        .map(|listed| Tree::new(listed).digest(inputs))
        .unwrap_or_default()
}

/// The files of a run in progress. Dropping it removes the checkout.
pub(crate) struct Run {
    /// Folder for the repository. The commit is written to its subfolder [`FILES`].
    pub checkout: PathBuf,
    /// File for the list of the commit's files.
    pub tree: PathBuf,
    log: File,
}

impl Run {
    /// Blocks.
    pub fn begin(folder: &Path, stack: &str, run: u64) -> io::Result<Self> {
        let checkout = folder.join(stack).join("checkout");
        // Missing unless the daemon was killed.
        let _ = fs::remove_dir_all(&checkout);
        DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(&checkout)?;
        fs::create_dir(checkout.join(FILES))?;
        fs::set_permissions(
            checkout.join(FILES),
            std::os::unix::fs::PermissionsExt::from_mode(0o755),
        )?;
        Ok(Self {
            checkout,
            tree: path(folder, stack, run).with_extension("tree"),
            // Clients that follow the output keep their offset when a run is repeated.
            log: File::options()
                .create(true)
                .append(true)
                .open(path(folder, stack, run))?,
        })
    }

    /// Returns the folder in which an upload is unpacked.
    pub fn staging(&self) -> PathBuf {
        self.tree.with_extension(STAGING)
    }

    /// A full disk costs only the output.
    pub fn write(&self, bytes: &[u8]) {
        let _ = (&self.log).write_all(bytes);
    }

    /// Writes a program's output. Of a long one, it leaves out the middle.
    pub async fn follow(&self, mut pipe: impl AsyncRead + Unpin) {
        let (mut buffer, mut written, mut end) = (vec![0; 16 << 10], 0, Vec::new());
        while let Ok(len @ 1..) = pipe.read(&mut buffer).await {
            if written < START_BYTES_MAX {
                self.write(&buffer[..len]);
                written += len;
            } else {
                end.extend(&buffer[..len]);
                end.drain(..end.len().saturating_sub(END_BYTES_MAX));
            }
        }
        if end.len() == END_BYTES_MAX {
            self.write(b"\n[output left out]\n");
        }
        self.write(&end);
    }
}

impl Drop for Run {
    fn drop(&mut self) {
        // The next run removes what is left.
        let _ = fs::remove_file(&self.tree);
        let _ = rpc::blocking(|| fs::remove_dir_all(&self.checkout));
    }
}
