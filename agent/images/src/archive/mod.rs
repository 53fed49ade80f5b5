//! Decompresses tar archives, for [`volume_data::tar_reader`].

mod decompress;

pub use decompress::decompress;
pub(crate) use decompress::{Format, read_error, sniff};

pub(crate) use volume_data::tar_reader::{
    Entry, Extent, Kind, Rules, SparseMap, TAR_END, TarError, TarReader, normalise, padding,
    printable,
};
