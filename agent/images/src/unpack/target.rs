//! The folder that a layer is unpacked into, and errors about its paths.

use std::path::Path;

use nix::errno::Errno;

use crate::archive::{TarError, printable, read_error};
use crate::error::{Error, Result};
use crate::fault::Fault;
use crate::root_dir::RootDir;

/// The folder that a layer is unpacked into.
pub(super) struct Target<'a> {
    /// Name of the layer, for errors.
    object: &'a str,
    pub(super) root: RootDir,
}

impl<'a> Target<'a> {
    pub(super) fn open(object: &'a str, path: &Path) -> Result<Self> {
        Ok(Self {
            object,
            root: RootDir::open(path)?,
        })
    }

    pub(super) fn object(&self) -> &str {
        self.object
    }

    pub(super) fn fault(&self, fault: Fault) -> Error {
        Error::invalid(self.object, fault)
    }

    pub(super) fn tar_error(&self, error: TarError) -> Error {
        match error {
            TarError::Fault(fault) => self.fault(fault.into()),
            TarError::Read(error) => read_error(self.object, error),
        }
    }

    pub(super) fn failed<'b>(
        &'b self,
        action: &'static str,
        path: &'b [u8],
    ) -> impl FnOnce(Errno) -> Error + use<'a, 'b> {
        move |errno| match errno {
            // An archive can cause these errors with its paths.
            Errno::ENAMETOOLONG | Errno::ENOTDIR | Errno::ELOOP | Errno::ENOENT => {
                self.fault(Fault::Entry {
                    path: printable(path),
                    reason: format!("cannot {action} it: {}", errno.desc()),
                })
            }
            errno => Error::os(action, &self.root.full_path(path))(errno),
        }
    }
}
