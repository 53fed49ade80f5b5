//! Conversions between the model and protobuf, and the bytes of the log and of snapshots.
//!
//! `#[derive(Proto)]` writes the conversions of most model types; see [`crate::wire`]. Here are those that check a value
//! or whose protobuf form differs from the model's.
//!
//! The way to protobuf never fails. The way back checks everything, because the bytes may come from a broken or hostile
//! sender: an absent message, an unknown enum number, an id of the wrong length, an invalid port or subnet is a
//! [`ConvertError`] that names the message and the field, never a panic or a silent default.

mod cluster;
mod ids;
mod node;
mod op;
mod payload;
mod record;
mod recovery;
mod service;
mod snapshot;
mod transaction;

#[cfg(test)]
mod corpus;
#[cfg(test)]
mod samples;
#[cfg(test)]
mod tests;

pub use crate::wire::{ConvertError, Problem};
pub use ids::{
    cluster_id, copy_id, id_bytes, network_id, node_id, payload_id, service_id, task_id,
};
pub use snapshot::{decode_tables, encode_tables};
pub use transaction::{decode_transaction, encode_transaction};

use crate::model::Timestamp;
use crate::wire::{FieldName, ProtoField};

/// Converts the number of a protobuf enum.
///
/// # Errors
/// This release doesn't know the number. The error names the enum.
pub fn enumeration<P: TryFrom<i32>>(value: i32) -> Result<P, ConvertError> {
    let unknown = |_| ConvertError::of_enum(std::any::type_name::<P>(), value);
    P::try_from(value).map_err(unknown)
}

impl ProtoField<i64> for Timestamp {
    fn to_proto(&self) -> i64 {
        self.0
    }

    fn from_proto(value: i64, _: FieldName) -> Result<Self, ConvertError> {
        Ok(Self(value))
    }
}
