//! Reads from a program's file what a machine needs to run it.

use super::version::Version;

/// Type of the section with the versions that the program needs of its libraries.
const SHT_GNU_VERNEED: usize = 0x6fff_fffe;

#[derive(Debug, PartialEq, Eq)]
pub struct Needs {
    /// Architecture, in the spelling of `uname -m`.
    pub arch: &'static str,
    /// Oldest C library that suffices; `None` for a static program.
    pub glibc: Option<Version>,
}

/// Returns the needs of a 64-bit little-endian program, or `None` for any other file.
pub fn needs(file: &[u8]) -> Option<Needs> {
    let number = |at: usize, len: usize| {
        let bytes = file.get(at..)?.get(..len)?;
        Some(
            bytes
                .iter()
                .rev()
                .fold(0_usize, |sum, byte| (sum << 8) | usize::from(*byte)),
        )
    };
    file.strip_prefix(b"\x7fELF\x02\x01")?;
    let arch = match number(0x12, 2)? {
        62 => "x86_64",
        183 => "aarch64",
        243 => "riscv64",
        _ => return None,
    };
    let (table, entry_len, count) = (number(0x28, 8)?, number(0x3a, 2)?, number(0x3c, 2)?);
    let field = |section: usize, at, len| number(table.checked_add(section * entry_len + at)?, len);
    let Some(needed) = (0..count).find(|index| field(*index, 4, 4) == Some(SHT_GNU_VERNEED)) else {
        return Some(Needs { arch, glibc: None });
    };
    // The section links to the table that has the versions' names.
    let strings = field(needed, 0x28, 4)?;
    let strings = file
        .get(field(strings, 0x18, 8)?..)?
        .get(..field(strings, 0x20, 8)?)?;
    let glibc = strings
        .split(|byte| *byte == 0)
        .filter_map(|name| Version::parse(str::from_utf8(name.strip_prefix(b"GLIBC_")?).ok()?))
        .max();
    Some(Needs { arch, glibc })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_program_names_its_architecture_and_c_library() {
        let file = std::fs::read("/bin/sh").unwrap();
        let found = needs(&file).unwrap();
        assert_eq!(found.arch, std::env::consts::ARCH);
        assert!(found.glibc > Version::parse("2.2") && found.glibc < Version::parse("3"));
        assert_eq!(needs(&file[..0x20]), None);
        assert_eq!(needs(b"#!/bin/sh\n"), None);
    }
}
