//! Passes descriptors to a shim in one message on its standard input: the descriptors, and one byte with the number of each.
//!
//! Setting the numbers between fork and exec would rule out `posix_spawn`. A fork copies the daemon's page tables, and
//! makes its next write to each page fault.

use nix::fcntl::{FcntlArg, fcntl};
use nix::sys::socket::{ControlMessage, ControlMessageOwned, MsgFlags, recvmsg, sendmsg};
use std::io::{self, IoSlice, IoSliceMut};
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd, RawFd};
use std::os::unix::net::UnixDatagram;

/// Maximum number of descriptors in a message.
const FDS_MAX: usize = 64;

/// Returns the standard input for a shim. `fds` are pairs of own descriptor and number in the shim, and must include
/// number 0. The result keeps them open until the shim has received them.
pub(crate) fn send(fds: impl IntoIterator<Item = (RawFd, RawFd)>) -> io::Result<OwnedFd> {
    let (fds, numbers): (Vec<_>, Vec<_>) = fds.into_iter().unzip();
    let numbers: Result<Vec<u8>, _> = numbers.into_iter().map(u8::try_from).collect();
    let numbers = numbers.map_err(io::Error::other)?;
    let (own, shims) = UnixDatagram::pair()?;
    let rights = [ControlMessage::ScmRights(&fds)];
    sendmsg::<()>(
        own.as_raw_fd(),
        &[IoSlice::new(&numbers)],
        &rights,
        MsgFlags::empty(),
        None,
    )?;
    Ok(shims.into())
}

/// Receives the descriptors and gives them their numbers. Call it before the process opens any file.
pub(crate) fn receive() -> io::Result<()> {
    let (mut numbers, mut space) = ([0; FDS_MAX], nix::cmsg_space!([RawFd; FDS_MAX]));
    let mut data = [IoSliceMut::new(&mut numbers)];
    let message = recvmsg::<()>(
        libc::STDIN_FILENO,
        &mut data,
        Some(&mut space),
        MsgFlags::MSG_DONTWAIT,
    )?;
    let Some(ControlMessageOwned::ScmRights(fds)) = message.cmsgs()?.next() else {
        return Err(io::ErrorKind::InvalidData.into());
    };
    // Moved out of the way first: a descriptor may have the target number of another one.
    let spare = RawFd::from(numbers.into_iter().max().unwrap_or_default()) + 1;
    let mut moved = Vec::new();
    for fd in fds {
        // SAFETY: the kernel has just created both descriptors, and nothing else owns them.
        moved.push(unsafe {
            OwnedFd::from_raw_fd(fcntl(
                OwnedFd::from_raw_fd(fd),
                FcntlArg::F_DUPFD_CLOEXEC(spare),
            )?)
        });
    }
    for (fd, number) in moved.iter().zip(numbers) {
        // SAFETY: no object of this process owns a descriptor with the target number yet.
        nix::errno::Errno::result(unsafe { libc::dup2(fd.as_raw_fd(), number.into()) })?;
    }
    Ok(())
}
