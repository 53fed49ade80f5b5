//! Turns the errors of S3 into causes and cures.
//!
//! object_store offers the status and the body of a response only as text.

use std::error::Error as StdError;

use object_store::client::HttpError;

use crate::error::{Error, ErrorKind, Remedy};
use crate::location::Bucket;

#[derive(Debug, thiserror::Error)]
#[error("the bucket is in the region {0}")]
pub struct OtherRegion(pub String);

pub enum Failure {
    NoSuchFile,
    OtherRegion(String),
    /// A retry may succeed.
    Temporary(Error),
    Permanent(Error),
}

pub fn classify(bucket: &Bucket, access_key: &str, error: &object_store::Error) -> Failure {
    let causes = || std::iter::successors(Some(error as &dyn StdError), |&error| error.source());
    if let Some(OtherRegion(region)) = causes().find_map(|cause| cause.downcast_ref()) {
        return Failure::OtherRegion(region.clone());
    }
    if causes().any(|cause| cause.is::<HttpError>()) {
        let cause = causes().last().map(ToString::to_string);
        return of_connection(bucket, &cause.unwrap_or_default());
    }
    of_response(bucket, access_key, &error.to_string())
}

fn of_connection(bucket: &Bucket, cause: &str) -> Failure {
    let error = |cure| {
        let endpoint = &bucket.endpoint;
        ErrorKind::Unreachable.error(format!("can't reach {endpoint}: {cause}; {cure}"))
    };
    if cause.contains("certificate") {
        return Failure::Permanent(error(
            "give the server's CA with the repository, and check the host's name and this node's clock",
        ));
    }
    Failure::Temporary(error(
        "check the location, the network, the server, and any proxy in HTTPS_PROXY or HTTP_PROXY",
    ))
}

fn of_response(bucket: &Bucket, access_key: &str, text: &str) -> Failure {
    let Bucket { endpoint, name, .. } = bucket;
    let status = (text.split_once("status code: "))
        .and_then(|(_, rest)| rest.get(..3)?.parse::<u16>().ok())
        .unwrap_or_default();
    // The rest of a body may repeat the access key.
    let code = element(text, "Code").unwrap_or_default();
    let answer = match (status, code) {
        (0, _) => text.chars().take(300).collect(),
        (_, "") => format!("status {status}"),
        _ => format!("status {status}, {code}"),
    };
    let is_redirect = (300..400).contains(&status) || text.contains("Received redirect");
    let (kind, message) = match (status, code) {
        (_, "NoSuchBucket") => (
            ErrorKind::NoRepository,
            format!("{endpoint} has no bucket {name}: create the bucket, or correct the location"),
        ),
        (404, _) => return Failure::NoSuchFile,
        (_, "RequestTimeTooSkewed" | "RequestExpired" | "RequestNotReadyYet") => (
            ErrorKind::ClockSkew,
            format!("the clocks of this node and {endpoint} differ too much: set the node's clock"),
        ),
        _ if is_redirect || matches!(code, "AuthorizationHeaderMalformed" | "InvalidRegion") => {
            return Failure::Permanent(wrong_region(bucket, "another region"));
        }
        (_, "InvalidAccessKeyId" | "SignatureDoesNotMatch") | (401, _) => (
            ErrorKind::Denied,
            format!(
                "{endpoint} refuses the keys ({answer}): check the access key and the secret key"
            ),
        ),
        (403, _) => (
            ErrorKind::Denied,
            format!(
                "{endpoint} denies access ({answer}{}): the account must be within its limits, and the keys must allow listing, reading, writing and deleting in the bucket {name}",
                explanation(text, access_key).unwrap_or_default()
            ),
        ),
        (507, _) => {
            let full = ErrorKind::Storage.error(format!("{endpoint} is full ({answer}):"));
            return Failure::Permanent(full.with(Some(Remedy::FreeSpace)));
        }
        _ => (
            ErrorKind::Storage,
            format!(
                "a request to {endpoint} failed ({answer}): check the server and its free space"
            ),
        ),
    };
    let is_temporary = matches!(status, 408 | 429 | 500 | 502..=504 | 508..)
        || matches!(
            code,
            "RequestTimeout" | "IncompleteBody" | "BadDigest" | "OperationAborted"
        );
    match is_temporary {
        true => Failure::Temporary(kind.error(message)),
        false => Failure::Permanent(kind.error(message)),
    }
}

/// Returns the server's own message without the access key, as the end of a list.
fn explanation(text: &str, access_key: &str) -> Option<String> {
    let (message, _) = text.split_once("<Message>")?.1.split_once('<')?;
    let words: Vec<&str> = message
        .split_whitespace()
        .filter(|word| !word.contains(access_key))
        .collect();
    Some(format!(", {:?}", format!("{:.200}", words.join(" "))))
}

pub fn wrong_region(bucket: &Bucket, region: &str) -> Error {
    let name = &bucket.name;
    ErrorKind::Invalid.error(format!(
        "the bucket {name} is in {region}: give that region and its host"
    ))
}

/// Returns the content of an XML element that is one short word.
pub fn element<'a>(text: &'a str, name: &str) -> Option<&'a str> {
    let (content, _) = text.split_once(&format!("<{name}>"))?.1.split_once('<')?;
    (content.len() <= 64 && content.chars().all(|c| c.is_ascii_graphic())).then_some(content)
}
