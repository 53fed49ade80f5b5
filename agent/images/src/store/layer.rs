//! Unpacks a layer's blob to its folder in `layers`.
//!
//! Two threads share the work: one reads, decompresses and hashes, the other creates the files.

use std::fs::{self, DirBuilder, File};
use std::io::{self, Read};
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::Path;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};

use super::state::Inner;
use super::temp_dir::TempDir;
use crate::archive::{decompress, fault_of};
use crate::digest::{Digest, Hasher};
use crate::documents::ParsedLayer;
use crate::error::{Error, Result};
use crate::fault::Fault;
use crate::limits::Budget;
use crate::progress::{Counter, CountingReader, Phase, Progress, ProgressFn};
use crate::root_dir::RootDir;
use crate::unpack::unpack;

const CHUNK_BYTES: usize = 256 << 10;
/// Maximum number of chunks between the threads: 4 MiB.
const CHUNKS_MAX: usize = 16;

/// Names of the files and the recipe of a [`StagedLayer`].
pub(super) const TREE: &str = "diff";
pub(super) const RECIPE: &str = "recipe";

/// Complete layer in a temporary folder.
pub(super) struct StagedLayer {
    pub(super) temp: TempDir,
    pub(super) diff_id: Digest,
    /// Size of all files in bytes.
    pub(super) bytes: u64,
}

/// Input for unpacking a layer.
pub(crate) struct LayerJob<'a> {
    /// Name of the image, for messages.
    pub(crate) image: &'a str,
    pub(crate) layer: &'a ParsedLayer,
    /// Unpacked layers below this one, lowest first.
    pub(crate) below: &'a [ParsedLayer],
    pub(crate) budget: &'a Budget,
    pub(crate) progress: &'a ProgressFn,
}

impl Inner {
    /// Unpacks a layer unless the store has it already. The caller has checked the digest of `blob` and locked the
    /// layer. Returns the unpacked size in bytes.
    pub(crate) fn unpack_layer(&self, job: &LayerJob<'_>, blob: &Path) -> Result<u64> {
        if let Some(bytes) = self.layer_bytes(&job.layer.chain_id) {
            self.report_done(job);
            return Ok(bytes);
        }
        self.unpack_stream(job, File::open(blob).map_err(Error::io("read", blob))?)
    }

    /// Unpacks a layer from its blob and verifies its diff id. Returns the unpacked size in bytes.
    pub(crate) fn unpack_stream(&self, job: &LayerJob<'_>, blob: impl Read + Send) -> Result<u64> {
        let object = format!("{}: layer {}", job.image, job.layer.blob);
        let lowers: Vec<RootDir> = job
            .below
            .iter()
            .map(|layer| RootDir::open(&self.layer_path(&layer.chain_id)))
            .collect::<Result<_>>()?;
        let counter = Counter::new(
            job.progress,
            job.layer.diff_id.short(),
            Phase::Unpacking,
            Some(job.layer.size),
        );
        let source = CountingReader {
            inner: blob,
            counter,
        };
        let staged = self.stage_layer(&object, source, &lowers, job.budget)?;
        if staged.diff_id != job.layer.diff_id {
            let fault = Fault::WrongDiffId {
                expected: job.layer.diff_id,
                actual: staged.diff_id,
            };
            return Err(Error::invalid(object, fault));
        }
        let bytes = staged.bytes;
        self.install_layer(staged, job.layer.chain_id)?;
        self.report_done(job);
        Ok(bytes)
    }

