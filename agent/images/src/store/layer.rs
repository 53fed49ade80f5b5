//! Unpacks a layer while its blob arrives, and moves it to its folder in `layers` once it is verified.
//!
//! Two threads share the work: one reads, decompresses and hashes, the other creates the files.

use std::fs::{self, DirBuilder};
use std::io::{self, Read};
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::sync::mpsc::{SyncSender, sync_channel};

use bytes::Bytes;

use super::index::LayerRecord;
use super::state::Inner;
use super::temp_dir::TempDir;
use crate::archive::{read_error, sniff};
use crate::chunk_reader::ChunkReader;
use crate::digest::{Digest, Hasher, HashingReader};
use crate::documents::ParsedLayer;
use crate::error::{Error, Result};
use crate::fault::Fault;
use crate::limits::Budget;
use crate::progress::{Phase, Progress, ProgressFn};
use crate::recipe::LayerReader;
use crate::root_dir::RootDir;
use crate::unpack::{ImpliedDirs, unpack};

const CHUNK_BYTES: usize = 256 << 10;
/// Maximum number of chunks between the threads: 4 MiB.
const CHUNKS_MAX: usize = 16;

/// Names of the files and the recipe of a [`StagedLayer`].
pub(super) const TREE: &str = "diff";
pub(super) const RECIPE: &str = "recipe";

/// Complete layer in a temporary folder.
pub(crate) struct StagedLayer {
    pub(super) temp: TempDir,
    pub(super) diff_id: Digest,
    /// Size of all files in bytes.
    pub(super) bytes: u64,
    pub(super) implied: ImpliedDirs,
}

/// Blob that has been read to its end.
pub(crate) struct StagedBlob {
    pub(crate) digest: Digest,
    pub(crate) size: u64,
    /// The unpacked blob, or its defect. A wrong digest explains a defect, so callers report that first.
    pub(crate) layer: Result<StagedLayer, Fault>,
}

/// Place of a layer in an image.
pub(crate) struct LayerJob<'a> {
    /// Name of the image, for messages.
    pub(crate) image: &'a str,
    pub(crate) layer: &'a ParsedLayer,
    /// Layers below this one, lowest first. The store has them.
    pub(crate) below: &'a [ParsedLayer],
    pub(crate) progress: &'a ProgressFn,
}

impl Inner {
    /// Adds the layer that `stage` returns, unless the store has it already. `stage` gets the layer's name for messages.
    /// The caller has checked the digest of the blob and locked the layer.
    pub(crate) fn add_layer(
        &self,
        job: &LayerJob<'_>,
        stage: impl FnOnce(&str) -> Result<StagedLayer>,
    ) -> Result<LayerRecord> {
        let ParsedLayer {
            diff_id, chain_id, ..
        } = *job.layer;
        let bytes = match self.layer_bytes(&chain_id) {
            Some(bytes) => bytes,
            None => {
                let object = format!("{}: layer {}", job.image, job.layer.blob);
                let staged = stage(&object)?;
                if staged.diff_id != diff_id {
                    let fault = Fault::WrongDiffId {
                        expected: diff_id,
                        actual: staged.diff_id,
                    };
                    return Err(Error::invalid(object, fault));
                }
                let lowers = job
                    .below
                    .iter()
                    .map(|layer| RootDir::open(&self.layer_path(&layer.chain_id)));
                let lowers: Vec<RootDir> = lowers.collect::<Result<_>>()?;
                staged
                    .implied
                    .inherit(&staged.temp.path().join(TREE), &lowers)?;
                let bytes = staged.bytes;
                self.install_layer(staged, chain_id)?;
                bytes
            }
        };
        self.report_done(job);
        Ok(LayerRecord {
            diff_id,
            chain_id,
            bytes,
        })
    }

    /// Returns the uncompressed archive of a stored layer.
    pub(crate) fn open_layer(&self, chain_id: &Digest) -> Result<LayerReader> {
        LayerReader::open(&self.recipe_path(chain_id), &self.layer_path(chain_id))
    }

    /// Returns the chain id of a stored layer with this content.
    pub(crate) fn find_layer(&self, diff_id: Digest) -> Option<Digest> {
        let places: Vec<Digest> = self.read(|index| {
            let layers = index.images.values().flat_map(|record| &record.layers);
            layers
                .filter(|layer| layer.diff_id == diff_id)
                .map(|layer| layer.chain_id)
                .collect()
        });
        places
            .into_iter()
            .find(|chain_id| self.layer_bytes(chain_id).is_some())
    }

    /// Unpacks a blob of limited size to a temporary folder.
    pub(crate) fn stage_blob(
        &self,
        object: &str,
        blob: impl Read + Send,
        budget: &Budget,
    ) -> Result<StagedBlob> {
        let mut blob = HashingReader::new(blob);
        let layer = match self.stage(object, &mut blob, budget) {
            Err(Error::Invalid { fault, .. }) => Err(fault),
            staged => Ok(staged?),
        };
        io::copy(&mut blob, &mut io::sink()).map_err(|error| read_error(object, error))?;
        Ok(StagedBlob {
            digest: blob.digest(),
            size: blob.bytes,
            layer,
        })
    }

    /// Unpacks an archive to a temporary folder.
    pub(crate) fn stage_layer(
        &self,
        object: &str,
        source: impl Read + Send,
        budget: &Budget,
    ) -> Result<StagedLayer> {
        self.stage(object, &mut HashingReader::new(source), budget)
    }

    fn stage(
        &self,
        object: &str,
        source: &mut HashingReader<impl Read + Send>,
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
        let (format, data) = sniff(&mut *source).map_err(|error| read_error(object, error))?;
        let data = format
            .decoder(data)
            .map_err(|error| read_error(object, error))?;
        // Without compression, the digest of the source is the diff id.
        let mut hasher = format.is_compressed().then(Hasher::default);
        let (sender, receiver) = sync_channel(CHUNKS_MAX);
        let (bytes, implied) = std::thread::scope(|scope| {
            scope.spawn(|| read_ahead(data, &mut hasher, budget, sender));
            let tar = ChunkReader::new(receiver.into_iter());
            unpack(object, tar, &tree, &temp.path().join(RECIPE), budget)
        })?;
        Ok(StagedLayer {
            temp,
            diff_id: hasher.map_or_else(|| source.digest(), Hasher::finish),
            bytes,
            implied,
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
fn read_ahead(
    mut reader: impl Read,
    hasher: &mut Option<Hasher>,
    budget: &Budget,
    sender: SyncSender<io::Result<Bytes>>,
) {
    loop {
        let mut chunk = Vec::with_capacity(CHUNK_BYTES);
        let result = reader
            .by_ref()
            .take(CHUNK_BYTES as u64)
            .read_to_end(&mut chunk);
        if let Some(hasher) = hasher {
            hasher.update(&chunk);
        }
        if let Err(fault) = budget.take_bytes(chunk.len() as u64) {
            let _ = sender.send(Err(io::Error::other(fault)));
            return;
        }
        // Data before an error is still sent, because unpacking it may reveal an earlier error.
        if sender.send(Ok(chunk.into())).is_err() || matches!(result, Ok(0)) {
            return;
        }
        if let Err(error) = result {
            let _ = sender.send(Err(error));
            return;
        }
    }
}
