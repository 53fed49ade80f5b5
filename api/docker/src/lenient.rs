//! Reads JSON into a type as Go does, and so as dockerd does: the keys of a struct match in any case, a key that the
//! struct doesn't have is skipped, and `null` counts as absent. The keys of a map stay as they are.
//!
//! A struct with `#[serde(flatten)]` is a map to serde, so its keys would match only as written. To read one object into
//! two types, call [`from_value`] twice.

use serde::de::{self, DeserializeOwned, DeserializeSeed, IntoDeserializer, Visitor};
use serde_json::Value;
use std::fmt::Display;

/// A value that doesn't fit its type.
#[derive(Debug, thiserror::Error)]
#[error("{path}{}{problem}", if .path.is_empty() { "" } else { ": " })]
pub struct Error {
    /// Keys and indexes from the outermost object, as in `TaskTemplate.Networks[0].Target`.
    path: String,
    problem: String,
}

impl Error {
    fn within(mut self, step: impl Display) -> Self {
        let is_joined = self.path.is_empty() || self.path.starts_with('[');
        self.path = format!("{step}{}{}", if is_joined { "" } else { "." }, self.path);
        self
    }
}

impl de::Error for Error {
    fn custom<T: Display>(problem: T) -> Self {
        Self {
            path: String::new(),
            problem: problem.to_string(),
        }
    }
}

/// Converts JSON to a type.
///
/// # Errors
/// The first value that doesn't fit, with its path.
pub fn from_value<T: DeserializeOwned>(value: &Value) -> Result<T, Error> {
    T::deserialize(Lenient(value))
}

#[derive(Clone, Copy)]
struct Lenient<'a>(&'a Value);

impl<'de> de::Deserializer<'de> for Lenient<'de> {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.0 {
            Value::Array(items) => visitor.visit_seq(Items(items.iter().enumerate())),
            Value::Object(fields) => {
                let all = fields.iter().map(|(key, value)| (key.as_str(), value));
                visitor.visit_map(Entries::new(all.filter(|(_, value)| !value.is_null())))
            }
            plain => plain.deserialize_any(visitor).map_err(de::Error::custom),
        }
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        known: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_map(fields_of(self.0, known)?)
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.0 {
            Value::Object(fields) => {
                let all = fields.iter().map(|(key, value)| (key.as_str(), value));
                visitor.visit_map(Entries::new(all))
            }
            _ => self.deserialize_any(visitor),
        }
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.0 {
            Value::Null => visitor.visit_none(),
            _ => visitor.visit_some(self),
        }
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.0 {
            Value::Null => visitor.visit_str(""),
            _ => self.deserialize_any(visitor),
        }
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.0 {
            Value::Null => visitor.visit_seq(Items([].iter().enumerate())),
            _ => self.deserialize_any(visitor),
        }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        let Value::String(word) = self.0 else {
            return Err(de::Error::custom("expected a string"));
        };
        let variant = variants.iter().find(|own| own.eq_ignore_ascii_case(word));
        visitor.visit_enum(variant.map_or(word.as_str(), |own| own).into_deserializer())
    }

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str bytes byte_buf unit unit_struct tuple tuple_struct
        identifier ignored_any
    }
}

/// Returns the fields of an object that the struct has, under the struct's keys. A key as written wins over one in
/// another case.
fn fields_of<'a>(value: &'a Value, known: &'static [&'static str]) -> Result<Entries<'a>, Error> {
    let fields = match value {
        Value::Object(fields) => fields,
        Value::Null => return Ok(Entries::new([].into_iter())),
        _ => return Err(de::Error::custom("expected a JSON object")),
    };
    let present = known.iter().filter_map(|key| {
        let other_case = || {
            let mut all = fields.iter();
            all.find(|(own, value)| own.eq_ignore_ascii_case(key) && !value.is_null())
        };
        let exact = fields.get(*key).filter(|value| !value.is_null());
        Some((*key, exact.or_else(|| Some(other_case()?.1))?))
    });
    // A field's aliases are among the known keys, and may differ from its name in case only.
    let mut present: Vec<_> = present.collect();
    present.dedup_by(|a, b| a.0.eq_ignore_ascii_case(b.0));
    Ok(Entries::new(present.into_iter()))
}

struct Items<'a>(std::iter::Enumerate<std::slice::Iter<'a, Value>>);

impl<'de> de::SeqAccess<'de> for Items<'de> {
    type Error = Error;

    fn next_element_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Error> {
        let Some((index, item)) = self.0.next() else {
            return Ok(None);
        };
        let read = seed.deserialize(Lenient(item));
        read.map(Some)
            .map_err(|error| error.within(format_args!("[{index}]")))
    }
}

struct Entries<'a> {
    rest: std::vec::IntoIter<(&'a str, &'a Value)>,
    current: (&'a str, &'a Value),
}

impl<'a> Entries<'a> {
    fn new(entries: impl Iterator<Item = (&'a str, &'a Value)>) -> Self {
        Self {
            rest: entries.collect::<Vec<_>>().into_iter(),
            current: ("", &Value::Null),
        }
    }
}

impl<'de> de::MapAccess<'de> for Entries<'de> {
    type Error = Error;

    fn next_key_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Error> {
        let Some(entry) = self.rest.next() else {
            return Ok(None);
        };
        self.current = entry;
        seed.deserialize(entry.0.into_deserializer()).map(Some)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Error> {
        let (key, value) = self.current;
        seed.deserialize(Lenient(value))
            .map_err(|error| error.within(key))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::models::{EndpointPortConfigProtocolEnum, ServiceSpec};
    use serde_json::json;

    #[test]
    fn keys_of_structs_match_in_any_case_and_keys_of_maps_stay() {
        let spec: ServiceSpec = from_value(&json!({
            "name": "web",
            "version": 7,
            "LABELS": {"name": "a", "Name": null},
            "Mode": null,
            "endpointspec": {"ports": [{"protocol": "UDP", "Unknown": {}}]},
        }))
        .unwrap();
        assert_eq!(spec.name.as_deref(), Some("web"));
        assert_eq!(json!(spec.labels), json!({"name": "a", "Name": ""}));
        assert_eq!(spec.mode, None);
        let ports = spec.endpoint_spec.unwrap().ports.unwrap();
        assert_eq!(ports[0].protocol, Some(EndpointPortConfigProtocolEnum::UDP));
    }

    #[test]
    fn the_key_as_written_wins() {
        let spec: ServiceSpec =
            from_value(&json!({"NAME": "a", "Name": "b", "name": "c"})).unwrap();
        assert_eq!(spec.name.as_deref(), Some("b"));
    }

    #[test]
    fn an_alias_in_another_case_is_the_same_field() {
        let created: crate::models::IdResponse = from_value(&json!({"Id": "a"})).unwrap();
        assert_eq!(created.id, "a");
    }

    #[test]
    fn an_error_has_the_path_of_its_value() {
        let body = json!({"EndpointSpec": {"Ports": [{}, {"TargetPort": "80"}]}});
        let error = from_value::<ServiceSpec>(&body).unwrap_err().to_string();
        assert!(
            error.starts_with("EndpointSpec.Ports[1].TargetPort: invalid type: string"),
            "{error}"
        );
    }
}
