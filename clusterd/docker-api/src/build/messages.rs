//! The messages of BuildKit's protocol, with only the fields that are used here. `()` stands for an empty message.

use bytes::Bytes;
use prost::Message;
use std::collections::BTreeMap;
use std::time::{SystemTime, UNIX_EPOCH};

/// Any message whose first field is a name or id.
#[derive(Clone, Message)]
pub(super) struct Name {
    #[prost(string, tag = "1")]
    pub name: String,
}

/// Any message whose first field is data.
#[derive(Clone, Message)]
pub(super) struct Data {
    #[prost(bytes = "bytes", tag = "1")]
    pub data: Bytes,
}

#[derive(Clone, Message)]
pub(super) struct Timestamp {
    #[prost(int64, tag = "1")]
    pub seconds: i64,
    #[prost(int32, tag = "2")]
    pub nanos: i32,
}

impl From<SystemTime> for Timestamp {
    fn from(time: SystemTime) -> Self {
        let time = time.duration_since(UNIX_EPOCH).unwrap_or_default();
        Self {
            seconds: time.as_secs().cast_signed(),
            nanos: time.subsec_nanos().cast_signed(),
        }
    }
}

/// `google.rpc.Status`.
#[derive(Clone, Message)]
pub(super) struct RpcStatus {
    #[prost(int32, tag = "1")]
    pub code: i32,
    #[prost(string, tag = "2")]
    pub message: String,
    #[prost(message, repeated, tag = "3")]
    pub details: Vec<Detail>,
}

/// `google.protobuf.Any`.
#[derive(Clone, Message)]
pub(super) struct Detail {
    #[prost(string, tag = "1")]
    pub type_url: String,
    #[prost(bytes = "bytes", tag = "2")]
    pub value: Bytes,
}

// moby.buildkit.v1.Control

#[derive(Clone, Message)]
pub(super) struct Workers {
    #[prost(message, repeated, tag = "1")]
    pub workers: Vec<Worker>,
}

#[derive(Clone, Message)]
pub(super) struct Worker {
    #[prost(string, tag = "1")]
    pub id: String,
    #[prost(btree_map = "string, string", tag = "2")]
    pub labels: BTreeMap<String, String>,
    #[prost(message, repeated, tag = "3")]
    pub platforms: Vec<Platform>,
}

#[derive(Clone, Message)]
pub(super) struct Platform {
    #[prost(string, tag = "1")]
    pub architecture: String,
    #[prost(string, tag = "2")]
    pub os: String,
}

#[derive(Clone, Message)]
pub(super) struct SolveRequest {
    #[prost(string, tag = "1")]
    pub id: String,
    #[prost(message, optional, tag = "2")]
    pub definition: Option<Definition>,
    /// The first exporter, which is the only one from older clients.
    #[prost(string, tag = "3")]
    pub exporter: String,
    #[prost(btree_map = "string, string", tag = "4")]
    pub exporter_options: BTreeMap<String, String>,
    #[prost(string, tag = "5")]
    pub session: String,
    #[prost(string, tag = "6")]
    pub frontend: String,
    #[prost(btree_map = "string, string", tag = "7")]
    pub options: BTreeMap<String, String>,
    #[prost(btree_map = "string, message", tag = "10")]
    pub inputs: BTreeMap<String, Definition>,
    /// Encoded rules for the build's sources.
    #[prost(bytes = "vec", tag = "12")]
    pub policy: Vec<u8>,
    #[prost(message, repeated, tag = "13")]
    pub exporters: Vec<Name>,
    /// Session that decides which sources the build may use.
    #[prost(string, tag = "15")]
    pub policy_session: String,
}

#[derive(Clone, Message)]
pub(super) struct SolveResponse {
    #[prost(btree_map = "string, string", tag = "1")]
    pub exported: BTreeMap<String, String>,
}

#[derive(Clone, Message)]
pub(super) struct Progress {
    #[prost(message, repeated, tag = "1")]
    pub vertexes: Vec<Vertex>,
    #[prost(message, repeated, tag = "2")]
    pub transfers: Vec<VertexStatus>,
    #[prost(message, repeated, tag = "3")]
    pub logs: Vec<VertexLog>,
}

#[derive(Clone, Message)]
pub(super) struct Vertex {
    #[prost(string, tag = "1")]
    pub digest: String,
    #[prost(string, tag = "3")]
    pub name: String,
    #[prost(bool, tag = "4")]
    pub cached: bool,
    #[prost(message, optional, tag = "5")]
    pub started: Option<Timestamp>,
    #[prost(message, optional, tag = "6")]
    pub completed: Option<Timestamp>,
    #[prost(string, tag = "7")]
    pub error: String,
}

#[derive(Clone, Message)]
pub(super) struct VertexStatus {
    #[prost(string, tag = "1")]
    pub id: String,
    #[prost(string, tag = "2")]
    pub vertex: String,
    #[prost(int64, tag = "4")]
    pub current: i64,
    #[prost(int64, tag = "5")]
    pub total: i64,
    #[prost(message, optional, tag = "6")]
    pub at: Option<Timestamp>,
    #[prost(message, optional, tag = "7")]
    pub started: Option<Timestamp>,
    #[prost(message, optional, tag = "8")]
    pub completed: Option<Timestamp>,
}

