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
        let slips = strsim::osa_distance(&word, &candidate);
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
}
