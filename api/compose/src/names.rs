//! Checks the characters and the length of names.

use api::model::PayloadKind;
use api::template;
use api::yaml::shorten;

/// Maximum length of a stack's name. It leaves room for the names of services after it.
const STACK_LIMIT: usize = 40;
/// Maximum length of the full name of a service or network, the same as of a DNS label.
const LABEL_LIMIT: usize = 63;
/// Maximum length of a volume's name, which is also the name of its folder on the nodes.
const VOLUME_LIMIT: usize = 128;
/// Maximum length of the name of a secret or config.
const PAYLOAD_LIMIT: usize = 128;

/// Checks a name of letters, digits, `-` and `_` that starts and ends with a letter or digit.
fn label(what: &str, name: &str, limit: usize) -> Result<(), String> {
    characters(what, name, limit, "-_", "-_")
}

/// Checks a name of letters, digits and the characters `more`, which is not empty, not longer than `limit`, and neither
/// starts nor ends with one of `inner`.
fn characters(what: &str, name: &str, limit: usize, more: &str, inner: &str) -> Result<(), String> {
    let shown = shorten(name);
    if name.is_empty() {
        return Err(format!("the {what} name is empty"));
    }
    if let Some(wrong) = name
        .chars()
        .find(|c| !(c.is_ascii_alphanumeric() || more.contains(*c)))
    {
        let allowed: Vec<String> = more.chars().map(String::from).collect();
        return Err(match allowed.as_slice() {
            [first @ .., last] => format!(
                "the {what} name {shown:?} contains {wrong:?}; use only letters, digits, {} and {last}",
                first.join(", ")
            ),
            [] => format!("the {what} name {shown:?} contains {wrong:?}"),
        });
    }
    if name.starts_with(|c| inner.contains(c)) || name.ends_with(|c| inner.contains(c)) {
        return Err(format!(
            "the {what} name {shown:?} must start and end with a letter or a digit"
        ));
    }
    if name.len() > limit {
        return Err(format!(
            "the {what} name {shown:?} has {} characters, but the limit is {limit}",
            name.len()
        ));
    }
    Ok(())
}

/// Checks a stack's name.
pub(super) fn check_stack(name: &str) -> Result<(), String> {
    label("stack", name, STACK_LIMIT)
}

/// Checks a service's name and full name, which both resolve by DNS.
pub(super) fn check_service(name: &str, full: &str) -> Result<(), String> {
    let check = |name| characters("service", name, LABEL_LIMIT, "-_.", "-.");
    check(name)?;
    check(full)?;
    if name.contains("..") {
        return Err(format!(
            "the service name {:?} has two dots in a row",
            shorten(name)
        ));
    }
    Ok(())
}

/// Checks an alias of a service: DNS labels with dots between them.
pub(super) fn check_alias(name: &str) -> Result<(), String> {
    const NAME_LIMIT: usize = 253;
    if name.len() > NAME_LIMIT {
        return Err(format!(
            "the alias {:?} has more than {NAME_LIMIT} characters",
            shorten(name)
        ));
    }
    name.split('.')
        .try_for_each(|part| characters("alias", part, LABEL_LIMIT, "-_", "-"))
}

/// Checks a name by Docker's rule for volumes, networks, secrets and configs.
fn object(what: &str, name: &str, limit: usize) -> Result<(), String> {
    let shown = shorten(name);
    let Some(first) = name.chars().next() else {
        return Err(format!("the {what} name is empty"));
    };
    if let Some(wrong) = name
        .chars()
        .find(|c| !(c.is_ascii_alphanumeric() || "_.-".contains(*c)))
    {
        return Err(format!(
            "the {what} name {shown:?} contains {wrong:?}; use only letters, digits, -, _ and ."
        ));
    }
    if !first.is_ascii_alphanumeric() {
        return Err(format!(
            "the {what} name {shown:?} must start with a letter or a digit"
        ));
    }
    if name.len() > limit {
        return Err(format!(
            "the {what} name {shown:?} has {} characters, but the limit is {limit}",
            name.len()
        ));
    }
    Ok(())
}

/// Checks a network's full name.
pub(super) fn check_network(name: &str) -> Result<(), String> {
    object("network", name, LABEL_LIMIT)
}

/// Checks a volume's full name, which may contain placeholders such as `{{.Task.Slot}}`.
pub(super) fn check_volume(name: &str) -> Result<(), String> {
    object("volume", &template::example(name)?, VOLUME_LIMIT)
}

/// Checks the host name of a container, which may contain placeholders.
pub(super) fn check_hostname(name: &str) -> Result<(), String> {
    characters("host", &template::example(name)?, LABEL_LIMIT, "-_.", "-.")
}

/// Checks the full name of a secret or config.
pub(super) fn check_payload(kind: PayloadKind, name: &str) -> Result<(), String> {
    object(kind.as_str(), name, PAYLOAD_LIMIT)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_of_name_has_its_rules() {
        let long = "a".repeat(64);
        for (name, ok) in [
            ("web", true),
            ("Web-1_x", true),
            ("1", true),
            ("", false),
            ("-a", false),
            ("a_", true),
            ("_a", true),
            ("a.b", true),
            ("a..b", false),
            ("a.", false),
            ("ä", false),
            ("a b", false),
            (&long, false),
        ] {
            assert_eq!(check_service(name, name).is_ok(), ok, "{name}");
        }
        for (name, ok) in [
            ("data", true),
            ("a.b-c_", true),
            ("", false),
            (".a", false),
            ("a/b", false),
            (&long, false),
        ] {
            assert_eq!(check_network(name).is_ok(), ok, "{name}");
        }
        for (name, ok) in [
            ("db.internal", true),
            ("db", true),
            ("a..b", false),
            (".a", false),
        ] {
            assert_eq!(check_alias(name).is_ok(), ok, "{name}");
        }
        assert!(check_volume(&long).is_ok());
        assert!(check_volume("data_{{.Task.Slot}}").is_ok());
        assert!(check_volume("data_{{.Task.Slots}}").is_err());
        assert!(check_volume("data_{{.Name}}").is_err());
        assert!(check_hostname("{{.Node.Hostname}}.example.com").is_ok());
        assert!(check_stack(&long[..41]).is_err());
    }
}
