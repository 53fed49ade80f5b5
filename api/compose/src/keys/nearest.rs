//! Suggestions for misspelled words.

/// Returns the known word nearest to a misspelled one: at most two typing errors away, or with the same beginning.
pub(crate) fn nearest<'k>(
    word: &str,
    known: impl IntoIterator<Item = &'k (impl AsRef<str> + 'k)>,
) -> Option<String> {
    const LONGEST: usize = 40;
    if word.len() > LONGEST {
        return None;
    }
    let plain = |text: &str| text.to_lowercase().replace('-', "_");
    let word = plain(word);
    let rank = |candidate: &str| {
        let candidate = plain(candidate);
        let slips = distance(&word, &candidate);
        if slips <= 2 && slips * 2 < candidate.chars().count().max(3) {
            return Some(slips);
        }
        let begun = word.len() >= 3 && candidate.starts_with(&word);
        let longer = candidate.len() >= 4 && word.starts_with(&candidate);
        (begun || longer).then_some(3)
    };
    let ranked = known
        .into_iter()
        .filter_map(|k| rank(k.as_ref()).map(|rank| (rank, k.as_ref())));
    // Among equally near words, the first is returned. Honoured keys come first.
    ranked
        .min_by_key(|(rank, _)| *rank)
        .map(|(_, known)| known.to_owned())
}

/// Returns the number of insertions, deletions, substitutions and swaps of neighbours between two short texts.
fn distance(a: &str, b: &str) -> usize {
    let (a, b): (Vec<char>, Vec<char>) = (a.chars().collect(), b.chars().collect());
    let mut before: Vec<usize> = Vec::new();
    let mut last: Vec<usize> = (0..=b.len()).collect();
    for (i, from) in a.iter().enumerate() {
        let mut row = Vec::with_capacity(b.len() + 1);
        row.push(i + 1);
        for (j, to) in b.iter().enumerate() {
            let mut best = (last[j] + usize::from(from != to))
                .min(last[j + 1] + 1)
                .min(row[j] + 1);
            if i > 0 && j > 0 && a[i - 1] == *to && b[j - 1] == *from {
                best = best.min(before[j - 1] + 1);
            }
            row.push(best);
        }
        before = std::mem::replace(&mut last, row);
    }
    last.last().copied().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::keys::SERVICE;

    #[test]
    fn the_nearest_key_is_suggested() {
        let known: Vec<&str> = SERVICE.all().collect();
        for (word, want) in [
            ("dependson", Some("depends_on")),
            ("depends-on", Some("depends_on")),
            ("Image", Some("image")),
            ("imgae", Some("image")),
            ("enviroment", Some("environment")),
            ("env", Some("environment")),
            ("port", Some("ports")),
            ("volume", Some("volumes")),
            ("commands", Some("command")),
            ("entry", Some("entrypoint")),
            ("x", None),
            ("bananas", None),
            ("", None),
        ] {
            assert_eq!(nearest(word, &known).as_deref(), want, "{word}");
        }
    }

    #[test]
    fn the_distance_is_the_number_of_typing_errors() {
        for (a, b, want) in [
            ("", "", 0),
            ("", "ab", 2),
            ("ab", "ba", 1),
            ("kitten", "sitting", 3),
            ("a", "a", 0),
        ] {
            assert_eq!(distance(a, b), want);
            assert_eq!(distance(b, a), want);
        }
    }
}
