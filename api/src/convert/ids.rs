//! Ids in protobuf: 16 bytes, big-endian.

use crate::model::{ClusterId, CopyId, NetworkId, NodeId, PayloadId, ServiceId, TaskId};
use crate::wire::{self, ConvertError, FieldName, Problem, ProtoField};
use bytes::{Bytes, BytesMut};
use std::cell::RefCell;

/// Size in bytes of a buffer for 32 ids. Its memory is freed after the last of them.
const BUFFER: usize = 512;

thread_local! {
    /// Buffer for the thread's next ids. Separate allocations, two for each id, took a tenth of the time in which the
    /// scheduler places a million tasks.
    static IDS: RefCell<BytesMut> = RefCell::new(BytesMut::with_capacity(BUFFER));
}

/// Returns the bytes of an id for a protobuf field.
#[must_use]
pub fn id_bytes(id: u128) -> Bytes {
    IDS.with_borrow_mut(|ids| {
        if ids.capacity() < size_of_val(&id) {
            *ids = BytesMut::with_capacity(BUFFER);
        }
        ids.extend_from_slice(&id.to_be_bytes());
        ids.split().freeze()
    })
}

macro_rules! reader {
    ($($(#[$doc:meta])* $function:ident => $id:ident),+ $(,)?) => {$(
        $(#[$doc])*
        ///
        /// # Errors
        /// The id does not have 16 bytes.
        pub fn $function(bytes: &Bytes) -> Result<$id, ConvertError> {
            wire::read(stringify!($id), "", bytes.clone())
        }

        impl ProtoField<Bytes> for $id {
            fn to_proto(&self) -> Bytes {
                id_bytes(self.0)
            }

            fn from_proto(bytes: Bytes, name: FieldName) -> Result<Self, ConvertError> {
                let id = <[u8; 16]>::try_from(&*bytes);
                let id = id.map_err(|_| name.error(Problem::Id(bytes.len())))?;
                Ok(Self(u128::from_be_bytes(id)))
            }
        }
    )+};
}

reader! {
    /// Reads the id of a cluster from a protobuf field.
    cluster_id => ClusterId,
    /// Reads the id of a node from a protobuf field.
    node_id => NodeId,
    /// Reads the id of a service from a protobuf field.
    service_id => ServiceId,
    /// Reads the id of a task from a protobuf field.
    task_id => TaskId,
    /// Reads the id of a network from a protobuf field.
    network_id => NetworkId,
    /// Reads the id of a secret or a config from a protobuf field.
    payload_id => PayloadId,
    /// Reads the id of a volume's copy from a protobuf field.
    copy_id => CopyId,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_share_buffers_and_keep_their_values() {
        let ids: Vec<Bytes> = (0..1_000).map(id_bytes).collect();
        let are_adjacent = |pair: &[Bytes]| pair[0].as_ptr().wrapping_add(16) == pair[1].as_ptr();
        let buffers = 1 + ids.windows(2).filter(|pair| !are_adjacent(pair)).count();
        assert!(buffers <= 1_000 / 32 + 2, "{buffers}");
        for (id, bytes) in (0..).zip(&ids) {
            assert_eq!(cluster_id(bytes).unwrap(), ClusterId(id));
        }
    }
}
