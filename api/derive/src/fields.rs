//! One field of a struct, with its `#[proto(…)]` attribute.

use proc_macro2::{Ident, TokenStream};
use quote::quote;
use syn::{Error, Field, Result};

/// The way in which a field is converted.
enum Rule {
    /// By its type's `ProtoField`.
    Plain,
    /// By its type's `ProtoField`, where the default is an absent field.
    Default,
    /// By the functions of this module of `api::wire`.
    With(Ident),
    /// Converts to a text and its marks, with `api::wire::Marked`.
    Marked,
    /// Field by field, as fields of the outer message.
    Flatten(Vec<Ident>),
}

/// The code of one field, for each function that the derive writes.
pub struct Code {
    /// `field: value` entries of the protobuf message, from the model's `value`.
    pub write: TokenStream,
    /// The `field: value` entry of the model struct, from the protobuf message `wire`.
    pub read: TokenStream,
    /// Variables that hold the field's sample values, each with its strategy.
    pub samples: Vec<(Ident, TokenStream)>,
    /// The `field: value` entry of the model struct, from these variables.
    pub from_samples: TokenStream,
}

impl Code {
    /// Returns the code for `field` of the message `message`.
    pub fn new(message: &Ident, field: &Field) -> Result<Self> {
        let unnamed = || Error::new_spanned(field, "the field has no name");
        let name = field.ident.as_ref().ok_or_else(unnamed)?;
        let ty = &field.ty;
        let path = |field: &Ident| {
            quote! { crate::wire::FieldName { message: stringify!(#message), field: stringify!(#field) } }
        };
        let at = path(name);
        let any = quote! { crate::wire::Sample::sample() };
        let plain = |write, read, any| Self {
            write: quote! { #name: #write(&value.#name) },
            read: quote! { #name: #read(wire.#name, #at)? },
            samples: vec![(name.clone(), any)],
            from_samples: quote! { #name },
        };
        Ok(match rule(field)? {
            Rule::Plain => plain(
                quote! { crate::wire::ProtoField::to_proto },
                quote! { crate::wire::ProtoField::from_proto },
                any,
            ),
            Rule::Default => plain(
                quote! { crate::wire::omit_default },
                quote! { crate::wire::or_default },
                any,
            ),
            Rule::With(module) => plain(
                quote! { crate::wire::#module::to_proto },
                quote! { crate::wire::#module::from_proto },
                quote! { crate::wire::#module::sample() },
            ),
            Rule::Marked => {
                let marks = quote::format_ident!("{name}_marks");
                Self {
                    write: quote! {
                        #name: crate::wire::Marked::wire_text(&value.#name),
                        #marks: crate::wire::Marked::wire_marks(&value.#name)
                    },
                    read: quote! { #name: crate::wire::Marked::from_wire(wire.#name, wire.#marks) },
                    samples: vec![(name.clone(), any)],
                    from_samples: quote! { #name },
                }
            }
            Rule::Flatten(inner) => {
                let paths = inner.iter().map(path);
                Self {
                    write: quote! { #(#inner: crate::wire::ProtoField::to_proto(&value.#name.#inner)),* },
                    read: quote! {
                        #name: #ty { #(#inner: crate::wire::ProtoField::from_proto(wire.#inner, #paths)?),* }
                    },
                    from_samples: quote! { #name: #ty { #(#inner),* } },
                    samples: inner
                        .into_iter()
                        .map(|field| (field, any.clone()))
                        .collect(),
                }
            }
        })
    }
}

/// Returns the rule that the field's `#[proto(…)]` attribute names.
fn rule(field: &Field) -> Result<Rule> {
    let mut rule = Rule::Plain;
    for attribute in field.attrs.iter().filter(|a| a.path().is_ident("proto")) {
        attribute.parse_nested_meta(|meta| {
            if meta.path.is_ident("default") {
                rule = Rule::Default;
            } else if meta.path.is_ident("marked") {
                rule = Rule::Marked;
            } else if meta.path.is_ident("with") {
                rule = Rule::With(meta.value()?.parse()?);
            } else if meta.path.is_ident("flatten") {
                let mut inner = Vec::new();
                meta.parse_nested_meta(|field| {
                    inner.push(field.path.require_ident()?.clone());
                    Ok(())
                })?;
                rule = Rule::Flatten(inner);
            } else {
                return Err(meta.error("unknown: use default, marked, with or flatten"));
            }
            Ok(())
        })?;
    }
    Ok(rule)
}
