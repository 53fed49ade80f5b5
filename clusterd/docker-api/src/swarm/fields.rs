//! Reader of nested JSON objects that refuses each field it was not asked for.

use crate::protocol::{ApiError, Result, refuse_unknown};
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};
use std::fmt::Display;

/// Unread fields of an object. As in Go, keys match in any case, and an absent field has its type's zero value.
pub(super) struct Fields {
    path: String,
    rest: Map<String, Value>,
}

impl Fields {
    /// Reads an object, and refuses the fields that `read` leaves unless they are empty. `path` names it in errors.
    pub fn read<T>(
        path: &str,
        value: Value,
        read: impl FnOnce(&mut Self) -> Result<T>,
    ) -> Result<T> {
        let rest = match value {
            Value::Object(fields) => fields,
            Value::Null => Map::new(),
            _ => return Err(ApiError::invalid(format!("{path}: expected a JSON object"))),
        };
        let mut fields = Self {
            path: path.to_owned(),
            rest,
        };
        let result = read(&mut fields)?;
        refuse_unknown(path, &fields.rest)?;
        Ok(result)
    }

    /// Removes a field and returns its value.
    pub fn take(&mut self, key: &str) -> Value {
        let own = self.rest.keys().find(|own| own.eq_ignore_ascii_case(key));
        own.cloned()
            .and_then(|own| self.rest.remove(&own))
            .unwrap_or_default()
    }

    pub fn has(&self, key: &str) -> bool {
        self.rest
            .iter()
            .any(|(own, value)| own.eq_ignore_ascii_case(key) && !value.is_null())
    }

    pub fn get<T: DeserializeOwned + Default>(&mut self, key: &str) -> Result<T> {
        match self.take(key) {
            Value::Null => Ok(T::default()),
            value => serde_json::from_value(value).map_err(|error| self.invalid(key, error)),
        }
    }

    /// Returns a value unless it is zero or empty.
    pub fn nonzero<T: DeserializeOwned + Default + PartialEq>(
        &mut self,
        key: &str,
    ) -> Result<Option<T>> {
        Ok(Some(self.get(key)?).filter(|value| *value != T::default()))
    }

    /// Returns a variant of an enum by its name, or the default for an empty name.
    pub fn word<T: DeserializeOwned + Default>(&mut self, key: &str) -> Result<T> {
        match self.nonzero::<String>(key)? {
            None => Ok(T::default()),
            Some(word) => serde_json::from_value(word.to_lowercase().into())
                .map_err(|error| self.invalid(key, error)),
        }
    }

    /// Refuses each text but the given one.
    pub fn only(&mut self, key: &str, supported: &str) -> Result<()> {
        match self.nonzero::<String>(key)? {
            Some(text) if text != supported => {
                Err(self.invalid(key, format!("{text:?} is not supported; use {supported}")))
            }
            _ => Ok(()),
        }
    }

    /// Reads nanoseconds and returns milliseconds.
    pub fn duration_ms(&mut self, key: &str) -> Result<Option<u64>> {
        Ok(self
            .get::<Option<u64>>(key)?
            .map(|ns| ns.div_ceil(1_000_000)))
    }

    /// Reads a duration for which 0 means the default.
    pub fn nonzero_ms(&mut self, key: &str) -> Result<Option<u64>> {
        Ok(self.duration_ms(key)?.filter(|ms| *ms > 0))
    }

    pub fn object<T>(&mut self, key: &str, read: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        Self::read(&format!("{}.{key}", self.path), self.take(key), read)
    }

    pub fn objects<T>(
        &mut self,
        key: &str,
        mut read: impl FnMut(&mut Self) -> Result<T>,
    ) -> Result<Vec<T>> {
        let items = self.get::<Vec<Value>>(key)?.into_iter().enumerate();
        items
            .map(|(index, item)| {
                Self::read(&format!("{}.{key}[{index}]", self.path), item, &mut read)
            })
            .collect()
    }

    /// Returns the refusal of a field.
    pub fn invalid(&self, key: &str, problem: impl Display) -> ApiError {
        ApiError::invalid(format!("{}.{key}: {problem}", self.path))
    }
}
