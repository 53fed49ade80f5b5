//! Version and commit of this build.

/// Text of `--version`, after the program's name.
pub const LONG: &str = concat!(env!("CARGO_PKG_VERSION"), " (", env!("SOURCE_COMMIT"), ")");

/// The same as one semantic version, with the commit as build metadata.
pub const SEMANTIC: &str = concat!(env!("CARGO_PKG_VERSION"), "+", env!("SOURCE_COMMIT"));
