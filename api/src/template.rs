//! Placeholders such as `{{.Node.Hostname}}` in a service's settings, replaced for each task.
//!
//! They are allowed in environment variables, host names and the sources of mounts, as in Swarm. Braces with anything but
//! a name that starts with `.Service.`, `.Task.` or `.Node.` are ordinary text, since programs have templates of their own.

use std::fmt::Write;

/// Values of the placeholders for one task.
#[derive(Debug, Clone, Copy, Default)]
pub struct TemplateValues<'a> {
    /// `.Service.ID`
    pub service_id: &'a str,
    /// `.Service.Name`, such as `shop_web`.
    pub service_name: &'a str,
    /// `.Task.ID`
    pub task_id: &'a str,
    /// `.Task.Name`, such as `shop_web.1`.
    pub task_name: &'a str,
    /// `.Task.Slot`, counted from 1.
    pub task_slot: u32,
    /// `.Node.ID`
    pub node_id: &'a str,
    /// `.Node.Hostname`
    pub node_hostname: &'a str,
    /// `.Node.Platform.OS`
    pub node_os: &'a str,
    /// `.Node.Platform.Architecture`
    pub node_arch: &'a str,
}

/// Returns true if a text contains placeholders.
#[must_use]
pub fn is_template(text: &str) -> bool {
    text.contains("{{")
}

/// Returns true if the value of a text depends on the task's node.
#[must_use]
pub fn depends_on_node(text: &str) -> bool {
    parts(text).flatten().any(|part| match part {
        Part::Placeholder(name) => name.starts_with(".Node.") || name == ".Task.ID",
        Part::Text(_) => false,
    })
}

/// Checks the placeholders of a text.
///
/// # Errors
/// Returns the problem and its cure.
pub fn check(text: &str) -> Result<(), String> {
    expand(text, &TemplateValues::default()).map(|_| ())
}

/// Returns the text with an example value for each placeholder, so that the rest of it can be checked.
///
/// # Errors
/// Returns the problem and its cure.
pub fn example(text: &str) -> Result<String, String> {
    let values = TemplateValues {
        service_id: "1",
        service_name: "1",
        task_id: "1",
        task_name: "1",
        task_slot: 1,
        node_id: "1",
        node_hostname: "1",
        node_os: "1",
        node_arch: "1",
    };
    expand(text, &values)
}

/// Returns the text with its placeholders replaced.
///
/// # Errors
/// Returns the problem and its cure if a placeholder is unknown or not closed.
pub fn expand(text: &str, values: &TemplateValues<'_>) -> Result<String, String> {
    let mut out = String::with_capacity(text.len());
    for part in parts(text) {
        match part? {
            Part::Text(text) => out.push_str(text),
            Part::Placeholder(name) => match name {
                ".Service.ID" => out.push_str(values.service_id),
                ".Service.Name" => out.push_str(values.service_name),
                ".Task.ID" => out.push_str(values.task_id),
                ".Task.Name" => out.push_str(values.task_name),
                // Writing to a string can't fail.
                ".Task.Slot" => drop(write!(out, "{}", values.task_slot)),
                ".Node.ID" => out.push_str(values.node_id),
                ".Node.Hostname" => out.push_str(values.node_hostname),
                ".Node.Platform.OS" => out.push_str(values.node_os),
                ".Node.Platform.Architecture" => out.push_str(values.node_arch),
                _ => {
                    let shown: String = name.chars().take(40).collect();
                    return Err(format!(
                        "unknown placeholder {{{{{shown}}}}}; use one of .Service.ID, .Service.Name, .Task.ID, \
                         .Task.Name, .Task.Slot, .Node.ID, .Node.Hostname, .Node.Platform.OS, \
                         .Node.Platform.Architecture"
                    ));
                }
            },
        }
    }
    Ok(out)
}

