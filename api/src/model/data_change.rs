//! Effects of a change on the data of services, or on its protection.

use super::{NodeId, ServiceId};
use crate::wire::Proto;

/// An effect that the change's user is told. As a record, it is a finding while it lasts, and needs
/// [`LEVEL_0_4`](super::LEVEL_0_4).
#[derive(Debug, Clone, PartialEq, Eq, Proto)]
pub struct DataChange {
    /// Type of the effect.
    pub kind: DataChangeKind,
    /// Name of the volume, path of the folder, or [`unnamed_name`](super::unnamed_name).
    pub data: String,
    /// A service that has mounted the data.
    pub service: ServiceId,
    /// Name of that service.
    pub service_name: String,
    /// Stack of that service.
    pub stack: Option<String>,
    /// Path of the data in its containers; empty if it is unknown.
    pub path: String,
    /// Description for users.
    pub text: String,
    /// Former limits of a port or a route that was opened.
    pub limits: Option<ClientLimits>,
}

/// Conditions that the clients of a published port or a route have to meet.
#[derive(Debug, Clone, Default, PartialEq, Eq, Proto)]
pub struct ClientLimits {
    /// Subnets of the clients; empty for all.
    pub allow: Vec<String>,
    /// A password is required.
    pub basic_auth: bool,
    /// Another service checks each request.
    pub forward_auth: bool,
    /// The only address that accepts a port; empty for all.
    pub host_ip: String,
}

/// Type of a [`DataChange`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Proto)]
pub enum DataChangeKind {
    /// A service that continues has other data at the same path, or none.
    Replaced,
    /// No service mounts the data any more.
    Unmounted,
    /// A volume without a name is set aside.
    SetAside,
    /// A volume without a name is deleted with its service.
    Deleted,
    /// Data that is still written gets no more backups.
    NoBackup,
    /// The same for standby copies.
    NoStandby,
    /// The services of the data can no longer continue on a standby, or not by themselves.
    NoFailover,
    /// A port or a route admits more clients. `data` is a text such as `port 80/tcp`, or the URL.
    Opened,
    /// New replicas get other copies than the one with the data.
    Split,
    /// A new image declares its volume at `path`, where the data isn't mounted.
    Bypassed,
    /// A database keeps its backups, but loses `point_in_time`.
    NoArchive,
    /// Backups are deleted sooner. The effect is never stored as a record.
    LessRetention,
}

impl DataChangeKind {
    /// Returns the feature level that a record of this kind needs.
    #[must_use]
    pub fn level(self) -> u32 {
        if self <= Self::NoFailover {
            super::LEVEL_0_4
        } else {
            super::LEVEL_0_5
        }
    }
}

impl DataChange {
    /// Returns the name of its record.
    #[must_use]
    pub fn record_name(&self) -> String {
        let kind = crate::proto::DataChangeKind::from(self.kind) as i32;
        format!("{kind} {} {}", self.service, self.data)
    }
}

/// An unused copy of a volume that a user keeps on purpose. As a record, it needs [`LEVEL_0_5`](super::LEVEL_0_5).
#[derive(Debug, Clone, PartialEq, Eq, Proto)]
pub struct KeptCopy {
    /// Node that has the copy.
    pub node: NodeId,
    /// Name of the copy on that node.
    pub volume: String,
}
