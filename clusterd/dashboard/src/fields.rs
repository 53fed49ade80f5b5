//! Fields of a query or a form, and links that carry them.

use http_body_util::{BodyExt, LengthLimitError, Limited};
use hyper::body::Incoming;
use std::collections::BTreeMap;
use std::time::Duration;
use tonic::Status;

/// Largest form without a file, bytes.
pub(crate) const FORM_MAX: usize = 16 << 10;
/// Number of fields that are read.
const FIELDS_MAX: usize = 32;
/// Longest time for the body of a request.
const BODY_BOUND: Duration = Duration::from_secs(30);

#[derive(Debug, Clone, Default)]
pub(crate) struct Fields(BTreeMap<String, String>);

impl Fields {
    pub fn parse(encoded: &[u8]) -> Self {
        let pairs = form_urlencoded::parse(encoded).into_owned();
        Self(pairs.take(FIELDS_MAX).collect())
    }

    /// Reads a form of at most `limit` bytes.
    pub async fn read(body: Incoming, limit: usize) -> Result<Self, Status> {
        match tokio::time::timeout(BODY_BOUND, Limited::new(body, limit).collect()).await {
            Ok(Ok(body)) => Ok(Self::parse(&body.to_bytes())),
            Ok(Err(error)) if error.is::<LengthLimitError>() => Err(Status::out_of_range(format!(
                "the form has more than {limit} bytes"
            ))),
            _ => Err(Status::invalid_argument("the form did not arrive in full")),
        }
    }

    /// Returns the names of the fields.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(String::as_str)
    }

    /// Returns a field's value; empty if it is absent.
    pub fn get(&self, name: &str) -> &str {
        self.0.get(name).map_or("", String::as_str)
    }
}

/// Returns a relative URL with those of the fields that aren't empty.
pub(crate) fn link(path: &str, fields: &[(&str, &str)]) -> String {
    let filled = fields.iter().filter(|(_, value)| !value.is_empty());
    let query = form_urlencoded::Serializer::new(String::new())
        .extend_pairs(filled)
        .finish();
    match (path, query.as_str()) {
        ("", "") => "./".to_owned(),
        (_, "") => path.to_owned(),
        _ => format!("{path}?{query}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_name_survives_a_link() {
        let name = "a&b=c #\"<ü>+%";
        let url = link("service", &[("name", name), ("page", "")]);
        let query = url.strip_prefix("service?").unwrap();
        assert_eq!(Fields::parse(query.as_bytes()).get("name"), name);
        assert_eq!(link("", &[]), "./");
    }
}
