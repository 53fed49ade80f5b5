//! Checks an uploaded archive while it arrives, and later unpacks it. Neither keeps it in memory.

use api::Streaming;
use api::model::{CHECKOUT_BYTES_MAX, CHECKOUT_FILES_MAX, UPLOAD_BYTES_MAX};
use api::proto::DataChunk;
use flate2::read::GzDecoder;
use rpc::chunks::{ChunkReader, stream_error};
use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File, Permissions};
use std::io::{self, BufWriter, ErrorKind, Read, Seek, Write};
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::Path;
use tonic::Status;
use volume_data::archive::{self, CheckoutLimits};
use volume_data::tar_reader::Fault;
use volume_data::{Meter, spare_bytes};

const GZIP_MAGIC: [u8; 2] = [0x1f, 0x8b];
const TAR_BLOCK_BYTES: usize = 512;
/// A smaller archive may use the disk's reserve, so that a fix can still be deployed.
const SMALL_BYTES: u64 = 4 << 20;

/// An upload as a plain tar archive that has only what a commit could have.
pub(crate) struct Archive {
    /// File without a name, positioned at its start.
    pub file: File,
    pub bytes: u64,
    pub digest: String,
    /// Id that `git archive` has noted.
    pub git_commit: Option<String>,
}

/// Reads an upload into a file on the file system of `folder`.
pub(crate) async fn receive(folder: &Path, input: Streaming<DataChunk>) -> Result<Archive, Status> {
    let folder = folder.to_owned();
    read_on_thread(input, move |input| repack(&folder, input))
        .await
        .map_err(|error| refusal(&error))
}

/// Unpacks a stored archive in `staging`, which then replaces the empty folder `target`. The thread of a cancelled run
/// thus never writes to the checkout of the next one. Returns the paths that lack their content, each with its reason.
pub(crate) async fn unpack(
    input: Streaming<DataChunk>,
    staging: &Path,
    target: &Path,
) -> io::Result<BTreeMap<String, String>> {
    let folder = staging.to_owned();
    let unpacked = read_on_thread(input, move |input| {
        // Missing unless the daemon was killed.
        let _ = fs::remove_dir_all(&folder);
        fs::create_dir(&folder)?;
        fs::set_permissions(&folder, Permissions::from_mode(0o755))?;
        archive::unpack(input, &folder)
            .and_then(|()| super::left_out::find(&folder))
            .inspect_err(|_| drop(fs::remove_dir_all(&folder)))
    });
    let missing = unpacked.await?;
    fs::rename(staging, target)?;
    Ok(missing)
}

/// Runs `read` on a blocking thread. Its input fails once this future is dropped.
async fn read_on_thread<T: Send + 'static>(
    input: Streaming<DataChunk>,
    read: impl FnOnce(ChunkReader) -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    let input = ChunkReader::new(input);
    let _cancels = input.canceller().drop_guard();
    support::task::spawn_blocking(move || read(input))
        .await
        .map_err(io::Error::other)?
}

fn repack(folder: &Path, input: ChunkReader) -> io::Result<Archive> {
    DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(folder)?;
    let mut file = tempfile::tempfile_in(folder)?;
    let mut input = Bounded::new(input);
    let output = Metered {
        file: &file,
        meter: Meter::after_first_bytes(folder),
    };
    let git_commit = copy_files(&mut input, &mut BufWriter::new(Bounded::new(output)))?;
    // The tar of macOS pads its compressed output with zeros.
    io::copy(&mut input, &mut io::sink())?;

    // The node stores a copy.
    let bytes = file.stream_position()?;
    if bytes > spare_bytes(folder)?.max(SMALL_BYTES) {
        return Err(ErrorKind::StorageFull.into());
    }
    file.rewind()?;
    let digest = archive::digest(&file)?;
    file.rewind()?;
    Ok(Archive {
        file,
        bytes,
        digest,
        git_commit,
    })
}

