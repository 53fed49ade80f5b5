//! Reads a rule of Traefik that consists of hosts and prefixes. Pure.

/// Alternatives, each with a host and a prefix. An empty one matches all.
type Places = Vec<(String, String)>;

const PLACES_MAX: usize = 256;
const RULE_BYTES_MAX: usize = 4 << 10;

/// Returns each host with a prefix that a rule matches, or what routes can't express.
pub fn places(mut rule: &str) -> Result<Places, String> {
    if rule.len() > RULE_BYTES_MAX || rule.matches('(').count() > PLACES_MAX {
        return Err("such a long rule".into());
    }
    let places = either(&mut rule)?;
    match rule.trim() {
        "" if places.iter().any(|place| place.0.is_empty()) => Err("a rule without a host".into()),
        "" => Ok(places),
        rest => Err(format!("{rest:?} in its rule")),
    }
}

fn take(text: &mut &str, word: &str) -> bool {
    text.trim_start()
        .strip_prefix(word)
        .map(|rest| *text = rest)
        .is_some()
}

fn either(text: &mut &str) -> Result<Places, String> {
    let mut places = both(text)?;
    while take(text, "||") {
        places.extend(both(text)?);
    }
    Ok(places)
}

fn both(text: &mut &str) -> Result<Places, String> {
    let mut places = matcher(text)?;
    while take(text, "&&") {
        let others = matcher(text)?;
        let one = |a: &str, b: &str| (a.is_empty() || b.is_empty()).then(|| [a, b].concat());
        let pairs = places.iter().flat_map(|a| {
            others
                .iter()
                .map(move |b| one(&a.0, &b.0).zip(one(&a.1, &b.1)))
        });
        let joined: Option<Places> = pairs.take(PLACES_MAX + 1).collect();
        places = joined
            .filter(|it| it.len() <= PLACES_MAX)
            .ok_or("two hosts or prefixes at once")?;
    }
    Ok(places)
}

fn matcher(text: &mut &str) -> Result<Places, String> {
    if take(text, "(") {
        let places = either(text)?;
        return take(text, ")")
            .then_some(places)
            .ok_or("an open bracket".into());
    }
    let (name, rest) = text.split_once('(').ok_or("an empty or incomplete rule")?;
    let (values, rest) = rest.split_once(')').ok_or("an open bracket")?;
    *text = rest;
    let values = values
        .split(',')
        .map(|value| value.trim().trim_matches(['`', '"']).to_owned());
    match name.trim() {
        "Host" => Ok(values.map(|host| (host, String::new())).collect()),
        "PathPrefix" => Ok(values
            .map(|path| (String::new(), path.trim_end_matches('/').into()))
            .collect()),
        other => Err(format!("the matcher {other}")),
    }
}
