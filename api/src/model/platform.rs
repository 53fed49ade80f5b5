//! Operating systems and architectures that a service can run on.

use super::NodeDescription;
use crate::wire::Proto;
use serde::{Deserialize, Serialize};
use std::fmt;

/// Operating system and architecture. An empty part stands for any.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, Proto)]
pub struct Platform {
    /// Operating system, such as `linux`.
    pub os: String,
    /// Architecture as Go or `uname -m` names it.
    pub arch: String,
}

impl Platform {
    /// Reads `OS/ARCH`, `OS/ARCH/VARIANT`, `OS` or `ARCH`.
    #[must_use]
    pub fn named(text: &str) -> Self {
        let mut parts = text.split('/');
        let (os, arch) = match (parts.next().unwrap_or_default(), parts.next()) {
            (os, Some(arch)) => (os, arch),
            (os @ ("linux" | "windows"), None) => (os, ""),
            (arch, None) => ("", arch),
        };
        Self {
            os: os.into(),
            arch: arch.into(),
        }
    }

    /// Returns true if this is a node's own platform.
    #[must_use]
    pub fn is_of(&self, node: &NodeDescription) -> bool {
        let is_match = |wanted: &str, own| wanted.is_empty() || wanted.eq_ignore_ascii_case(own);
        is_match(&self.os, &node.os) && is_match(go_arch(&self.arch), go_arch(&node.arch))
    }

    /// Returns the platform of 64 bits whose processors run this one's programs too.
    #[must_use]
    pub fn wider(&self) -> Option<Self> {
        let arch = match go_arch(&self.arch) {
            "386" => "amd64",
            "arm" => "arm64",
            _ => return None,
        };
        Some(Self {
            os: self.os.clone(),
            arch: arch.into(),
        })
    }
}

impl fmt::Display for Platform {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let is_whole = !self.os.is_empty() && !self.arch.is_empty();
        let slash = if is_whole { "/" } else { "" };
        write!(f, "{}{slash}{}", self.os, self.arch)
    }
}

/// Returns the name that images have for an architecture.
#[must_use]
pub fn go_arch(name: &str) -> &str {
    match name {
        "x86_64" | "x86-64" => "amd64",
        "aarch64" => "arm64",
        "i386" | "i586" | "i686" => "386",
        "armhf" | "armel" | "armv6l" | "armv7l" | "armv8l" => "arm",
        "loongarch64" => "loong64",
        other => other,
    }
}
