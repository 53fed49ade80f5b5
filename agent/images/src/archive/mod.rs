//! Reads and writes tar archives. Archives come from untrusted sources, so every size is limited.

mod decompress;
mod entry;
mod extended_header;
mod fields;
mod sparse;
mod tar_reader;
mod tar_writer;
#[cfg(test)]
mod tests;

pub use decompress::decompress;
pub(crate) use decompress::{Format, read_error, sniff};
pub(crate) use entry::{Entry, Kind, normalise, printable};
pub use sparse::{Extent, SparseMap};
pub(crate) use tar_reader::{TarError, TarReader};
pub(crate) use tar_writer::{TAR_END, padding};
