//! The password hashes MD5-crypt and SHA-crypt, in the encoding of crypt(3).

use md5::Md5;
use sha2::{Digest, Sha256, Sha512};

/// Returns the hash of MD5-crypt. `magic` is `$1$` or `$apr1$`.
pub fn md5(password: &[u8], salt: &[u8], magic: &str) -> String {
    let alternate = hash::<Md5>([password, salt, password]);
    let stretched = cycle(&alternate, password.len());
    let by_bits = bits(password.len()).map(|is_set| if is_set { &[0][..] } else { &password[..1] });
    let parts = [password, magic.as_bytes(), salt, &stretched];
    let start = hash::<Md5>(parts.into_iter().chain(by_bits));
    let digest = iterate::<Md5>(start, password, salt, 1000);
    encode(
        &digest,
        [0, 6, 12, 1, 7, 13, 2, 8, 14, 3, 9, 15, 4, 10, 5, 11],
    )
}

/// Returns the hash of the scheme `$5$`.
pub fn sha256(password: &[u8], salt: &[u8], rounds: u32) -> String {
    let order = (0..10).flat_map(|i| [0, 1, 2].map(|k| i + (k + 2 * i) % 3 * 10));
    encode(
        &sha::<Sha256>(password, salt, rounds),
        order.chain([31, 30]),
    )
}

/// Returns the hash of the scheme `$6$`.
pub fn sha512(password: &[u8], salt: &[u8], rounds: u32) -> String {
    let order = (0..21).flat_map(|i| [0, 1, 2].map(|k| i + (k + i) % 3 * 21));
    encode(&sha::<Sha512>(password, salt, rounds), order.chain([63]))
}

fn sha<D: Digest>(password: &[u8], salt: &[u8], rounds: u32) -> Vec<u8> {
    let alternate = hash::<D>([password, salt, password]);
    let stretched = cycle(&alternate, password.len());
    let by_bits = bits(password.len()).map(|is_set| if is_set { &alternate } else { password });
    let start = hash::<D>([password, salt, &stretched].into_iter().chain(by_bits));
    let scramble =
        |text: &[u8], times| cycle(&hash::<D>(std::iter::repeat_n(text, times)), text.len());
    let password = scramble(password, password.len());
    let salt = scramble(salt, 16 + usize::from(start[0]));
    iterate::<D>(start, &password, &salt, rounds)
}

fn iterate<D: Digest>(start: Vec<u8>, password: &[u8], salt: &[u8], rounds: u32) -> Vec<u8> {
    (0..rounds).fold(start, |digest, round| {
        let (first, last) = match round % 2 {
            0 => (&digest[..], password),
            _ => (password, &digest[..]),
        };
        let salt = if round % 3 == 0 { &[] } else { salt };
        let middle = if round % 7 == 0 { &[] } else { password };
        hash::<D>([first, salt, middle, last])
    })
}

fn hash<'a, D: Digest>(parts: impl IntoIterator<Item = &'a [u8]>) -> Vec<u8> {
    let hasher = parts.into_iter().fold(D::new(), D::chain_update);
    hasher.finalize().to_vec()
}

fn cycle(bytes: &[u8], length: usize) -> Vec<u8> {
    bytes.iter().copied().cycle().take(length).collect()
}

/// Returns the bits of a number, from the lowest to the highest that is set.
fn bits(number: usize) -> impl Iterator<Item = bool> {
    (0..usize::BITS - number.leading_zeros()).map(move |bit| number >> bit & 1 == 1)
}

fn encode(digest: &[u8], order: impl IntoIterator<Item = usize>) -> String {
    const ALPHABET: &[u8] = b"./0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";
    let bytes: Vec<_> = order.into_iter().map(|i| usize::from(digest[i])).collect();
    let groups = bytes.chunks(3).flat_map(|group| {
        let value = group.iter().fold(0, |value, byte| value << 8 | byte);
        (0..=group.len()).map(move |i| char::from(ALPHABET[value >> (6 * i) & 63]))
    });
    groups.collect()
}
