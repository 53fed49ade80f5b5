//! Finds no-break spaces where YAML needs a space. They come with text that is copied from a web page, look like spaces,
//! and make YAML read the line as part of a name.

/// No-break space, figure space and narrow no-break space.
const SPACES: [char; 3] = ['\u{a0}', '\u{2007}', '\u{202f}'];

pub(super) const PROBLEM: &str = "the line has a no-break space where YAML needs an ordinary one";
pub(super) const CURE: &str = "replace the no-break spaces of the file, such as U+00A0, which often come with text from a web page";

/// Returns line and column of the first such space: in the indentation, after the `-` of an item, or after the `:` of a key.
pub(super) fn find(text: &str) -> Option<(u64, u64)> {
    if !text.contains(SPACES) {
        return None;
    }
    // Indentation of the line that has begun a block of text with `|` or `>`.
    let mut block = None;
    for (line, number) in text.lines().zip(1..) {
        let indent = line.len() - line.trim_start_matches(' ').len();
        if line.trim_ascii().is_empty() || block.is_some_and(|outer| indent > outer) {
            continue;
        }
        let begins_block = line
            .trim_end()
            .trim_end_matches(['+', '-'])
            .ends_with(['|', '>']);
        block = begins_block.then_some(indent);
        let Some((before, _)) = line.split_once(SPACES) else {
            continue;
        };
        let rest = before.trim_start_matches([' ', '-']);
        let is_key = |key: &str| !key.contains([' ', '#', '"', '\'', '=']);
        if rest.is_empty() || rest.strip_suffix(':').is_some_and(is_key) {
            return Some((number, before.chars().count() as u64 + 1));
        }
    }
    None
}