/// Replaces each `{{index .Service.Labels "KEY"}}` by the label's value, or by nothing if there is no such label.
pub fn expand_labels<'a>(text: &str, label: impl Fn(&str) -> Option<&'a str>) -> String {
    let replaced = |piece: &str| {
        let (call, after) = piece.split_once("}}")?;
        let map = call.trim_matches([' ', '-']).strip_prefix("index ")?;
        let key = map
            .trim()
            .strip_prefix(".Service.Labels ")?
            .trim()
            .strip_prefix('"')?
            .strip_suffix('"')?;
        Some([label(key).unwrap_or_default(), after].concat())
    };
    let mut pieces = text.split("{{");
    let mut out = pieces.next().unwrap_or_default().to_owned();
    out.extend(pieces.map(|piece| replaced(piece).unwrap_or_else(|| ["{{", piece].concat())));
    out
}

/// Beginnings of all placeholders.
const FAMILIES: [&str; 3] = [".Service.", ".Task.", ".Node."];

enum Part<'a> {
    Text(&'a str),
    /// Name without braces and surrounding spaces.
    Placeholder(&'a str),
}

/// Splits a text at its placeholders.
fn parts(text: &str) -> impl Iterator<Item = Result<Part<'_>, String>> {
    let mut rest = text;
    std::iter::from_fn(move || {
        if rest.is_empty() {
            return None;
        }
        let Some(inside) = rest.strip_prefix("{{") else {
            let (before, after) = rest.split_at(rest.find("{{").unwrap_or(rest.len()));
            rest = after;
            return Some(Ok(Part::Text(before)));
        };
        let name = inside.trim_start_matches([' ', '-']);
        if !FAMILIES.iter().any(|family| name.starts_with(family)) {
            rest = inside;
            return Some(Ok(Part::Text("{{")));
        }
        let Some((name, after)) = inside.split_once("}}") else {
            let shown: String = rest.chars().take(40).collect();
            rest = "";
            return Some(Err(format!("{shown:?} has no closing braces; add }}}}")));
        };
        rest = after;
        Some(Ok(Part::Placeholder(name.trim_matches([' ', '-']))))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const VALUES: TemplateValues<'_> = TemplateValues {
        service_id: "s1",
        service_name: "shop_web",
        task_id: "t1",
        task_name: "shop_web.2",
        task_slot: 2,
        node_id: "n1",
        node_hostname: "node1",
        node_os: "linux",
        node_arch: "x86_64",
    };

    #[test]
    fn placeholders_are_replaced() {
        for (text, want) in [
            ("plain } {", "plain } {"),
            ("{{ .Name }} {{json .}} {{", "{{ .Name }} {{json .}} {{"),
            ("{{{.Task.Slot}}", "{{{.Task.Slot}}"),
            ("{{.Node.Hostname}}", "node1"),
            ("data_{{ .Task.Slot }}-{{.Service.Name}}", "data_2-shop_web"),
            (
                "{{.Node.Platform.OS}}/{{.Node.Platform.Architecture}}",
                "linux/x86_64",
            ),
            (
                "{{.Task.Name}}.{{.Task.ID}} {{.Service.ID}} {{.Node.ID}}",
                "shop_web.2.t1 s1 n1",
            ),
        ] {
            assert_eq!(expand(text, &VALUES).as_deref(), Ok(want), "{text}");
        }
    }

    #[test]
    fn invalid_placeholders_are_refused_with_the_known_ones() {
        let unknown = check("{{.Node.Nmae}}").unwrap_err();
        assert!(
            unknown.starts_with("unknown placeholder {{.Node.Nmae}}; use one of"),
            "{unknown}"
        );
        assert!(unknown.contains(".Task.Slot"), "{unknown}");
        assert!(
            check("a{{.Task.Slot}")
                .unwrap_err()
                .contains("no closing braces")
        );
    }

    #[test]
    fn only_placeholders_of_the_node_depend_on_it() {
        assert!(depends_on_node("x{{.Node.ID}}"));
        assert!(!depends_on_node("x{{.Task.Slot}}"));
        assert!(!depends_on_node(".Node.ID"));
    }
}
