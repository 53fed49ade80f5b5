//! The shims' program as a file that nobody can write.
//!
//! Copies of a shim run in containers, whose processes may reach its file through `/proc/PID/exe`. If they could write that
//! file, they would replace the node's daemon (CVE-2019-5736).

use nix::errno::Errno;
use nix::fcntl::{FcntlArg, SealFlag, fcntl};
use nix::sys::memfd::{MFdFlags, memfd_create};
use std::fs::File;
use std::io;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd, RawFd};
use std::path::{Path, PathBuf};

/// Argument of the system call `mount_setattr`.
#[repr(C)]
#[derive(Default)]
struct MountAttributes {
    set: u64,
    clear: u64,
    propagation: u64,
    user_namespace: u64,
}

/// A program that stays the same when its file is replaced, and can't be changed through its processes.
#[derive(Debug)]
pub(crate) struct ReadOnlyProgram(File);

impl ReadOnlyProgram {
    /// Opens a read-only mount of the program, which takes neither memory nor disk space. Where the kernel refuses that, makes
    /// a sealed copy in memory.
    pub fn open(path: &Path) -> io::Result<Self> {
        let program = File::open(path)?;
        Self::mounted(&program).or_else(|error| {
            tracing::info!(%error, "can't mount the shims' program read-only; copying it to memory");
            Self::sealed(&program)
        })
    }

    /// Returns the path by which this process and its children execute the program.
    pub fn path(&self) -> PathBuf {
        path_of(&self.0)
    }

    fn mounted(program: &File) -> io::Result<Self> {
        const READ_ONLY: u64 = 1;
        let flags =
            libc::OPEN_TREE_CLONE | libc::OPEN_TREE_CLOEXEC | libc::AT_EMPTY_PATH.unsigned_abs();
        // SAFETY: an open descriptor and a string with its end; returns a new descriptor or an error.
        let mount = unsafe {
            libc::syscall(
                libc::SYS_open_tree,
                program.as_raw_fd(),
                c"".as_ptr(),
                flags,
            )
        };
        let mount = RawFd::try_from(Errno::result(mount)?).map_err(io::Error::other)?;
        // SAFETY: the kernel has just created the descriptor.
        let mount = unsafe { OwnedFd::from_raw_fd(mount) };
        let attributes = MountAttributes {
            set: READ_ONLY,
            ..MountAttributes::default()
        };
        // SAFETY: as above, and a struct of the given size that outlives the call.
        Errno::result(unsafe {
            libc::syscall(
                libc::SYS_mount_setattr,
                mount.as_raw_fd(),
                c"".as_ptr(),
                libc::AT_EMPTY_PATH,
                &raw const attributes,
                size_of::<MountAttributes>(),
            )
        })?;
        // Once `mount` is closed, the mount belongs to no namespace, so not even root can make it writable.
        File::open(path_of(&mount)).map(Self)
    }

    fn sealed(mut program: &File) -> io::Result<Self> {
        let flags = MFdFlags::MFD_CLOEXEC | MFdFlags::MFD_ALLOW_SEALING;
        // Kernels before 6.3 don't know this flag; later ones may need it.
        let executable = flags | MFdFlags::from_bits_retain(libc::MFD_EXEC);
        let copy = memfd_create("shim", executable).or_else(|_| memfd_create("shim", flags));
        let mut copy = File::from(copy?);
        io::copy(&mut program, &mut copy)?;
        let seals = SealFlag::F_SEAL_WRITE
            | SealFlag::F_SEAL_GROW
            | SealFlag::F_SEAL_SHRINK
            | SealFlag::F_SEAL_SEAL;
        fcntl(&copy, FcntlArg::F_ADD_SEALS(seals))?;
        File::open(path_of(&copy)).map(Self)
    }
}

fn path_of(fd: &impl AsRawFd) -> PathBuf {
    format!("/proc/self/fd/{}", fd.as_raw_fd()).into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;
    use std::process::Command;

    #[test]
    fn both_kinds_refuse_writes_and_run_after_their_file_was_replaced() {
        for open in [ReadOnlyProgram::mounted, ReadOnlyProgram::sealed] {
            let dir = tempfile::tempdir().unwrap();
            let path = dir.path().join("program");
            // By another process: a child of a parallel test could inherit a writable descriptor, and keep the file busy.
            assert!(
                Command::new("cp")
                    .arg("/bin/sh")
                    .arg(&path)
                    .status()
                    .unwrap()
                    .success()
            );
            let program = open(&File::open(&path).unwrap()).expect("this test needs root");
            assert!(fs::write(program.path(), "changed").is_err());
            fs::remove_file(&path).unwrap();
            fs::write(&path, "another version").unwrap();
            let mut command = Command::new(program.path());
            let ended = command.args(["-c", "exit 7"]).status().unwrap();
            assert_eq!(ended.code(), Some(7));
        }
    }
}
