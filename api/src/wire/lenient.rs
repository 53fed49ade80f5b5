//! Enums that later releases extend, for fields marked `#[proto(with = lenient)]`: an unknown number is read as the
//! default.

use super::{ConvertError, FieldName, ProtoField};

/// Returns the number of the value.
pub fn to_proto<M: ProtoField<i32>>(value: &M) -> i32 {
    value.to_proto()
}

/// Reads a value from the protobuf field `name`.
///
/// # Errors
/// None. The signature is that of all conversions.
pub fn from_proto<M: ProtoField<i32> + Default>(
    value: i32,
    name: FieldName,
) -> Result<M, ConvertError> {
    Ok(M::from_proto(value, name).unwrap_or_default())
}

/// Returns a strategy for any value.
#[cfg(test)]
pub fn sample<M: super::Sample>() -> proptest::strategy::BoxedStrategy<M> {
    M::sample()
}
