//! Image names in Docker's notation, where `redis` means `docker.io/library/redis:latest`.

use std::fmt;
use std::str::FromStr;
use std::sync::LazyLock;

use oci_spec::distribution::{self, ParseError};
use regex::Regex;
use serde::{Deserialize, Serialize};

use crate::digest::Digest;
use crate::error::Error;

/// Full image name: registry and repository, with a tag, a digest or both.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Reference(distribution::Reference);

impl Reference {
    /// Returns the registry's host, with the port if there is one: `docker.io`, `localhost:5000`.
    pub fn registry(&self) -> &str {
        self.0.registry()
    }

    /// Returns the repository within the registry: `library/redis`.
    pub fn repository(&self) -> &str {
        self.0.repository()
    }

    /// Returns the tag. A name without a digest always has one.
    pub fn tag(&self) -> Option<&str> {
        self.0.tag()
    }

    /// Returns the manifest's digest if the name has one.
    pub fn digest(&self) -> Option<Digest> {
        self.0.digest().and_then(|digest| digest.parse().ok())
    }

    /// Returns the short form that Docker shows, without `docker.io/library/`.
    pub fn familiar(&self) -> String {
        let whole = self.to_string();
        match whole.strip_prefix("docker.io/") {
            Some(rest) => rest.strip_prefix("library/").unwrap_or(rest).to_owned(),
            None => whole,
        }
    }

    /// Refuses a name that an image can't be given.
    pub fn check_new(&self) -> Result<(), Error> {
        let name = self.familiar();
        let reason = if self.digest().is_some() {
            "a new name can't have a digest"
        } else if name.starts_with("sha256:") {
            "it would be read as an id; choose another name than sha256"
        } else {
            return Ok(());
        };
        let reason = reason.to_owned();
        Err(Error::BadReference {
            name,
            reason,
            forms: "NAME[:TAG]",
        })
    }

    /// Returns the name without its digest, or `None` if it has no tag.
    pub(crate) fn without_digest(&self) -> Option<Self> {
        let tag = self.0.tag()?;
        Some(Self(distribution::Reference::with_tag(
            self.0.registry().to_owned(),
            self.0.repository().to_owned(),
            tag.to_owned(),
        )))
    }
}

impl fmt::Display for Reference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, f)
    }
}

impl FromStr for Reference {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        let bad = |reason: String| Error::BadReference {
            forms: "NAME[:TAG], REGISTRY/NAME[:TAG] or NAME@sha256:DIGEST",
            name: text.chars().take(300).collect(),
            reason,
        };
        let reference =
            parse(text).map_err(|error| match text.chars().any(char::is_uppercase) {
                true => bad(format!("{error} (names are lower case)")),
                false => bad(error.to_string()),
            })?;
        if let Some(digest) = reference.digest() {
            digest
                .parse::<Digest>()
                .map_err(|error| bad(error.to_string()))?;
        }
        Ok(Self(reference))
    }
}

