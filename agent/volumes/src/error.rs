//! Errors that name a path and keep their kind.

use std::ffi::OsStr;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

pub fn invalid(message: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, message.into())
}

pub trait Context<T> {
    /// Prefixes the error with `path`, which is relative to `root`. Not for errors of streams.
    fn at(self, root: &Path, path: &[u8]) -> io::Result<T>;
}

impl<T, E: Into<io::Error>> Context<T> for Result<T, E> {
    fn at(self, root: &Path, path: &[u8]) -> io::Result<T> {
        self.map_err(|error| {
            let error = error.into();
            let mut full = root.to_owned();
            if !path.is_empty() {
                full.push(OsStr::from_bytes(path));
            }
            io::Error::new(error.kind(), format!("{full:?}: {error}"))
        })
    }
}
