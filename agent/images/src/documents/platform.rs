//! Operating system and processor architecture of an image.

use std::cmp::Reverse;

use serde::{Deserialize, Deserializer, Serialize};

use super::json::nullable;

/// Operating system and processor architecture.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Platform {
    /// Operating system, such as `linux`.
    #[serde(default, deserialize_with = "nullable")]
    pub os: String,
    /// Architecture by its name in Go, such as `amd64` or `arm64`.
    #[serde(default, deserialize_with = "architecture")]
    pub architecture: String,
    /// Variant of the architecture, such as `v7` for arm.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub variant: Option<String>,
}

/// Major and minor number of a variant. A processor also runs programs for lower ones.
type Level = (u32, u32);

/// Suitability of an image for a platform. Greater is better.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Fit {
    /// The image or the platform names no variant, and the image's may be too high.
    MayRun(Reverse<Level>),
    /// The image's variant is the platform's or a lower one.
    Runs(Level),
}

impl Platform {
    /// Reads `linux/arm/v7`, `linux/x86_64`, or one of the first two parts alone.
    pub fn named(text: &str) -> Self {
        let mut parts = text.split('/');
        let (os, architecture) = match (parts.next(), parts.next()) {
            (Some(os), Some(architecture)) => (os, architecture),
            (Some("linux"), None) => return Self::host(),
            _ => ("linux", text),
        };
        Self {
            os: os.to_ascii_lowercase(),
            architecture: go_name(architecture),
            variant: parts.next().map(String::from),
        }
    }

    /// Returns the platform of this machine.
    pub fn host() -> Self {
        let architecture = match std::env::consts::ARCH {
            "x86_64" => "amd64",
            "aarch64" => "arm64",
            "x86" => "386",
            "powerpc64" if cfg!(target_endian = "little") => "ppc64le",
            "loongarch64" => "loong64",
            other => other,
        };
        Self {
            os: "linux".to_owned(),
            architecture: architecture.to_owned(),
            variant: None,
        }
    }

    /// Returns true if an image for `offered` has this system and architecture. An image without them may be for any.
    pub fn accepts(&self, offered: &Self) -> bool {
        let is_match = |have: &str, want: &str| have.is_empty() || have.eq_ignore_ascii_case(want);
        is_match(&offered.os, &self.os) && is_match(&offered.architecture, &self.architecture)
    }

    /// Returns how well an image for `offered` suits this platform, or `None` if it doesn't.
    pub(crate) fn fit(&self, offered: &Self) -> Option<Fit> {
        if (&offered.os, &offered.architecture) != (&self.os, &self.architecture) {
            return None;
        }
        match (self.level(), offered.level()) {
            (Some(own), Some(level)) if level <= own => Some(Fit::Runs(level)),
            _ if self.variant() == offered.variant() => Some(Fit::Runs((0, 0))),
            (_, level) if self.variant().is_none() || offered.variant().is_none() => {
                Some(Fit::MayRun(Reverse(level.unwrap_or((u32::MAX, 0)))))
            }
            _ => None,
        }
    }

    fn variant(&self) -> Option<&str> {
        self.variant.as_deref().filter(|text| !text.is_empty())
    }

    /// Returns the variant as numbers, or `None` if it is a name. No variant stands for the usual one. For amd64 and
    /// arm64 that is the lowest, which runs on every node that the image is copied to.
    fn level(&self) -> Option<Level> {
        let usual = match self.architecture.as_str() {
            "arm" => "v7",
            "arm64" => "v8",
            _ => "v1",
        };
        let text = self.variant().unwrap_or(usual).trim_start_matches('v');
        let (major, minor) = text.split_once('.').unwrap_or((text, "0"));
        Some((major.parse().ok()?, minor.parse().ok()?))
    }

    /// Returns the platform as text: `linux/arm/v7`.
    pub(super) fn label(&self) -> String {
        match &self.variant {
            Some(variant) => format!("{}/{}/{variant}", self.os, self.architecture),
            None => format!("{}/{}", self.os, self.architecture),
        }
    }
}

/// Returns Go's name of an architecture that may have the name of `uname` or Debian.
fn go_name(architecture: &str) -> String {
    match architecture.to_ascii_lowercase().as_str() {
        "x86_64" | "x86-64" => "amd64",
        "aarch64" => "arm64",
        "i386" => "386",
        "armhf" => "arm",
        other => other,
    }
    .to_owned()
}

fn architecture<'de, D: Deserializer<'de>>(from: D) -> Result<String, D::Error> {
    nullable(from).map(|name: String| go_name(&name))
}
