//! Conversions between one field of a model type and one field of a protobuf message.
//!
//! `#[derive(Proto)]` on a model struct writes the conversions of the whole message with them. To add a field to a
//! message, add it to the `.proto` file and to the model struct. A field whose type has no conversion yet needs an
//! implementation of [`ProtoField`]: derived for a message or an enum, by hand for the rest.

mod collections;
mod error;
mod field;
pub mod lenient;
mod marked;
mod message;
pub mod port;
#[cfg(test)]
mod sample;
mod stack_object;
mod values;

pub use api_derive::Proto;
pub use error::{ConvertError, Problem};
pub use field::{FieldName, ProtoField, omit_default, or_default, read};
pub use marked::Marked;
pub(crate) use message::message_fields;
#[cfg(test)]
pub use sample::Sample;
#[cfg(test)]
pub(crate) use sample::samples;
pub use stack_object::StackObject;
