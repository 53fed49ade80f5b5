//! Byte streams in calls, as blocking readers and writers. A stream without its end marker is an error, so that an
//! interrupted transfer is never taken for a complete one.

use api::Streaming;
use api::proto::{DataChunk, VolumePlace};
use bytes::{Buf, Bytes};
use futures_util::{Stream, StreamExt, future, stream};
use std::io::{self, BufWriter, Read, Write};
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::Status;

/// Maximum size of one message's data.
const CHUNK_BYTES: usize = 512 << 10;
/// Number of messages that a writer may be ahead.
const QUEUE_LEN: usize = 4;
/// Timeout of a request's first message.
const HEADER_BOUND: Duration = Duration::from_secs(20);

/// Messages of a [`ChunkWriter`].
pub type Chunks = ReceiverStream<Result<DataChunk, Status>>;

/// Reader of a received stream, for a blocking thread.
pub struct ChunkReader {
    stream: Streaming<DataChunk>,
    current: DataChunk,
    runtime: Handle,
    cancel: CancellationToken,
}

impl ChunkReader {
    /// Wraps a stream. Call it in the runtime.
    #[must_use]
    pub fn new(stream: Streaming<DataChunk>) -> Self {
        Self {
            stream,
            current: DataChunk::default(),
            runtime: Handle::current(),
            cancel: CancellationToken::new(),
        }
    }

    /// Returns a token that makes all reads fail.
    #[must_use]
    pub fn canceller(&self) -> CancellationToken {
        self.cancel.clone()
    }
}

impl Read for ChunkReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.current.data.is_empty() && !self.current.end {
            let next = self
                .runtime
                .block_on(self.cancel.run_until_cancelled(self.stream.message()));
            self.current = next
                .transpose()
                .map_err(io::Error::other)?
                .flatten()
                .ok_or_else(interrupted)?;
        }
        let count = self.current.data.len().min(buffer.len());
        self.current.data.copy_to_slice(&mut buffer[..count]);
        Ok(count)
    }
}

/// Writer of a stream, for a blocking thread. Each write becomes a message.
pub struct ChunkWriter(mpsc::Sender<Result<DataChunk, Status>>);

impl ChunkWriter {
    /// Returns a writer and its messages.
    #[must_use]
    pub fn new() -> (Self, Chunks) {
        let (sender, chunks) = mpsc::channel(QUEUE_LEN);
        (Self(sender), ReceiverStream::new(chunks))
    }

    /// Runs `write` with a buffer, for writers of small pieces.
    ///
    /// # Errors
    /// The error of `write`, or of the stream.
    pub fn buffered(
        &mut self,
        write: impl FnOnce(&mut dyn Write) -> io::Result<()>,
    ) -> io::Result<()> {
        let mut buffered = BufWriter::with_capacity(CHUNK_BYTES / 2, self);
        write(&mut buffered)?;
        buffered.flush()
    }

    /// Ends the stream with its marker, or with an error.
    pub fn finish(self, result: Result<(), Status>) {
        // Fails if the receiver has gone.
        let _ = self.0.blocking_send(result.map(|()| DataChunk {
            end: true,
            ..DataChunk::default()
        }));
    }
}

impl Write for ChunkWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let bytes = &bytes[..bytes.len().min(CHUNK_BYTES)];
        let chunk = DataChunk {
            data: Bytes::copy_from_slice(bytes),
            ..DataChunk::default()
        };
        self.0.blocking_send(Ok(chunk)).map_err(|_| interrupted())?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn interrupted() -> io::Error {
    io::Error::other(Status::unavailable("the transfer was interrupted"))
}

/// Runs `write` on a blocking thread, and returns its output.
pub fn produce(write: impl FnOnce(&mut ChunkWriter) -> io::Result<()> + Send + 'static) -> Chunks {
    let (mut writer, chunks) = ChunkWriter::new();
    tokio::task::spawn_blocking(move || {
        let result = write(&mut writer);
        writer.finish(result.map_err(|error| status_of(&error)));
    });
    chunks
}

/// Returns the error of the call if a stream has caused this one.
#[must_use]
pub fn stream_error(error: &io::Error) -> Option<&Status> {
    error.get_ref()?.downcast_ref()
}

/// Returns the status of a failed transfer. Errors of files are `FailedPrecondition`, since a retry doesn't help.
#[must_use]
pub fn status_of(error: &io::Error) -> Status {
    stream_error(error)
        .cloned()
        .unwrap_or_else(|| Status::failed_precondition(error.to_string()))
}

/// Returns the first message of a request about a volume or project files.
#[must_use]
pub fn header(name: &str, node: &str) -> DataChunk {
    let place = VolumePlace {
        name: name.to_owned(),
        node: node.to_owned(),
        from: String::new(),
    };
    DataChunk {
        place: Some(place),
        ..DataChunk::default()
    }
}

/// Returns a request with a first message and a body. An error of the body ends the request without its marker.
pub fn request(
    first: DataChunk,
    body: impl Stream<Item = Result<DataChunk, Status>> + Send + 'static,
) -> impl Stream<Item = DataChunk> + Send + 'static {
    stream::iter([first]).chain(body.scan((), |(), chunk| future::ready(chunk.ok())))
}

/// Reads the first message of a request. Returns its place and `is_final`.
///
/// # Errors
/// If none arrives in time, or it names nothing.
pub async fn read_header(input: &mut Streaming<DataChunk>) -> Result<(VolumePlace, bool), Status> {
    let first = tokio::time::timeout(HEADER_BOUND, input.message())
        .await
        .unwrap_or(Ok(None))?;
    first
        .and_then(|first| Some((first.place?, first.is_final)))
        .ok_or_else(|| {
            Status::invalid_argument("the first message has to name the volume or the files")
        })
}
