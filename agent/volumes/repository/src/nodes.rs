//! Converts between the entries of a folder and the nodes of restic's trees.

use std::ffi::OsStr;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use nix::sys::stat::FileStat;
use rustic_core::jiff::Timestamp;
use rustic_core::repofile::{Metadata, Node, NodeType};
use serde::Deserialize;
use serde_json::json;
use volume_data::tree::{Attributes, Entry, Kind};

// restic stores modes as Go's `fs.FileMode`.
const GO_FOLDER: u32 = 1 << 31;
const GO_SYMLINK: u32 = 1 << 27;
const GO_DEVICE: u32 = 1 << 26;
const GO_FIFO: u32 = 1 << 25;
const GO_CHAR_DEVICE: u32 = 1 << 21;
const GO_SPECIAL_BITS: [(u32, u32); 3] = [
    (libc::S_ISUID, 1 << 23),
    (libc::S_ISGID, 1 << 22),
    (libc::S_ISVTX, 1 << 20),
];

pub fn from_entry(name: &OsStr, entry: Entry, stat: &FileStat) -> io::Result<Node> {
    let Attributes {
        uid,
        gid,
        mode,
        mtime,
        xattrs,
    } = entry.attributes;
    let (kind, go_kind, size) = match entry.kind {
        Kind::Folder => (NodeType::Dir, GO_FOLDER, 0),
        Kind::File { size } => (NodeType::File, 0, size),
        Kind::Symlink(target) => {
            let target = Path::new(OsStr::from_bytes(&target));
            (NodeType::from_link(target), GO_SYMLINK, 0)
        }
        Kind::Fifo => (NodeType::Fifo, GO_FIFO, 0),
        Kind::CharDevice(device) => (NodeType::Chardev { device }, GO_DEVICE | GO_CHAR_DEVICE, 0),
        Kind::BlockDevice(device) => (NodeType::Dev { device }, GO_DEVICE, 0),
        Kind::HardLink(_) => unreachable!("an inode doesn't describe itself as a link"),
    };
    let special = GO_SPECIAL_BITS.iter().filter(|(unix, _)| mode & unix != 0);
    let mut meta = Metadata {
        mode: Some(special.fold(go_kind | mode & 0o777, |mode, (_, go)| mode | go)),
        mtime: Some(timestamp(mtime)),
        atime: Some(timestamp(mtime)),
        uid: Some(uid),
        gid: Some(gid),
        size,
        ..Metadata::default()
    };
    if kind != NodeType::Dir {
        meta.ctime = Some(timestamp((stat.st_ctime, stat.st_ctime_nsec as u32)));
        meta.inode = stat.st_ino;
        #[allow(clippy::useless_conversion, reason = "32 bits on arm64")]
        let links = u64::from(stat.st_nlink);
        meta.links = links;
        // The number can change at a reboot, and only hard links need it.
        meta.device_id = if links > 1 { stat.st_dev } else { 0 };
    }
    for (name, value) in xattrs {
        let name = String::from_utf8(name)
            .map_err(|_| io::Error::other("the name of an extended attribute is not UTF-8"))?;
        // rustic_core doesn't export the type of an attribute.
        let attribute = Deserialize::deserialize(json!({"name": name, "value": null}))?;
        let attributes = &mut meta.extended_attributes;
        attributes.push(attribute);
        attributes.last_mut().expect("just pushed").value = Some(value);
    }
    Ok(Node::new_node(name, kind, meta))
}

/// Returns a folder above the saved ones, such as `/volumes`.
pub fn ancestor(name: &OsStr) -> Node {
    let meta = Metadata {
        mode: Some(GO_FOLDER | 0o755),
        mtime: Some(Timestamp::UNIX_EPOCH),
        atime: Some(Timestamp::UNIX_EPOCH),
        ..Metadata::default()
    };
    Node::new_node(name, NodeType::Dir, meta)
}

/// Returns the file for a stream. Its size is entered when the stream has ended.
pub fn stream(name: &OsStr, time: Timestamp) -> Node {
    let meta = Metadata {
        mode: Some(0o600),
        mtime: Some(time),
        atime: Some(time),
        ctime: Some(time),
        links: 1,
        ..Metadata::default()
    };
    Node::new_node(name, NodeType::File, meta)
}

/// Returns `None` for a socket.
pub fn to_entry(path: Vec<u8>, node: &Node) -> Option<Entry> {
    let meta = &node.meta;
    let kind = match &node.node_type {
        NodeType::Dir => Kind::Folder,
        NodeType::File => Kind::File { size: meta.size },
        link @ NodeType::Symlink { .. } => {
            Kind::Symlink(link.to_link().as_os_str().as_bytes().to_vec())
        }
        NodeType::Fifo => Kind::Fifo,
        NodeType::Chardev { device } => Kind::CharDevice(*device),
        NodeType::Dev { device } => Kind::BlockDevice(*device),
        NodeType::Socket => return None,
    };
    let go_mode = meta.mode.unwrap_or_default();
    let special = GO_SPECIAL_BITS.iter().filter(|(_, go)| go_mode & go != 0);
    let nanos = meta.mtime.unwrap_or_default().as_nanosecond();
    let xattrs = meta.extended_attributes.iter().map(|attribute| {
        let value = attribute.value.clone().unwrap_or_default();
        (attribute.name.clone().into_bytes(), value)
    });
    let attributes = Attributes {
        uid: meta.uid.unwrap_or_default(),
        gid: meta.gid.unwrap_or_default(),
        mode: special.fold(go_mode & 0o777, |mode, (unix, _)| mode | unix),
        mtime: (
            nanos.div_euclid(1_000_000_000) as i64,
            nanos.rem_euclid(1_000_000_000) as u32,
        ),
        xattrs: xattrs.collect(),
    };
    Some(Entry {
        path,
        kind,
        attributes,
    })
}

/// Limits the time to the years 1 to 9999, which restic can read.
fn timestamp((seconds, nanos): (i64, u32)) -> Timestamp {
    let seconds = seconds.clamp(-62_135_596_800, Timestamp::MAX.as_second() - 1);
    Timestamp::new(seconds, nanos.cast_signed()).unwrap_or_default()
}
