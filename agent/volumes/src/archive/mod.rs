//! Tar archives that keep numeric owners, modes, mtimes, extended attributes, links and holes.

mod checkout;
mod digest;
mod headers;
#[cfg(target_os = "linux")]
mod pack;
mod pax;
mod portable;
mod reader;
#[cfg(target_os = "linux")]
mod unpack;

pub use checkout::{CheckoutLimits, repack_as_checkout};
pub use digest::digest;
pub use portable::{Owners, pack_portable};
#[cfg(target_os = "linux")]
pub use {pack::pack, unpack::unpack};

/// Headers and content are padded to multiples of this size.
const SECTOR_BYTES: usize = 512;

fn padding(len: u64) -> usize {
    len.wrapping_neg() as usize % SECTOR_BYTES
}
