//! Escapes `"`, `<` and `>` in a query before hyper reads it. hyper refuses them, but scripts send them, and other proxies pass
//! them on.

use httlib_huffman::DecoderSpeed;

const PREFACE_BYTES: usize = 24;
const FRAME_HEAD_BYTES: usize = 9;
/// Largest frame that hyper accepts.
const FRAME_BYTES_MAX: usize = 16_384;
const HEADERS: u8 = 1;
const PADDED: u8 = 0x08;
const PRIORITY: u8 = 0x20;

/// Returns the escaped form of a byte that hyper refuses in a query.
pub fn escaped(byte: u8) -> Option<&'static [u8]> {
    match byte {
        b'"' => Some(b"%22"),
        b'<' => Some(b"%3C"),
        b'>' => Some(b"%3E"),
        _ => None,
    }
}

/// Replacement of a range of the bytes that were read.
pub type Edit = (std::ops::Range<usize>, Vec<u8>);

/// Follows the frames of an HTTP/2 connection. It changes only a `:path` that stays out of the client's table of headers,
/// as curl's does, in a frame that has arrived in one piece.
#[derive(Debug)]
pub struct Frames {
    /// Bytes that precede the next frame.
    skip: usize,
    head: [u8; FRAME_HEAD_BYTES],
    head_len: usize,
}

impl Frames {
    pub fn new() -> Self {
        Self {
            skip: PREFACE_BYTES,
            head: [0; FRAME_HEAD_BYTES],
            head_len: 0,
        }
    }

    pub fn feed(&mut self, input: &[u8]) -> Vec<Edit> {
        let (mut at, mut edits) = (0, Vec::new());
        loop {
            let skipped = self.skip.min(input.len() - at);
            (self.skip, at) = (self.skip - skipped, at + skipped);
            let taken = (FRAME_HEAD_BYTES - self.head_len).min(input.len() - at);
            self.head[self.head_len..][..taken].copy_from_slice(&input[at..][..taken]);
            (self.head_len, at) = (self.head_len + taken, at + taken);
            if self.head_len < FRAME_HEAD_BYTES {
                return edits;
            }
            let [high, middle, low, kind, flags, ..] = self.head;
            (self.head_len, self.skip) = (0, u32::from_be_bytes([0, high, middle, low]) as usize);
            if kind == HEADERS
                && taken == FRAME_HEAD_BYTES
                && let Some(payload) = input[at..]
                    .get(..self.skip)
                    .and_then(|it| with_escaped_path(it, flags))
            {
                let length = (payload.len() as u32).to_be_bytes();
                edits.push((
                    at - taken..at + self.skip,
                    [&length[1..], &self.head[3..], &payload].concat(),
                ));
            }
        }
    }
}

/// Reads an integer of HPACK (RFC 7541, 5.1) whose first byte has these bits for it.
fn integer(input: &mut &[u8], mask: u8) -> Option<usize> {
    let mut value = usize::from(input.split_off_first()? & mask);
    if value < usize::from(mask) {
        return Some(value);
    }
    for shift in [0, 7, 14] {
        let byte = input.split_off_first()?;
        value += usize::from(byte & 0x7f) << shift;
        if byte & 0x80 == 0 {
            return Some(value);
        }
    }
    None
}

/// Reads a string of HPACK, and returns it with true if it is in Huffman's code.
fn string<'a>(input: &mut &'a [u8]) -> Option<(&'a [u8], bool)> {
    let is_coded = input.first()? & 0x80 != 0;
    let length = integer(input, 0x7f)?;
    Some((input.split_off(..length)?, is_coded))
}

