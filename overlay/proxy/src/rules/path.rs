//! The normal form of paths, and the other readings that servers have of them.

use std::borrow::Cow;

/// Returns the path with unreserved characters unescaped, and without dot segments and doubled slashes. Returns `None`
/// if it has an invalid escape or a zero byte.
pub fn normalise(path: &str) -> Option<Cow<'_, str>> {
    let segments = path.strip_prefix('/')?;
    let is_special = |b: u8| matches!(b, b'%' | b'\\' | b';');
    let is_nested = |pair: &[u8]| pair == b"//" || pair == b"/.";
    if !path.bytes().any(is_special) && !path.as_bytes().windows(2).any(is_nested) {
        return Some(path.into());
    }
    let mut normal = String::with_capacity(path.len());
    let mut is_folder = false;
    for segment in segments.split('/') {
        let segment = unescape_unreserved(segment)?;
        is_folder = matches!(&*segment, "" | "." | "..");
        if segment == ".." {
            normal.truncate(normal.rfind('/').unwrap_or(0));
        } else if !is_folder {
            normal.push('/');
            normal.push_str(&segment);
        }
    }
    if is_folder {
        normal.push('/');
    }
    Some(normal.into())
}

/// Returns a path without its first `depth` segments. The result is empty or starts with a slash.
pub fn behind(path: &str, depth: usize) -> &str {
    let slash = path.match_indices('/').nth(depth);
    slash.map_or("", |(at, _)| &path[at..])
}

/// Returns a segment with its escapes replaced once.
pub fn decode(segment: &str) -> Cow<'_, [u8]> {
    match segment.contains('%') {
        true => percent_encoding::percent_decode_str(segment).into(),
        false => segment.as_bytes().into(),
    }
}

/// Returns the name that the most lenient server reads at the start of a segment. That server unescapes repeatedly,
/// splits at backslashes, drops `;parameters`, and ignores case, control characters, outer spaces and trailing dots.
pub fn lenient_name(segment: &str) -> Cow<'_, [u8]> {
    let is_plain = |b: u8| !b.is_ascii_uppercase() && !matches!(b, b'%' | b'\\' | b';');
    if segment.bytes().all(is_plain) && !segment.ends_with('.') {
        return segment.as_bytes().into();
    }
    let decoded = without_controls(&decode_repeatedly(segment));
    let mut name = first_name(&decoded);
    while let [rest @ .., b'.' | b' '] = name {
        name = rest;
    }
    name.to_ascii_lowercase().into()
}

/// Returns true if some servers read more than one segment.
pub fn hides_slash(segment: &str) -> bool {
    decode_repeatedly(segment).iter().any(is_slash)
}

fn is_slash(byte: &u8) -> bool {
    matches!(byte, b'/' | b'\\')
}

fn first_name(decoded: &[u8]) -> &[u8] {
    let mut names = decoded.split(|b| is_slash(b) || matches!(b, b';' | b'?' | b'#'));
    names.next().unwrap_or_default().trim_ascii()
}

/// Returns true if some servers end a segment early, at a control character.
pub fn hides_control(segment: &str) -> bool {
    segment.contains('%') && decode_repeatedly(segment).iter().any(u8::is_ascii_control)
}

fn without_controls(decoded: &[u8]) -> Vec<u8> {
    Vec::from_iter(decoded.iter().copied().filter(|b| !b.is_ascii_control()))
}

/// Returns the number of levels that some server goes up at a segment.
fn parents(segment: &str) -> usize {
    let is_parent = |piece: &&[u8]| {
        let before_control = piece.split(u8::is_ascii_control).next().unwrap_or_default();
        first_name(before_control) == b".." || first_name(&without_controls(piece)) == b".."
    };
    decode_repeatedly(segment)
        .split(is_slash)
        .filter(is_parent)
        .count()
}

/// Returns true if some server reads a `..` in the path.
pub fn has_parent(path: &str) -> bool {
    (path.contains('%') || path.contains(".."))
        && path.split('/').any(|segment| parents(segment) > 0)
}

/// Returns true if some server leaves the folder at which this rest of a path starts.
pub fn climbs(rest: &str) -> bool {
    let step = |depth: usize, segment| match parents(segment) {
        0 => Some(depth + usize::from(!lenient_name(segment).is_empty())),
        parents => depth.checked_sub(parents),
    };
    rest.split('/').try_fold(0, step).is_none()
}

