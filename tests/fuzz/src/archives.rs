//! The reader of tar archives.

use std::io;
use volume_data::tar_reader::{Limits, Rules, TarReader};

/// Reads an archive by each set of rules, also with right checksums, which random changes would spoil.
pub fn tar(bytes: &[u8]) {
    let mut mended = bytes.to_vec();
    let (blocks, _) = mended.as_chunks_mut::<512>();
    for block in blocks
        .iter_mut()
        .filter(|it| it[257..].starts_with(b"ustar"))
    {
        block[148..156].fill(b' ');
        let sum: u32 = block.iter().copied().map(u32::from).sum();
        block[148..155].copy_from_slice(format!("{sum:06o}\0").as_bytes());
    }
    for bytes in [bytes, &mended] {
        for rules in [Rules::Layer, Rules::Plain, Rules::Exact] {
            read(bytes, rules);
        }
    }
}

fn read(bytes: &[u8], rules: Rules) {
    let limits = Limits::default();
    let mut reader = TarReader::new(bytes, rules, limits);
    while let Ok(Some(entry)) = reader.next_entry() {
        assert!(entry.path.len().max(entry.target.len()) as u64 <= limits.path_bytes_max);
        if let Some(map) = reader.take_sparse_map() {
            assert!(map.size <= limits.sparse_bytes_max);
            assert!(
                map.extents
                    .iter()
                    .all(|it| it.offset + it.length <= map.size)
            );
            assert_eq!(
                map.extents.iter().map(|it| it.length).sum::<u64>(),
                entry.size
            );
        }
        if let Ok(count) = io::copy(&mut reader, &mut io::sink()) {
            assert_eq!(count, entry.size);
        }
    }
}