    /// Unpacks an archive to a temporary folder.
    pub(super) fn stage_layer(
        &self,
        object: &str,
        source: impl Read + Send,
        lowers: &[RootDir],
        budget: &Budget,
    ) -> Result<StagedLayer> {
        let temp = self.temp_dir()?;
        let tree = temp.path().join(TREE);
        DirBuilder::new()
            .mode(0o755)
            .create(&tree)
            .map_err(Error::io("create", &tree))?;
        // Sets the mode again, because the umask applies to new folders.
        fs::set_permissions(&tree, fs::Permissions::from_mode(0o755))
            .map_err(Error::io("create", &tree))?;
        let (sender, receiver) = sync_channel(CHUNKS_MAX);
        let (unpacked, diff_id) = std::thread::scope(|scope| {
            let reading = scope.spawn(|| read_ahead(source, budget, sender));
            let recipe = temp.path().join(RECIPE);
            let unpacked = unpack(
                object,
                ChunkReader::new(receiver),
                &tree,
                &recipe,
                lowers,
                budget,
            );
            let diff_id = reading
                .join()
                .unwrap_or_else(|panic| std::panic::resume_unwind(panic));
            (unpacked, diff_id)
        });
        Ok(StagedLayer {
            bytes: unpacked?,
            temp,
            diff_id,
        })
    }

    /// Moves a layer to its place. Keeps the parts that the store already has, because they may be mounted.
    pub(super) fn install_layer(&self, layer: StagedLayer, chain_id: Digest) -> Result<()> {
        for (name, path) in [
            (TREE, self.layer_path(&chain_id)),
            (RECIPE, self.recipe_path(&chain_id)),
        ] {
            // Checked again after a failure, because two builds may make the same layer at once.
            if !path.exists()
                && let Err(error) = fs::rename(layer.temp.path().join(name), &path)
                && !path.exists()
            {
                return Err(Error::io("create", &path)(error));
            }
        }
        self.layer_added(chain_id, layer.bytes);
        Ok(())
    }

    fn report_done(&self, job: &LayerJob<'_>) {
        (job.progress)(Progress {
            object: job.layer.diff_id.short(),
            phase: Phase::Done,
            done_bytes: job.layer.size,
            total_bytes: Some(job.layer.size),
        });
    }
}

/// Reads up to the end or the first error and sends the data, then the error. Stops when the receiver is dropped.
/// Returns the digest of the decompressed data.
fn read_ahead(
    source: impl Read + Send,
    budget: &Budget,
    sender: SyncSender<io::Result<Vec<u8>>>,
) -> Digest {
    let mut hasher = Hasher::default();
    let mut reader = match decompress(source) {
        Ok(reader) => reader,
        Err(error) => {
            let _ = sender.send(Err(error));
            return hasher.finish();
        }
    };
    loop {
        let mut chunk = Vec::with_capacity(CHUNK_BYTES);
        let result = reader
            .by_ref()
            .take(CHUNK_BYTES as u64)
            .read_to_end(&mut chunk);
        // Data before an error is still sent, because unpacking it may reveal an earlier error.
        hasher.update(&chunk);
        if let Err(fault) = budget.take_bytes(chunk.len() as u64) {
            let _ = sender.send(Err(io::Error::other(fault)));
            return hasher.finish();
        }
        if (!chunk.is_empty() && sender.send(Ok(chunk)).is_err()) || matches!(result, Ok(0)) {
            return hasher.finish();
        }
        if let Err(error) = result {
            let _ = sender.send(Err(match fault_of(&error) {
                Some(fault) => io::Error::other(fault),
                None => error,
            }));
            return hasher.finish();
        }
    }
}

/// Reader of the chunks that [`read_ahead`] sends.
struct ChunkReader {
    receiver: Receiver<io::Result<Vec<u8>>>,
    chunk: io::Cursor<Vec<u8>>,
}

impl ChunkReader {
    fn new(receiver: Receiver<io::Result<Vec<u8>>>) -> Self {
        Self {
            receiver,
            chunk: io::Cursor::default(),
        }
    }
}

impl Read for ChunkReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            let n = self.chunk.read(buffer)?;
            if n > 0 || buffer.is_empty() {
                return Ok(n);
            }
            match self.receiver.recv() {
                Ok(chunk) => self.chunk = io::Cursor::new(chunk?),
                Err(_) => return Ok(0),
            }
        }
    }
}
