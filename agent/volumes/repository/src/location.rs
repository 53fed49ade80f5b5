//! The place of a repository, in restic's syntax.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::path::PathBuf;
use std::str::FromStr;

use reqwest::Url;

use crate::error::{Error, ErrorKind};

/// `/PATH`, `local:/PATH`, `s3:https://HOST/BUCKET/PREFIX`, the same with `http`, or
/// `s3:HOST/BUCKET/PREFIX`. The prefix is optional.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Location {
    Folder(PathBuf),
    S3(Bucket),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Bucket {
    /// Scheme, host and port.
    pub endpoint: String,
    pub host: String,
    pub name: String,
    /// Without slashes at the ends. May be empty.
    pub prefix: String,
}

impl FromStr for Location {
    type Err = Error;

    /// Errors don't repeat the text, which may contain keys.
    fn from_str(text: &str) -> Result<Self, Error> {
        let parsed = match text.strip_prefix("s3:") {
            Some(rest) => Bucket::parse(rest).map(Self::S3),
            None => match text.strip_prefix("local:").unwrap_or(text) {
                path if path.starts_with('/') && !path.contains(char::is_control) => {
                    Ok(Self::Folder(path.into()))
                }
                _ => Err("expected an absolute path or s3:https://HOST/BUCKET/PREFIX"),
            },
        };
        parsed.map_err(|problem| ErrorKind::Invalid.error(format!("invalid location: {problem}")))
    }
}

impl Bucket {
    fn parse(text: &str) -> Result<Self, &'static str> {
        const SYNTAX: &str = "expected s3:https://HOST/BUCKET/PREFIX";
        let (scheme, rest) = text
            .split_once("://")
            .unwrap_or(("https", text.trim_start_matches("//")));
        if rest.contains('@') {
            return Err("give the keys separately, not in the location");
        }
        let (authority, path) = rest.split_once('/').ok_or(SYNTAX)?;
        let url = Url::parse(&format!("{scheme}://{authority}")).map_err(|_| SYNTAX)?;
        let host = url.host_str().ok_or(SYNTAX)?;
        if !matches!(scheme, "http" | "https") || authority.contains(['?', '#', '\\']) {
            return Err(SYNTAX);
        }
        if (host.trim_matches(['[', ']']).parse()).is_ok_and(is_metadata_address) {
            return Err("the host is a link-local or instance metadata address");
        }
        let names: Vec<_> = path.split('/').filter(|name| !name.is_empty()).collect();
        let is_plain = |name: &&str| {
            let allowed = |c: char| c.is_ascii_alphanumeric() || "-_.=+".contains(c);
            !matches!(*name, "." | "..") && name.chars().all(allowed)
        };
        if !names.iter().all(is_plain) {
            return Err("bucket and prefix may contain only letters, digits and - _ . = +");
        }
        let (name, prefix) = names.split_first().ok_or(SYNTAX)?;
        Ok(Self {
            endpoint: url.origin().ascii_serialization(),
            host: host.to_owned(),
            name: (*name).to_owned(),
            prefix: prefix.join("/"),
        })
    }

    /// Returns the region in a host name such as `s3.eu-west-1.amazonaws.com`, or the default of S3.
    pub(crate) fn default_region(&self) -> &str {
        match self.host.split('.').collect::<Vec<_>>()[..] {
            ["s3", region, _, _] | ["s3", "dualstack", region, _, _]
                if region.contains('-') && region.ends_with(|c: char| c.is_ascii_digit()) =>
            {
                region
            }
            _ => "us-east-1",
        }
    }

    /// AWS's host without a region serves only the buckets in `us-east-1`.
    pub(crate) fn endpoint_in(&self, region: &str) -> String {
        match self.host == "s3.amazonaws.com" && region != "us-east-1" {
            true => self.endpoint.replace("//s3.", &format!("//s3.{region}.")),
            false => self.endpoint.clone(),
        }
    }

    pub(crate) fn is_loopback(&self) -> bool {
        let address = self.host.trim_matches(['[', ']']).parse::<IpAddr>();
        self.host == "localhost" || address.is_ok_and(|address| address.is_loopback())
    }
}

/// Returns true for the addresses at which clouds hand out a machine's credentials.
pub(crate) fn is_metadata_address(address: IpAddr) -> bool {
    match address.to_canonical() {
        IpAddr::V4(v4) => v4.is_link_local() || v4 == Ipv4Addr::new(100, 100, 100, 200),
        IpAddr::V6(v6) => {
            v6.is_unicast_link_local()
                || v6 == Ipv6Addr::new(0xfd00, 0xec2, 0, 0, 0, 0, 0, 0x254)
                || v6 == Ipv6Addr::new(0xfd20, 0xce, 0, 0, 0, 0, 0, 0x254)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bucket(text: &str) -> Bucket {
        match text.parse() {
            Ok(Location::S3(bucket)) => bucket,
            other => panic!("{text}: {other:?}"),
        }
    }

    #[test]
    fn the_forms_of_restic_are_read() {
        for text in ["/mnt/b", "local:/mnt/b"] {
            assert_eq!(text.parse(), Ok(Location::Folder("/mnt/b".into())));
        }
        for (text, endpoint, prefix) in [
            ("s3:https://h.test/b/x/y/", "https://h.test", "x/y"),
            ("s3:http://[::1]:9000/b", "http://[::1]:9000", ""),
            ("s3:h.test/b/x", "https://h.test", "x"),
            ("s3://h.test/b", "https://h.test", ""),
        ] {
            let bucket = bucket(text);
            assert_eq!(
                (&*bucket.endpoint, &*bucket.name, &*bucket.prefix),
                (endpoint, "b", prefix)
            );
        }
        let region = |text| bucket(text).default_region().to_owned();
        assert_eq!(region("s3:s3.eu-west-1.example.test/b"), "eu-west-1");
        assert_eq!(region("s3:s3.home.example.test/b"), "us-east-1");
        let endpoint = |text| bucket(text).endpoint_in("eu-west-1");
        assert_eq!(
            endpoint("s3:s3.amazonaws.com/b"),
            "https://s3.eu-west-1.amazonaws.com"
        );
        assert_eq!(endpoint("s3:s3.example.test/b"), "https://s3.example.test");
    }

    #[test]
    fn invalid_locations_are_refused_without_showing_keys() {
        for text in [
            "",
            "backups",
            "sftp:host:/b",
            "s3:https://h.test",
            "s3:https://h.test/",
            "s3:ftp://h.test/b",
            "s3:https://h.test/b/../c",
            "s3:https://id:hun/ter2@h.test/b",
            "s3:http://169.254.0.1/b",
            "s3:http://0xa9fe0001/b",
            "s3:http://[::ffff:169.254.0.1]/b",
            "s3:http://[fe80::1]/b",
        ] {
            let error = text.parse::<Location>().expect_err(text);
            assert!(!error.message.contains("ter2"), "{error}");
        }
    }
}
