//! A repository in a folder of another machine.
//!
//! The process sends the calls of its storage over a socket, and [`serve`] performs them on the
//! folder. A message is a header in JSON and a body, each after its length.

use message::Command;
use std::io::{self, BufWriter, Read, Write};
use std::ops::Range;
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::sync::{Condvar, Mutex};
use std::time::Duration;

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::error::{ErrorKind, Result};
use crate::store::folder::Folder;
use crate::store::{CHECK_POSITION, CONFIG, FAILED_PACKS, Store, Stored};

/// Number of connections that a process opens at most.
pub const CONNECTIONS_MAX: usize = 8;
/// Limit of a header or a body. Packs are far smaller.
const PART_BYTES_MAX: u64 = 512 << 20;
/// Limit of the header of a call.
const CALL_BYTES_MAX: u64 = 4 << 10;
/// Time without a byte after which the other machine counts as lost.
const SILENCE_MAX: Duration = Duration::from_mins(5);
/// Folders whose files the other side may change. It can only read `config` and `keys`.
const WRITABLE: [&str; 6] = [
    "data",
    "index",
    "locks",
    "snapshots",
    crate::archive::FOLDER,
    FAILED_PACKS,
];

#[derive(Serialize, Deserialize)]
enum Call {
    List(String),
    Read(String, Option<Range<u64>>),
    Write(String),
    Remove(String),
    RemoveDrafts,
    Room,
}

#[derive(Default, Serialize, Deserialize)]
struct Answer {
    files: Vec<Stored>,
    is_missing: bool,
    room: Option<u64>,
}

fn send(output: impl Write, header: &impl Serialize, body: &[Bytes]) -> io::Result<()> {
    let mut output = BufWriter::with_capacity(256 << 10, output);
    for parts in [&[serde_json::to_vec(header)?.into()], body] {
        let bytes: usize = parts.iter().map(Bytes::len).sum();
        output.write_all(&(bytes as u64).to_be_bytes())?;
        parts.iter().try_for_each(|part| output.write_all(part))?;
    }
    output.flush()
}

fn receive_part(input: &mut impl Read, bytes_max: u64) -> io::Result<Vec<u8>> {
    let mut length = [0; 8];
    input.read_exact(&mut length)?;
    let (length, mut part) = (u64::from_be_bytes(length), Vec::new());
    if length > bytes_max {
        return Err(io::Error::other("a message is too large"));
    }
    match input.take(length).read_to_end(&mut part)? as u64 == length {
        true => Ok(part),
        false => Err(io::ErrorKind::UnexpectedEof.into()),
    }
}

fn receive<T: DeserializeOwned>(input: &mut impl Read, header_max: u64) -> io::Result<(T, Bytes)> {
    let header = serde_json::from_slice(&receive_part(input, header_max)?)?;
    Ok((header, receive_part(input, PART_BYTES_MAX)?.into()))
}

/// Performs the calls of one connection on a folder, until the connection fails or ends.
pub fn serve(root: PathBuf, mut input: impl Read, mut output: impl Write) -> io::Result<()> {
    let folder = Folder { root };
    loop {
        let (call, body) = receive(&mut input, CALL_BYTES_MAX)?;
        let mut content = None;
        let answer = perform(&folder, call, body, &mut content);
        send(&mut output, &answer, content.as_slice())?;
    }
}

fn perform(
    folder: &Folder,
    call: Call,
    body: Bytes,
    content: &mut Option<Bytes>,
) -> Result<Answer> {
    let mut answer = Answer::default();
    match call {
        Call::List(path) => answer.files = folder.list(allowed(&path, false)?)?,
        Call::Read(path, range) => {
            *content = folder.read(allowed(&path, false)?, range)?;
            answer.is_missing = content.is_none();
        }
        Call::Write(path) => folder.write(allowed(&path, true)?, vec![body])?,
        Call::Remove(path) => folder.remove(allowed(&path, true)?)?,
        Call::RemoveDrafts => folder.remove_drafts()?,
        Call::Room => answer.room = folder.room(),
    }
    Ok(answer)
}

/// Refuses a path that is no part of a repository.
fn allowed(path: &str, changes: bool) -> Result<&str> {
    if path == CHECK_POSITION {
        return Ok(path);
    }
    let names: Vec<&str> = path.split('/').collect();
    let is_id = |name: &&str| !name.is_empty() && name.bytes().all(|b| b.is_ascii_hexdigit());
    let is_known = match changes {
        true => WRITABLE.contains(&names[0]) && names.len() > 1,
        false => WRITABLE.contains(&names[0]) || [CONFIG, "keys"].contains(&names[0]),
    };
    match is_known && names.len() <= 3 && names[1..].iter().all(is_id) {
        true => Ok(path),
        false => Err(ErrorKind::Denied.error(format!("another node may not use {path:?}"))),
    }
}