/// Returns the payload of a HEADERS frame with an escaped query, or `None` if it stays as it is.
fn with_escaped_path(payload: &[u8], flags: u8) -> Option<Vec<u8>> {
    let mut rest = payload
        .get(if flags & PRIORITY == 0 { 0 } else { 5 }..)
        .filter(|_| flags & PADDED == 0)?;
    // Four pseudo-headers come first, after at most two changes of the table's size.
    for _ in 0..6 {
        let (mask, has_value) = match rest.first()? {
            0x80.. => (0x7f, false),
            0x40.. => (0x3f, true),
            0x20.. => (0x1f, false),
            _ => (0x0f, true),
        };
        let index = integer(&mut rest, mask)?;
        if !has_value {
            continue;
        }
        if index == 0 {
            string(&mut rest)?;
        }
        let start = payload.len() - rest.len();
        let (mut path, is_coded) = string(&mut rest)?;
        // The static table has `:path` at 4 and 5.
        if mask != 0x0f || !matches!(index, 4 | 5) {
            continue;
        }
        let mut decoded = Vec::new();
        if is_coded {
            // The codes of the three characters begin with seven ones.
            let has_ones = |pair: &[u8]| {
                (0..=9).any(|shift| u16::from_be_bytes([pair[0], pair[1]]) >> shift & 0x7f == 0x7f)
            };
            path.windows(2).find(|pair| has_ones(pair))?;
            httlib_huffman::decode(path, &mut decoded, DecoderSpeed::FourBits).ok()?;
            path = &decoded;
        }
        let (before, query) = path.split_at(path.iter().position(|it| *it == b'?')?);
        query.iter().find_map(|it| escaped(*it))?;
        let mut path = before.to_vec();
        query
            .iter()
            .for_each(|byte| path.extend(escaped(*byte).unwrap_or(std::slice::from_ref(byte))));
        let length = match path.len().checked_sub(0x7f) {
            None => vec![path.len() as u8],
            Some(more) => vec![0x7f, more as u8 | 0x80, (more >> 7) as u8],
        };
        return Some([&payload[..start], &length, &path, rest].concat())
            .filter(|it| it.len() <= FRAME_BYTES_MAX);
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn frame(kind: u8, payload: &[u8]) -> Vec<u8> {
        [
            &(payload.len() as u32).to_be_bytes()[1..],
            &[kind, 5, 0, 0, 0, 1],
            payload,
        ]
        .concat()
    }

    /// Returns a request with a `:path` of this first byte.
    fn request(first: u8, length: &[u8], path: &[u8]) -> Vec<u8> {
        frame(
            HEADERS,
            &[&[0x82, 0x41, 1, b'a', first], length, path, &[0x87]].concat(),
        )
    }

    #[test]
    fn only_a_query_outside_the_table_is_escaped() {
        let mut coded = Vec::new();
        httlib_huffman::encode(br#"/"?q="a">"#, &mut coded).unwrap();
        let (plain, long) = (
            request(4, &[3], b"/?<"),
            [&b"/?"[..], &[b'<'; 100]].concat(),
        );
        for (input, expected) in [
            (
                request(4, &[0x80 | coded.len() as u8], &coded),
                Some(request(4, &[15], br#"/"?q=%22a%22%3E"#)),
            ),
            (plain.clone(), Some(request(4, &[5], b"/?%3C"))),
            (
                request(4, &[102], &long),
                Some(request(
                    4,
                    &[0x7f, 0xaf, 1],
                    format!("/?{}", "%3C".repeat(100)).as_bytes(),
                )),
            ),
            (request(0x44, &[3], b"/?<"), None),
            (frame(0, &plain), None),
        ] {
            let mut frames = Frames::new();
            let start = [&[0; PREFACE_BYTES][..], &frame(0, &plain)].concat();
            assert!(start.chunks(5).all(|piece| frames.feed(piece).is_empty()));
            assert_eq!(
                frames.feed(&input),
                Vec::from_iter(expected.map(|it| (0..input.len(), it)))
            );
        }
    }

    proptest! {
        #[test]
        fn any_payload_is_read_without_a_panic(payload in prop::collection::vec(prop_oneof![0..6u8, any::<u8>()], 0..40), flags: u8) {
            prop_assert!(with_escaped_path(&payload, flags).is_none_or(|it| it.contains(&b'%')));
        }
    }
}
