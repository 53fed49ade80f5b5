//! `#[derive(Proto)]` for the crate `api`: conversions between a model type and the protobuf type of the same name.
//!
//! A field added to a message in the `.proto` file and to the model struct needs nothing else: the derive writes both
//! conversions, and a [proptest] strategy for the round-trip tests. A field that only one side has is a compile error.
//!
//! [proptest]: https://docs.rs/proptest

mod fields;
mod message;
mod numbers;

use proc_macro::TokenStream;
use syn::{Data, DeriveInput, Error, Fields, parse_macro_input};

/// Derives the conversions to and from the protobuf message or enum of the same name.
///
/// On a struct, each field is converted by `api::wire::ProtoField`. A field that holds a message must be present on the
/// wire unless its type is an `Option`. Attributes of a field:
///
/// - `#[proto(default)]`: the default is not sent, and an absent field is read as the default. Needed for each enum and
///   message that is added to a message of an earlier release, whose records don't have the field.
/// - `#[proto(flatten(a, b))]`: the fields `a` and `b` of this struct are fields of the outer message.
/// - `#[proto(marked)]`: a message for users, or a list of them. It also has the field `NAME_marks` on the wire.
/// - `#[proto(with = module)]`: `api::wire::module` has the functions `to_proto`, `from_proto` and, for tests, `sample`.
///
/// An enum without data has the same variants as the protobuf enum, which also has `Unspecified`; reading that fails.
#[proc_macro_derive(Proto, attributes(proto))]
pub fn proto(input: TokenStream) -> TokenStream {
    let input = parse_macro_input!(input as DeriveInput);
    let output = match &input.data {
        Data::Struct(data) => match &data.fields {
            Fields::Named(fields) => message::expand(&input.ident, &fields.named),
            _ => Err(Error::new_spanned(
                &input.ident,
                "a message has named fields",
            )),
        },
        Data::Enum(data) => numbers::expand(&input.ident, &data.variants),
        Data::Union(_) => Err(Error::new_spanned(&input.ident, "a union has no message")),
    };
    output.unwrap_or_else(Error::into_compile_error).into()
}
