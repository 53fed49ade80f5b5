//! Receives a folder of the client with `FileSync.DiffCopy`.
//!
//! ```text
//! client: STAT … STAT, empty STAT        DATA … empty DATA (for each file)        FIN
//! node:                           REQ …                                     FIN
//! ```

use super::grpc::{self, Messages};
use super::messages::{Packet, Stat};
use super::session::Session;
use builder::{Download, Entry, EntryKind, Error, Wanted};
use bytes::Bytes;
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::PathBuf;
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::Status;

// Kinds of packets.
const STAT: i32 = 0;
const REQUEST: i32 = 1;
const DATA: i32 = 2;
const FINISH: i32 = 3;
const ERROR: i32 = 4;

// Bits of Go's `FileMode`.
const DIR: u32 = 1 << 31;
const SYMLINK: u32 = 1 << 27;
const DEVICE: u32 = 1 << 26;
const FIFO: u32 = 1 << 25;
const CHAR_DEVICE: u32 = 1 << 21;
/// Go's bits for setuid, setgid and sticky, with those of Linux.
const SPECIAL_BITS: [(u32, u32); 3] = [(1 << 23, 0o4000), (1 << 22, 0o2000), (1 << 20, 0o1000)];

/// Runs calls to the client from a build's threads.
#[derive(Clone)]
pub(super) struct Blocking {
    pub runtime: Handle,
    pub cancel: CancellationToken,
}

impl Blocking {
    pub fn wait<T>(&self, call: impl Future<Output = Result<T, Status>>) -> builder::Result<T> {
        let result = self.runtime.block_on(self.cancel.run_until_cancelled(call));
        let result = result.ok_or(Error::Cancelled)?;
        result.map_err(|status| Error::Host(status.message().into()))
    }
}

pub(super) struct DiffCopy {
    blocking: Blocking,
    /// Holds at most the requests and the end.
    outgoing: mpsc::UnboundedSender<Bytes>,
    incoming: Messages,
    piece: Bytes,
}

fn headers(wanted: &Wanted<'_>) -> Vec<(&'static str, String)> {
    let folder = [wanted.folder.to_owned()];
    let mut headers = Vec::new();
    for (name, marker, values) in [
        ("dir-name", "dir-name-encoded", &folder[..]),
        ("followpaths", "followpaths-encoded", wanted.paths),
        (
            "exclude-patterns",
            "exclude-patterns-encoded",
            wanted.excludes,
        ),
    ] {
        // Only where a header can't hold the text: earlier clients don't decode, and would exclude nothing.
        let is_plain = |value: &String| value.bytes().all(|byte| matches!(byte, b' '..=b'~'));
        let encodes = !values.iter().all(is_plain);
        headers.extend(encodes.then(|| (marker, "1".to_owned())));
        headers.extend(values.iter().map(|value| match encodes {
            true => (
                name,
                form_urlencoded::byte_serialize(value.as_bytes()).collect(),
            ),
            false => (name, value.clone()),
        }));
    }
    headers
}

impl DiffCopy {
    pub fn open(
        session: &Session,
        blocking: Blocking,
        wanted: &Wanted<'_>,
    ) -> builder::Result<Self> {
        let headers = headers(wanted);
        let (outgoing, queue) = mpsc::unbounded_channel();
        let body = grpc::request_body(UnboundedReceiverStream::new(queue));
        let call = session.call("moby.filesync.v1.FileSync/DiffCopy", &headers, body);
        Ok(Self {
            incoming: blocking.wait(call)?,
            blocking,
            outgoing,
            piece: Bytes::new(),
        })
    }

    fn send(&self, kind: i32, positions: &[u32]) {
        let packet = |position: &u32| Packet {
            kind,
            position: *position,
            ..Packet::default()
        };
        let packets = positions
            .iter()
            .flat_map(|position| grpc::encode(&packet(position)));
        // If the call has ended, the next read fails.
        let _ = self.outgoing.send(packets.collect());
    }

    fn receive(&mut self, kind: i32) -> builder::Result<Packet> {
        let packet: Packet = self.blocking.wait(self.incoming.one())?;
        match packet.kind {
            ERROR => Err(Error::Host(format!(
                "the client can't send its files: {}",
                String::from_utf8_lossy(&packet.data)
            ))),
            other if other != kind => Err(Error::Host(format!(
                "the client has sent a packet of kind {other} instead of {kind}"
            ))),
            _ => Ok(packet),
        }
    }
}

impl Download for DiffCopy {
    fn entry(&mut self) -> builder::Result<Option<Entry>> {
        Ok(self.receive(STAT)?.stat.map(entry))
    }

    fn request(&mut self, positions: Vec<u32>) {
        if !positions.is_empty() {
            self.send(REQUEST, &positions);
        }
    }

    fn piece(&mut self) -> builder::Result<(u32, &[u8])> {
        let packet = self.receive(DATA)?;
        self.piece = packet.data;
        Ok((packet.position, &self.piece))
    }

    fn finish(&mut self) -> builder::Result<()> {
        self.send(FINISH, &[0]);
        self.receive(FINISH)?;
        self.blocking.wait(self.incoming.next::<()>()).map(drop)
    }
}

fn entry(mut stat: Stat) -> Entry {
    let path = |bytes: &[u8]| PathBuf::from(OsStr::from_bytes(bytes));
    let has = |bit: u32| stat.mode & bit != 0;
    let (major, minor) = (stat.major.unsigned_abs(), stat.minor.unsigned_abs());
    let special = SPECIAL_BITS.iter().filter(|(bit, _)| has(*bit));
    Entry {
        path: path(&stat.path),
        kind: match () {
            () if has(DIR) => EntryKind::Dir,
            () if has(SYMLINK) => EntryKind::Symlink(path(&stat.link)),
            () if has(FIFO) => EntryKind::Fifo,
            () if has(CHAR_DEVICE) => EntryKind::CharDevice(major, minor),
            () if has(DEVICE) => EntryKind::BlockDevice(major, minor),
            () if stat.link.is_empty() => EntryKind::File,
            () => EntryKind::HardLink(path(&stat.link)),
        },
        mode: special.fold(stat.mode & 0o777, |mode, (_, bit)| mode | bit),
        bytes: stat.bytes.unsigned_abs(),
        modified_ns: stat.modified_ns,
        capability: stat.xattrs.remove(builder::CAPABILITY),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_patterns_that_no_header_can_hold_are_encoded() {
        let sent = |pattern: &str| {
            let all = headers(&Wanted {
                folder: "context",
                paths: &[],
                excludes: &[pattern.to_owned()],
            });
            let lines = all[1..]
                .iter()
                .map(|(name, text)| format!("{name}: {text}"));
            lines.collect::<Vec<_>>()
        };
        assert_eq!(sent("my keys/*"), ["exclude-patterns: my keys/*"]);
        assert_eq!(
            sent("ü x"),
            ["exclude-patterns-encoded: 1", "exclude-patterns: %C3%BC+x"]
        );
    }
}