/// Reads the same names as oci-spec, whose expression takes megabytes because it counts the characters of the tag. Doesn't
/// check the digest.
fn parse(text: &str) -> Result<distribution::Reference, ParseError> {
    const TAG_CHARS_MAX: usize = 128;
    const REPOSITORY_BYTES_MAX: usize = 255;
    static GRAMMAR: LazyLock<Regex> = LazyLock::new(|| {
        let label = "[[:alnum:]]+(?:-+[[:alnum:]]+)*";
        let part = "[a-z0-9]+(?:(?:[._]|__|-+)[a-z0-9]+)*";
        let name = format!(r"(?:{label}(?:\.{label})*(?::[0-9]+)?/)?{part}(?:/{part})*");
        let digest = "[[:alnum:]]+:[[:xdigit:]]{32,}";
        Regex::new(&format!(r"^({name})(?::(\w[\w.-]*))?(?:@({digest}))?$")).expect("it is valid")
    });
    let found = GRAMMAR.captures(text).ok_or(match text {
        "" => ParseError::NameEmpty,
        _ => ParseError::ReferenceInvalidFormat,
    })?;
    let (registry, path) = match found[1].split_once('/') {
        Some(("index.docker.io", path)) => ("docker.io", path),
        Some((host, path)) if host.contains(['.', ':']) || host == "localhost" => (host, path),
        _ => ("docker.io", &found[1]),
    };
    let path = match registry == "docker.io" && !path.contains('/') {
        true => format!("library/{path}"),
        false => path.to_owned(),
    };
    let registry = registry.to_owned();
    Ok(
        match [2, 3].map(|group| found.get(group).map(|it| it.as_str().to_owned())) {
            [Some(tag), _] if tag.chars().count() > TAG_CHARS_MAX => {
                return Err(ParseError::ReferenceInvalidFormat);
            }
            _ if path.len() > REPOSITORY_BYTES_MAX => return Err(ParseError::NameTooLong),
            [Some(tag), Some(digest)] => {
                distribution::Reference::with_tag_and_digest(registry, path, tag, digest)
            }
            [None, Some(digest)] => distribution::Reference::with_digest(registry, path, digest),
            [tag, None] => {
                distribution::Reference::with_tag(registry, path, tag.unwrap_or("latest".into()))
            }
        },
    )
}

impl TryFrom<String> for Reference {
    type Error = Error;

    fn try_from(text: String) -> Result<Self, Error> {
        text.parse()
    }
}

impl From<Reference> for String {
    fn from(reference: Reference) -> Self {
        reference.to_string()
    }
}

impl PartialOrd for Reference {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Reference {
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        self.to_string().cmp(&other.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_refusal_of_a_digest_advises_none() {
        let name: Reference = format!("app@{}", Digest::of(b"")).parse().unwrap();
        let text = name.check_new().unwrap_err().to_string();
        assert!(text.ends_with("a digest; write NAME[:TAG]"), "{text}");
    }

    #[test]
    fn names_have_a_full_and_a_short_form() {
        let digest = Digest::of(b"x");
        for (written, whole, familiar) in [
            ("redis", "docker.io/library/redis:latest", "redis:latest"),
            ("redis:7", "docker.io/library/redis:7", "redis:7"),
            ("me/app", "docker.io/me/app:latest", "me/app:latest"),
            (
                "index.docker.io/library/redis",
                "docker.io/library/redis:latest",
                "redis:latest",
            ),
            ("localhost/app:1", "localhost/app:1", "localhost/app:1"),
            (
                "localhost:5000/a/b",
                "localhost:5000/a/b:latest",
                "localhost:5000/a/b:latest",
            ),
            (
                "reg.example.com/x",
                "reg.example.com/x:latest",
                "reg.example.com/x:latest",
            ),
            (
                &format!("redis@{digest}"),
                &format!("docker.io/library/redis@{digest}"),
                &format!("redis@{digest}"),
            ),
        ] {
            let reference: Reference = written.parse().unwrap();
            assert_eq!(reference.to_string(), whole);
            assert_eq!(reference.familiar(), familiar);
            assert_eq!(reference, reference.to_string().parse().unwrap());
        }
    }

    proptest::proptest! {
        #![proptest_config(proptest::test_runner::Config::with_cases(2000))]

        /// Earlier releases have stored the names that oci-spec accepts.
        #[test]
        fn names_are_read_as_by_oci_spec(
            text in r"((index\.)?docker\.io/|localhost/|[aB.-]{1,3}(:5)?/)?(a([._/-]{0,2}[a1]){0,2}|a{246,257})(:([aBé_./-]{0,3}|é{127,129}))?(@sha256:[a1]{64})?"
        ) {
            assert_eq!(parse(&text), text.parse());
        }
    }

    #[test]
    fn bad_names_are_refused() {
        for bad in [
            "",
            "Redis",
            "a b",
            ":7",
            "redis:",
            "redis@sha256:12",
            "../x",
            "redis:7:8",
        ] {
            let error = bad.parse::<Reference>().unwrap_err().to_string();
            assert!(error.contains("is not an image name"), "{bad}: {error}");
        }
    }
}
