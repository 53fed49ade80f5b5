//! The parameter `filters` of lists, events and prunes.

use super::error::{ApiError, Result};
use super::time;
use jiff::Timestamp;
use serde::Deserialize;
use std::collections::BTreeMap;

/// Values by key. An object has to match all keys, and one value of each.
#[derive(Debug, Clone, Default)]
pub(crate) struct Filters(BTreeMap<String, Vec<String>>);

/// Clients in Go send a map, others a list.
#[derive(Deserialize)]
#[serde(untagged)]
enum Values {
    List(Vec<String>),
    Map(BTreeMap<String, bool>),
}

impl Filters {
    /// Refuses keys other than `known`: an ignored filter would let a client remove the wrong objects.
    pub fn parse(text: &str, known: &[&str]) -> Result<Self> {
        let parsed: Option<BTreeMap<String, Values>> =
            serde_json::from_str(text).map_err(|_| {
                ApiError::invalid(format!(
                    "invalid filter {text}: expected JSON with a list of strings for each key"
                ))
            })?;
        let mut filters = BTreeMap::new();
        for (key, values) in parsed.unwrap_or_default() {
            if !known.contains(&key.as_str()) {
                return Err(ApiError::invalid(format!(
                    "invalid filter '{key}'; use one of: {}",
                    known.join(", ")
                )));
            }
            let values = match values {
                Values::List(list) => list,
                Values::Map(map) => map.into_keys().collect(),
            };
            filters.insert(key, values);
        }
        Ok(Self(filters))
    }

    pub fn values(&self, key: &str) -> &[String] {
        self.0.get(key).map_or(&[], Vec::as_slice)
    }

    /// Returns true if the key is absent or one of its values passes the test.
    pub fn any(&self, key: &str, test: impl Fn(&str) -> bool) -> bool {
        let values = self.values(key);
        values.is_empty() || values.iter().any(|value| test(value))
    }

    /// Returns true if the labels match each `label` and no `label!`.
    pub fn labels(&self, labels: &BTreeMap<String, String>) -> bool {
        let has = |filter: &String| match filter.split_once('=') {
            Some((key, value)) => labels.get(key).is_some_and(|own| own == value),
            None => labels.contains_key(filter),
        };
        self.values("label").iter().all(has) && !self.values("label!").iter().any(has)
    }

    pub fn flag(&self, key: &str) -> Result<Option<bool>> {
        match self
            .values(key)
            .first()
            .map(|value| value.to_lowercase())
            .as_deref()
        {
            None => Ok(None),
            Some("true" | "1") => Ok(Some(true)),
            Some("false" | "0") => Ok(Some(false)),
            Some(other) => Err(ApiError::invalid(format!(
                "invalid filter '{key}={other}'; use true or false"
            ))),
        }
    }

    /// Returns the values of a key as regular expressions, or `None` if the key is absent.
    pub fn patterns(&self, key: &str) -> Result<Option<regex::RegexSet>> {
        let values = Some(self.values(key)).filter(|values| !values.is_empty());
        values
            .map(regex::RegexSet::new)
            .transpose()
            .map_err(|error| ApiError::invalid(format!("invalid filter '{key}': {error}")))
    }

    pub fn until(&self) -> Result<Option<Timestamp>> {
        self.values("until")
            .first()
            .map(|text| time::parse(text))
            .transpose()
    }
}