/// Copies the files of a plain or gzipped archive. Returns the id of its commit, if it names one.
fn copy_files(input: &mut dyn Read, output: &mut dyn Write) -> io::Result<Option<String>> {
    let magic = read_start(input, GZIP_MAGIC.len())?;
    if magic.is_empty() {
        return Err(io::Error::new(ErrorKind::InvalidData, "it is empty"));
    }
    let whole = magic.as_slice().chain(input);
    let mut tar: Box<dyn Read> = if magic == GZIP_MAGIC {
        Box::new(Bounded::new(GzDecoder::new(whole)))
    } else {
        Box::new(whole)
    };
    let start = read_start(&mut tar, 2 * TAR_BLOCK_BYTES)?;
    let limits = CheckoutLimits {
        bytes_max: CHECKOUT_BYTES_MAX,
        entries_max: CHECKOUT_FILES_MAX,
    };
    archive::repack_as_checkout(
        &mut start.as_slice().chain(tar),
        output,
        limits,
        rpc::now().0 / 1_000,
    )?;
    Ok(git_commit(&start))
}

fn read_start(input: &mut dyn Read, len: usize) -> io::Result<Vec<u8>> {
    let mut start = Vec::new();
    input.take(len as u64).read_to_end(&mut start)?;
    Ok(start)
}

/// Reads the comment with which `git archive` begins.
fn git_commit(start: &[u8]) -> Option<String> {
    if !start.starts_with(b"pax_global_header\0") {
        return None;
    }
    let records = str::from_utf8(start.get(TAR_BLOCK_BYTES..)?).ok()?;
    let id = records.lines().next()?.split_once(" comment=")?.1;
    id.bytes()
        .all(|byte| byte.is_ascii_hexdigit())
        .then(|| id.to_owned())
}

fn refusal(error: &io::Error) -> Status {
    if let Some(status) = stream_error(error) {
        return status.clone();
    }
    let cause = match error.get_ref().and_then(|inner| inner.downcast_ref()) {
        Some(Fault::NotATar(detail)) => format!("it is no tar archive ({detail})"),
        _ => api::text::printable_within(&error.to_string(), 600),
    };
    match error.kind() {
        ErrorKind::FileTooLarge => Status::out_of_range(format!(
            "the archive is too large: {cause}; leave out what the deploy doesn't need, such as .git and node_modules"
        )),
        ErrorKind::InvalidData | ErrorKind::InvalidInput | ErrorKind::UnexpectedEof => {
            Status::invalid_argument(format!(
                "the archive is refused: {cause}; send only the project's own files, as tar or tar.gz, with curl's --data-binary @FILE"
            ))
        }
        _ => Status::failed_precondition(format!(
            "the leader can't store the archive: {cause}; ask an administrator of the cluster"
        )),
    }
}

/// A reader or a writer that fails after [`UPLOAD_BYTES_MAX`].
struct Bounded<T> {
    inner: T,
    bytes: u64,
}

impl<T> Bounded<T> {
    fn new(inner: T) -> Self {
        Self { inner, bytes: 0 }
    }

    fn count(&mut self, len: usize) -> io::Result<usize> {
        self.bytes += len as u64;
        if self.bytes > UPLOAD_BYTES_MAX {
            let text = format!(
                "with its headers, it has more than {}",
                api::text::bytes(UPLOAD_BYTES_MAX)
            );
            return Err(io::Error::new(ErrorKind::FileTooLarge, text));
        }
        Ok(len)
    }
}

impl<T: Read> Read for Bounded<T> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let len = self.inner.read(buffer)?;
        self.count(len)
    }
}

impl<T: Write> Write for Bounded<T> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let len = self.inner.write(bytes)?;
        self.count(len)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.inner.flush()
    }
}

/// A writer that fails before the disk is full.
struct Metered<'a> {
    file: &'a File,
    meter: Meter,
}

impl Write for Metered<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.meter.take(bytes.len() as u64)?;
        self.file.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