/// The side of the process.
pub(crate) struct Relay {
    socket: PathBuf,
    /// One entry for each connection that no call uses, also before it is opened.
    idle: Mutex<Vec<Option<UnixStream>>>,
    returned: Condvar,
}

impl Relay {
    pub fn new(socket: PathBuf) -> Self {
        Self {
            socket,
            idle: Mutex::new((0..CONNECTIONS_MAX).map(|_| None).collect()),
            returned: Condvar::new(),
        }
    }

    fn call(&self, call: &Call, body: &[Bytes]) -> Result<(Answer, Bytes)> {
        const POISONED: &str = "a panic ends the process";
        let idle = self.idle.lock().expect(POISONED);
        let idle = self.returned.wait_while(idle, |idle| idle.is_empty());
        let mut connection = idle.expect(POISONED).pop().flatten();
        let mut exchange = || {
            let mut stream = connection.take().map_or_else(|| self.connect(), Ok)?;
            send(&stream, call, body)?;
            let answer: (Result<Answer>, Bytes) = receive(&mut stream, PART_BYTES_MAX)?;
            connection = Some(stream);
            io::Result::Ok(answer)
        };
        let exchanged = exchange();
        self.idle.lock().expect(POISONED).push(connection);
        self.returned.notify_one();
        let (answer, content) = exchanged.map_err(|error| {
            ErrorKind::Unreachable.error(format!(
                "can't reach the node with the repository's folder ({error}): see {}",
                Command::doctor()
            ))
        })?;
        Ok((answer?, content))
    }

    fn connect(&self) -> io::Result<UnixStream> {
        let stream = UnixStream::connect(&self.socket)?;
        stream.set_read_timeout(Some(SILENCE_MAX))?;
        stream.set_write_timeout(Some(SILENCE_MAX))?;
        Ok(stream)
    }
}

impl Store for Relay {
    fn create(&self) -> Result<()> {
        Err(ErrorKind::Invalid.error("only the node with the folder can create a repository there"))
    }

    fn list(&self, folder: &str) -> Result<Vec<Stored>> {
        Ok(self.call(&Call::List(folder.into()), &[])?.0.files)
    }

    fn read(&self, path: &str, range: Option<Range<u64>>) -> Result<Option<Bytes>> {
        let (answer, content) = self.call(&Call::Read(path.into(), range), &[])?;
        Ok((!answer.is_missing).then_some(content))
    }

    fn write(&self, path: &str, parts: Vec<Bytes>) -> Result<()> {
        self.call(&Call::Write(path.into()), &parts).map(drop)
    }

    fn remove(&self, path: &str) -> Result<()> {
        self.call(&Call::Remove(path.into()), &[]).map(drop)
    }

    fn remove_drafts(&self) -> Result<()> {
        self.call(&Call::RemoveDrafts, &[]).map(drop)
    }

    /// An earlier release closes the connection at this call.
    fn room(&self) -> Option<u64> {
        self.call(&Call::Room, &[]).ok()?.0.room
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::net::UnixListener;

    use super::*;

    #[test]
    fn the_other_side_reaches_the_files_of_the_repository_only() {
        let dir = tempfile::tempdir().unwrap();
        let (root, socket) = (dir.path().join("repository"), dir.path().join("socket"));
        let folder = Folder { root: root.clone() };
        folder.create().unwrap();
        std::fs::write(root.join(CONFIG), "config").unwrap();
        let listener = UnixListener::bind(&socket).unwrap();
        let server = std::thread::spawn(move || {
            let (stream, _) = listener.accept().unwrap();
            serve(root, &stream, &stream)
        });

        let relay = Relay::new(socket);
        let parts = vec!["ab".into(), "cd".into()];
        relay.write("data/0a/0a1b", parts).unwrap();
        assert_eq!(
            relay.read("data/0a/0a1b", Some(1..3)),
            Ok(Some("bc".into()))
        );
        assert_eq!(relay.list("data").unwrap()[0].bytes, 4);
        assert!(relay.room().is_some());
        relay.remove("data/0a/0a1b").unwrap();
        assert_eq!(relay.read("data/0a/0a1b", None), Ok(None));
        for path in ["../socket", "data/../../x", "/x", "", "tmp/0a"] {
            assert_eq!(relay.read(path, None).unwrap_err().kind, ErrorKind::Denied);
        }
        for path in [CONFIG, "keys/0a", "data"] {
            assert_eq!(relay.remove(path).unwrap_err().kind, ErrorKind::Denied);
        }
        drop(relay);
        assert!(server.join().unwrap().is_err());
    }
}