#[derive(Clone, Message)]
pub(super) struct VertexLog {
    #[prost(string, tag = "1")]
    pub vertex: String,
    #[prost(message, optional, tag = "2")]
    pub at: Option<Timestamp>,
    /// 1 for standard output, 2 for standard error.
    #[prost(int64, tag = "3")]
    pub stream: i64,
    #[prost(bytes = "bytes", tag = "4")]
    pub data: Bytes,
}

#[derive(Clone, Message)]
pub(super) struct PruneRequest {
    #[prost(string, repeated, tag = "1")]
    pub filters: Vec<String>,
    #[prost(bool, tag = "2")]
    pub all: bool,
    #[prost(int64, tag = "3")]
    pub unused_ns: i64,
    #[prost(int64, tag = "4")]
    pub reserved_bytes: i64,
    #[prost(int64, tag = "5")]
    pub used_bytes_max: i64,
    #[prost(int64, tag = "6")]
    pub free_bytes_min: i64,
}

#[derive(Clone, Message)]
pub(super) struct UsageRequest {
    #[prost(string, repeated, tag = "1")]
    pub filters: Vec<String>,
    #[prost(int64, tag = "2")]
    pub unused_ns: i64,
}

#[derive(Clone, Message)]
pub(super) struct Usage {
    #[prost(message, repeated, tag = "1")]
    pub records: Vec<UsageRecord>,
}

#[derive(Clone, Message)]
pub(super) struct UsageRecord {
    #[prost(string, tag = "1")]
    pub id: String,
    #[prost(bool, tag = "2")]
    pub mutable: bool,
    #[prost(bool, tag = "3")]
    pub in_use: bool,
    #[prost(int64, tag = "4")]
    pub bytes: i64,
    #[prost(message, optional, tag = "6")]
    pub created_at: Option<Timestamp>,
    #[prost(message, optional, tag = "7")]
    pub used_at: Option<Timestamp>,
    #[prost(string, tag = "9")]
    pub description: String,
    #[prost(string, tag = "10")]
    pub kind: String,
    #[prost(bool, tag = "11")]
    pub shared: bool,
}

// moby.buildkit.v1.frontend.LLBBridge

#[derive(Clone, Message)]
pub(super) struct Pong {
    #[prost(message, repeated, tag = "1")]
    pub capabilities: Vec<Capability>,
}

#[derive(Clone, Message)]
pub(super) struct Capability {
    #[prost(string, tag = "1")]
    pub id: String,
    #[prost(bool, tag = "2")]
    pub enabled: bool,
}

#[derive(Clone, Message)]
pub(super) struct FrontendRequest {
    #[prost(string, tag = "2")]
    pub frontend: String,
    #[prost(btree_map = "string, string", tag = "3")]
    pub options: BTreeMap<String, String>,
    #[prost(btree_map = "string, message", tag = "13")]
    pub inputs: BTreeMap<String, Definition>,
}

#[derive(Clone, Message)]
pub(super) struct FrontendResponse {
    #[prost(message, optional, tag = "3")]
    pub result: Option<FrontendResult>,
}

#[derive(Clone, Message)]
pub(super) struct FrontendResult {
    #[prost(message, optional, tag = "3")]
    pub reference: Option<Reference>,
}

#[derive(Clone, Message)]
pub(super) struct Reference {
    #[prost(string, tag = "1")]
    pub id: String,
    #[prost(message, optional, tag = "2")]
    pub definition: Option<Definition>,
}

#[derive(Clone, Message)]
pub(super) struct ReturnRequest {
    #[prost(message, optional, tag = "2")]
    pub error: Option<RpcStatus>,
}

/// A graph of encoded [`Op`]s, with an entry of metadata for the digest of each.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Definition {
    #[prost(bytes = "bytes", repeated, tag = "1")]
    pub ops: Vec<Bytes>,
    #[prost(btree_map = "string, message", tag = "2")]
    pub metadata: BTreeMap<String, ()>,
}

#[derive(Clone, Message)]
pub(super) struct Op {
    #[prost(message, repeated, tag = "1")]
    pub inputs: Vec<Name>,
    #[prost(message, optional, tag = "3")]
    pub source: Option<Name>,
}

// Services of the client

#[derive(Clone, Message)]
pub(super) struct Credentials {
    #[prost(string, tag = "1")]
    pub username: String,
    #[prost(string, tag = "2")]
    pub secret: String,
}

/// A message of `FileSync.DiffCopy`.
#[derive(Clone, Message)]
pub(super) struct Packet {
    #[prost(int32, tag = "1")]
    pub kind: i32,
    #[prost(message, optional, tag = "2")]
    pub stat: Option<Stat>,
    #[prost(uint32, tag = "3")]
    pub position: u32,
    #[prost(bytes = "bytes", tag = "4")]
    pub data: Bytes,
}

/// A file. Its texts need not be UTF-8.
#[derive(Clone, Message)]
pub(super) struct Stat {
    #[prost(bytes = "bytes", tag = "1")]
    pub path: Bytes,
    /// Go's `FileMode`.
    #[prost(uint32, tag = "2")]
    pub mode: u32,
    #[prost(int64, tag = "5")]
    pub bytes: i64,
    #[prost(int64, tag = "6")]
    pub modified_ns: i64,
    #[prost(bytes = "bytes", tag = "7")]
    pub link: Bytes,
    #[prost(int64, tag = "8")]
    pub major: i64,
    #[prost(int64, tag = "9")]
    pub minor: i64,
    #[prost(btree_map = "string, bytes", tag = "10")]
    pub xattrs: BTreeMap<String, Vec<u8>>,
}
