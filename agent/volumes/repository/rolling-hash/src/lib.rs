//! Replaces the crate `rustic_cdc` 0.3.1, a dependency of rustic_core, by `[patch.crates-io]` in the workspace's
//! `Cargo.toml`. It computes the Rabin fingerprint by which files are cut into chunks.
//!
//! **Saves** time for each file of a backup: rustic_core builds the tables of the hash anew for every file, and the
//! original takes 16,000 polynomial divisions for them. The tables are linear, so 80 divisions are enough.
//!
//! **To measure or remove it**, delete the line of `[patch.crates-io]` and compare a backup of many small files. The
//! crate is unnecessary once rustic_core keeps the tables.

/// A polynomial over GF(2), one coefficient in each bit.
pub type Polynom64 = u64;

pub trait Polynom {
    /// Returns -1 for the zero polynomial.
    fn degree(&self) -> i32;
    #[must_use]
    fn modulo(&self, divisor: &Self) -> Self;
}

impl Polynom for Polynom64 {
    fn degree(&self) -> i32 {
        self.checked_ilog2().map_or(-1, u32::cast_signed)
    }

    fn modulo(&self, divisor: &Self) -> Self {
        assert_ne!(*divisor, 0, "division by the zero polynomial");
        let mut rest = *self;
        while let Some(shift) = divisor.leading_zeros().checked_sub(rest.leading_zeros()) {
            rest ^= divisor << shift;
        }
        rest
    }
}

pub trait RollingHash64 {
    /// Starts again with up to 63 bytes, and returns their number.
    fn reset_and_prefill_window<I: Iterator<Item = u8>>(&mut self, bytes: &mut I) -> usize;
    fn slide(&mut self, byte: u8);
}

const WINDOW_BYTES: usize = 64;

#[derive(Debug, Clone)]
pub struct Rabin64 {
    /// The latest 64 bytes as a polynomial, modulo the divisor.
    pub hash: Polynom64,
    top_byte_shift: i32,
    /// By the top byte of the hash: the term that reduces the hash after a shift by one byte.
    reductions: [Polynom64; 256],
    /// By the byte that leaves the window: its share of the hash.
    departures: [Polynom64; 256],
    window: [u8; WINDOW_BYTES],
    position: usize,
}

impl Rabin64 {
    /// # Panics
    /// Unless the window has 2^6 bytes and the divisor a degree from 8 to 56.
    #[must_use]
    pub fn new_with_polynom(window_bits: u32, divisor: &Polynom64) -> Self {
        let degree = divisor.degree();
        assert_eq!(1 << window_bits, WINDOW_BYTES);
        assert!((8..=56).contains(&degree), "invalid chunker polynomial");
        let past_window = (0..WINDOW_BYTES).fold(1, |term: u64, _| (term << 8).modulo(divisor));
        Self {
            hash: 0,
            top_byte_shift: degree - 8,
            reductions: linear_table(|bit| {
                let term = 1 << (degree + bit);
                term ^ Polynom64::modulo(&term, divisor)
            }),
            departures: linear_table(|bit| (past_window << bit).modulo(divisor)),
            window: [0; WINDOW_BYTES],
            position: 0,
        }
    }
}

/// Returns the values of a linear function for all bytes, from its values for single bits.
fn linear_table(of_bit: impl Fn(i32) -> Polynom64) -> [Polynom64; 256] {
    let mut table = [0; 256];
    for bit in 0..8 {
        let value = of_bit(bit);
        for lower in 0..1 << bit {
            table[(1 << bit) + lower] = table[lower] ^ value;
        }
    }
    table
}

impl RollingHash64 for Rabin64 {
    fn reset_and_prefill_window<I: Iterator<Item = u8>>(&mut self, bytes: &mut I) -> usize {
        (self.hash, self.window, self.position) = (0, [0; WINDOW_BYTES], 0);
        for byte in bytes.take(WINDOW_BYTES - 1) {
            self.slide(byte);
        }
        self.position
    }

    #[inline]
    fn slide(&mut self, byte: u8) {
        let departed = std::mem::replace(&mut self.window[self.position % WINDOW_BYTES], byte);
        self.position = self.position.wrapping_add(1);
        let top_byte = (self.hash >> self.top_byte_shift) as u8;
        self.hash = (self.hash << 8 | u64::from(byte))
            ^ self.departures[usize::from(departed)]
            ^ self.reductions[usize::from(top_byte)];
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_hash_is_the_remainder_of_the_window() {
        let divisor = 0x003d_a335_8b4d_c173;
        let bytes: Vec<u8> = (0..1000_u32).map(|n| (n * n / 7) as u8).collect();
        let mut rabin = Rabin64::new_with_polynom(6, &divisor);
        rabin.slide(9);
        let filled = rabin.reset_and_prefill_window(&mut bytes.iter().copied());
        assert_eq!(filled, 63);
        for window in bytes.windows(WINDOW_BYTES) {
            rabin.slide(window[63]);
            let append = |rest: u64, &byte| (rest << 8 | u64::from(byte)).modulo(&divisor);
            assert_eq!(rabin.hash, window.iter().fold(0, append));
        }
    }

    #[test]
    fn polynomials_are_divided_without_carry() {
        assert_eq!([0_u64, 1, 0b1000].map(|p| p.degree()), [-1, 0, 3]);
        assert_eq!([0b101_u64, 0b111].map(|p| p.modulo(&0b11)), [0, 1]);
    }
}