/// Returns the segments that the most lenient server reads, in lower case and with their parameters.
pub fn pieces(path: &str) -> Vec<Vec<u8>> {
    let decoded = without_controls(&decode_repeatedly(path));
    let pieces = decoded.split(is_slash);
    pieces
        .map(|piece| piece.trim_ascii().to_ascii_lowercase())
        .collect()
}

fn hex_byte(high: u8, low: u8) -> Option<u8> {
    let digit = |b| char::from(b).to_digit(16);
    u8::try_from(digit(high)? * 16 + digit(low)?).ok()
}

fn unescape_unreserved(segment: &str) -> Option<Cow<'_, str>> {
    let Some((start, escapes)) = segment.split_once('%') else {
        return Some(segment.into());
    };
    let mut unescaped = start.to_owned();
    for piece in escapes.split('%') {
        let &[high, low] = piece.as_bytes().first_chunk()?;
        let byte = hex_byte(high, low).filter(|byte| *byte != 0)?;
        if byte.is_ascii_alphanumeric() || b"-._~".contains(&byte) {
            unescaped.push(byte.into());
            unescaped.push_str(&piece[2..]);
        } else {
            unescaped.push('%');
            unescaped.push_str(piece);
        }
    }
    Some(unescaped.into())
}

/// Replaces escapes until none is left, in linear time.
fn decode_repeatedly(segment: &str) -> Vec<u8> {
    let mut decoded = Vec::with_capacity(segment.len());
    for byte in segment.bytes() {
        decoded.push(byte);
        while let [.., b'%', high, low] = decoded[..]
            && let Some(byte) = hex_byte(high, low)
        {
            decoded.truncate(decoded.len() - 3);
            decoded.push(byte);
        }
    }
    decoded
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn paths_are_normalised() {
        for (path, normal) in [
            ("/", "/"),
            ("/a/b/", "/a/b/"),
            ("/x/../admin", "/admin"),
            ("/x/%2e%2E/admin", "/admin"),
            ("/../../a", "/a"),
            ("//a///b", "/a/b"),
            ("/a/.", "/a/"),
            ("/a/b/..", "/a/"),
            ("/a/..", "/"),
            ("/%61dmin/%7e", "/admin/~"),
            ("/.well-known/a..b/...", "/.well-known/a..b/..."),
            ("/group%2fproject/a%20b", "/group%2fproject/a%20b"),
            ("/100%25;v=1/%C3%A4", "/100%25;v=1/%C3%A4"),
        ] {
            assert_eq!(normalise(path).as_deref(), Some(normal), "{path}");
        }
    }

    #[test]
    fn invalid_escapes_are_refused_and_disguised_parents_are_found() {
        for path in "* /% /%a /%zz /%ä /%%32%65 /a%00".split(' ') {
            assert_eq!(normalise(path), None, "{path}");
        }
        let paths = r"/a/..%2fb /a%2f../b /a/..;/b /a\..\b /a/..%5cb /a/%252e%252e/b /a/..%20/b /a/.%09./b /a/..%3bx/b /..%0Ax";
        for path in paths.split(' ') {
            assert!(has_parent(path), "{path}");
        }
        assert!(!has_parent("/a..b/.../%0A"));
        assert!(climbs("/a/../../b") && climbs("//./..") && !climbs("/a/b/../..;/c"));
    }

    #[test]
    fn whole_segments_are_removed() {
        assert_eq!(behind("/a/b", 0), "/a/b");
        assert_eq!(behind("/a/b", 1), "/b");
        assert_eq!(behind("/a/", 1), "/");
        assert_eq!(behind("/a", 1), "");
    }

    proptest! {
        #[test]
        fn the_normal_form_is_stable(path in r"/(/|\.|\.\.|a|ä|%|%2e|%2F|%25|%32|e|;|\\){0,12}") {
            if let Some(normal) = normalise(&path) {
                prop_assert_eq!(normalise(&normal), Some(normal.clone()));
                prop_assert!(normal.starts_with('/') && !normal.contains("//"));
                prop_assert!(normal.split('/').all(|segment| segment != "." && segment != ".."));
            }
        }
    }
}
