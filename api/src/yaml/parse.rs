//! Parses YAML into [`Node`]s.
//!
//! Numbers keep their text: `1.20` in an environment is not `1.2`. Only `true` and `false` are booleans, and a number with
//! a leading zero is a string. Aliases and merge keys are resolved here; values keep the position where they are written.
//! Duplicate keys are errors. Depth and size of the result are limited.

use super::{Budget, Entry, Merge, Node, Position, Value, join_path, shorten};
use granit_parser::{
    ErrorKind, Event, Marker, Parser, ScalarStyle, ScanError, Span, StrInput, Tag,
};
use std::collections::HashMap;

/// Maximum nesting depth. A Compose file has about 10 levels.
const DEPTH_LIMIT: usize = 40;

/// A YAML error.
#[derive(Debug, PartialEq)]
pub struct Fault {
    pub at: Position,
    pub path: String,
    pub problem: String,
    pub cure: Option<String>,
}

/// Parses the file with this number. Returns a tree for each document that has content.
pub fn parse(text: &str, file: u32, budget: &mut Budget) -> Result<Vec<Node>, Vec<Fault>> {
    let mut options = granit_parser::options! {
        // A long inline mapping may be the value of an anchor before a key.
        simple_key_max_lookahead: 8192,
    };
    options.set_emit_comments(false);
    let mut reader = Reader {
        events: Parser::new_from_str_with_options(text, options),
        file,
        budget,
        anchors: HashMap::new(),
        path: String::new(),
        faults: Vec::new(),
    };
    let read = reader.documents();
    let mut faults = reader.faults;
    match read {
        Ok(documents) if faults.is_empty() => Ok(documents),
        Ok(_) => Err(faults),
        Err(fatal) => {
            faults.push(fatal);
            Err(faults)
        }
    }
}

struct Reader<'t, 'b> {
    events: Parser<'t, StrInput<'t>>,
    file: u32,
    budget: &'b mut Budget,
    /// Anchored values with their depth, by the parser's number.
    anchors: HashMap<usize, (Node, usize)>,
    /// Path of the current value.
    path: String,
    faults: Vec<Fault>,
}

impl<'t> Reader<'t, '_> {
    fn position(&self, mark: &Marker) -> Position {
        let number = |n: usize| u64::try_from(n).unwrap_or(u64::MAX);
        Position {
            file: self.file,
            line: number(mark.line()),
            column: number(mark.col()).saturating_add(1),
        }
    }

    fn fault(&self, at: Position, problem: impl Into<String>, cure: Option<&str>) -> Fault {
        Fault {
            at,
            path: self.path.clone(),
            problem: problem.into(),
            cure: cure.map(Into::into),
        }
    }

    fn next(&mut self) -> Result<Option<(Event<'t>, Span)>, Fault> {
        self.events
            .next_event()
            .transpose()
            .map_err(|error| self.invalid(&error))
    }

    fn invalid(&self, error: &ScanError) -> Fault {
        let problem = match error.kind() {
            ErrorKind::UnknownAnchor => "alias references unknown anchor".into(),
            _ => error.info().replace('\n', " "),
        };
        let at = self.position(error.marker());
        let path = String::new();
        Fault {
            at,
            path,
            problem: format!("invalid YAML: {problem}"),
            cure: None,
        }
    }

    fn documents(&mut self) -> Result<Vec<Node>, Fault> {
        let mut documents = Vec::new();
        while let Some((event, span)) = self.next()? {
            if !event.is_node() {
                continue;
            }
            let (node, _) = self.node(event, &span, 0)?;
            if node.value != Value::Null {
                documents.push(node);
            }
        }
        Ok(documents)
    }

    /// Reads the value that starts with this event. Returns it with its depth, which is 0 for a scalar.
    fn node(
        &mut self,
        event: Event<'t>,
        span: &Span,
        level: usize,
    ) -> Result<(Node, usize), Fault> {
        let at = self.position(&span.start);
        let too_much = |reader: &Self| {
            Err(reader.fault(
                at,
                "too many values, or values nested too deeply",
                Some("check the YAML aliases (*name), which may expand to many values"),
            ))
        };
        if level > DEPTH_LIMIT || !self.budget.take(1) {
            return too_much(self);
        }
        let (mut node, depth, anchor, tag) = match event {
            Event::Alias { anchor_id: id, .. } => {
                let Some((node, depth)) = self.anchors.get(&id) else {
                    self.path.clear();
                    return Err(self.fault(at, "invalid YAML: recursive references", None));
                };
                if level + depth > DEPTH_LIMIT || !self.budget.take(node.size()) {
                    return too_much(self);
                }
                return Ok((node.clone(), *depth));
            }
            Event::Scalar {
                value: text,
                style,
                anchor_id,
                tag,
                ..
            } => {
                if !self.budget.take(text.len() / 64) {
                    return too_much(self);
                }
                let value = self.scalar(&text, style, tag.as_deref(), at);
                (Node::new(at, value), 0, anchor_id, tag)
            }
            Event::SequenceStart { anchor_id, tag, .. } => {
                let (items, depth) = self.list(level)?;
                (Node::new(at, Value::List(items)), depth, anchor_id, tag)
            }
            Event::MappingStart { anchor_id, tag, .. } => {
                let (entries, depth) = self.map(level)?;
                (Node::new(at, Value::Map(entries)), depth, anchor_id, tag)
            }
            _ => return Err(self.fault(at, "invalid YAML: expected a value", None)),
        };
        node.merge = tag.map_or(Merge::Rules, |tag| self.merge(&tag, at));
        if anchor != 0 {
            if !self.budget.take(node.size()) {
                return too_much(self);
            }
            self.anchors.insert(anchor, (node.clone(), depth));
            node.is_anchor = true;
        }
        Ok((node, depth))
    }

    fn merge(&mut self, tag: &Tag, at: Position) -> Merge {
        match tag.original().as_str() {
            "!reset" => Merge::Reset,
            "!override" => Merge::Override,
            "!" => Merge::Rules,
            _ if tag.is_yaml_core_schema() => Merge::Rules,
            other => {
                let problem = format!("unsupported tag `{}`", shorten(other));
                let cure = "remove it; !reset and !override are supported";
                let fault = self.fault(at, problem, Some(cure));
                self.faults.push(fault);
                Merge::Rules
            }
        }
    }

    fn scalar(&mut self, text: &str, style: ScalarStyle, tag: Option<&Tag>, at: Position) -> Value {
        match tag.map(|tag| (tag.core_suffix(), tag.original())) {
            Some((Some("str"), _)) => Value::Text(text.into()),
            Some((_, original)) if original == "!" => Value::Text(text.into()),
            Some((Some(kind), _)) => {
                let value = plain(text);
                let fits = match kind {
                    "null" => value == Value::Null,
                    "bool" => matches!(value, Value::Bool(_)),
                    "int" => matches!(value, Value::Number(_, Some(_))),
                    "float" => matches!(value, Value::Number(..)),
                    _ => false,
                };
                if !fits {
                    let problem = format!("{:?} is not of the type !!{kind}", shorten(text));
                    let fault = self.fault(at, problem, Some("remove the tag"));
                    self.faults.push(fault);
                }
                value
            }
            _ if style.is_plain() => plain(text),
            _ => Value::Text(text.into()),
        }
    }

    fn list(&mut self, level: usize) -> Result<(Vec<Node>, usize), Fault> {
        let (mut items, mut deepest) = (Vec::new(), 0);
        while let Some((event, span)) = self.next()? {
            if matches!(event, Event::SequenceEnd { .. }) {
                break;
            }
            let end = self.path.len();
            self.path.push_str(&format!("[{}]", items.len()));
            let (node, depth) = self.node(event, &span, level + 1)?;
            self.path.truncate(end);
            deepest = deepest.max(depth + 1);
            items.push(node);
        }
        Ok((items, deepest))
    }

    fn map(&mut self, level: usize) -> Result<(Vec<Entry>, usize), Fault> {
        let (mut entries, mut deepest): (Vec<Entry>, usize) = (Vec::new(), 0);
        let mut lines: HashMap<String, u64> = HashMap::new();
        let mut merged = Vec::new();
        while let Some((event, span)) = self.next()? {
            if matches!(event, Event::MappingEnd { .. }) {
                break;
            }
            let at = self.position(&span.start);
            let is_merge_key = matches!(&event, Event::Scalar { value, style, .. } if style.is_plain() && value == "<<");
            let key = self.key(event, at)?;
            let Some((event, span)) = self.next()? else {
                break;
            };
            let end = self.path.len();
            self.path = join_path(&self.path, &key);
            let (node, depth) = self.node(event, &span, level + 1)?;
            deepest = deepest.max(depth + 1);
            if is_merge_key {
                self.merge_sources(node, at, &mut merged);
            } else if let Some(line) = lines.get(&key) {
                let problem = format!("duplicate key, already set on line {line}");
                let fault = self.fault(at, problem, Some("remove one of the two"));
                self.faults.push(fault);
            } else {
                lines.insert(key.clone(), at.line);
                entries.push(Entry { key, at, node });
            }
            self.path.truncate(end);
        }
        // The mapping's own keys win over merged ones, and earlier sources over later ones.
        for entry in merged {
            if !lines.contains_key(&entry.key) {
                lines.insert(entry.key.clone(), entry.at.line);
                entries.push(entry);
            }
        }
        Ok((entries, deepest))
    }

    fn key(&self, event: Event<'t>, at: Position) -> Result<String, Fault> {
        let key = match event {
            Event::Scalar {
                value: text,
                style,
                tag,
                ..
            } => {
                let null = style.is_plain() && tag.is_none() && plain(&text) == Value::Null;
                (!null).then(|| text.into_owned())
            }
            Event::Alias { anchor_id: id, .. } => match self.anchors.get(&id) {
                Some((node, _)) if node.value == Value::Null => None,
                Some((node, _)) if node.scalar().is_some() => node.scalar(),
                _ => {
                    return Err(self.fault(at, "the alias of a key must stand for a string", None));
                }
            },
            _ => return Err(self.fault(at, "a key must be a string", None)),
        };
        key.ok_or_else(|| self.fault(at, "the key is empty", None))
    }

    /// Adds the entries of a merge key's value: a mapping, or a list of mappings.
    fn merge_sources(&mut self, node: Node, at: Position, merged: &mut Vec<Entry>) {
        match node.value {
            Value::Map(entries) => merged.extend(entries),
            Value::List(items) if items.iter().all(|i| matches!(i.value, Value::Map(_))) => {
                for item in items {
                    self.merge_sources(item, at, merged);
                }
            }
            // An anchor without a value.
            Value::Null => {}
            other => {
                let problem = format!(
                    "expected a mapping or a list of mappings, found {}",
                    other.kind()
                );
                let fault = self.fault(at, problem, None);
                self.faults.push(fault);
            }
        }
    }
}

/// Returns the value of a scalar without quotes.
fn plain(text: &str) -> Value {
    match text {
        "" | "~" | "null" | "Null" | "NULL" => Value::Null,
        "true" | "True" | "TRUE" => Value::Bool(true),
        "false" | "False" | "FALSE" => Value::Bool(false),
        _ => match number(text) {
            Some(whole) => Value::Number(text.into(), whole),
            None => Value::Text(text.into()),
        },
    }
}

/// Returns the value of a whole number, `Some(None)` for another number, and `None` for a string.
fn number(text: &str) -> Option<Option<i128>> {
    let unsigned = text.strip_prefix(['+', '-']).unwrap_or(text);
    if !unsigned.starts_with(|c: char| c.is_ascii_digit() || c == '.') {
        return None;
    }
    for (prefix, radix) in [("0x", 16), ("0o", 8)] {
        if let Some(digits) = text.strip_prefix(prefix) {
            let valid = !digits.is_empty() && digits.chars().all(|c| c.is_digit(radix));
            return valid.then(|| i128::from_str_radix(digits, radix).ok());
        }
    }
    let digits = |text: &str| text.bytes().all(|b| b.is_ascii_digit());
    if digits(unsigned) {
        let leading_zero = unsigned.len() > 1 && unsigned.starts_with('0');
        return (!leading_zero).then(|| text.parse().ok());
    }
    let (mantissa, exponent) = match unsigned.split_once(['e', 'E']) {
        Some((mantissa, exponent)) => (mantissa, Some(exponent)),
        None => (unsigned, None),
    };
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let exponent = exponent.is_none_or(|exponent| {
        let exponent = exponent.strip_prefix(['+', '-']).unwrap_or(exponent);
        !exponent.is_empty() && digits(exponent)
    });
    let valid = digits(whole) && digits(fraction) && !(whole.is_empty() && fraction.is_empty());
    (valid && exponent).then_some(None)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Node {
        let mut documents = parse(text, 0, &mut Budget::default()).expect(text);
        assert_eq!(documents.len(), 1, "{text}");
        documents.remove(0)
    }

    /// Returns the tree as compact text, without positions.
    fn show(node: &Node) -> String {
        match &node.value {
            Value::Null => "null".into(),
            Value::Bool(value) => value.to_string(),
            Value::Number(text, whole) => {
                format!("{}{text}", if whole.is_some() { "#" } else { "%" })
            }
            Value::Text(text) => format!("{text:?}"),
            Value::List(items) => {
                format!("[{}]", items.iter().map(show).collect::<Vec<_>>().join(" "))
            }
            Value::Map(entries) => {
                let entry = |entry: &Entry| format!("{}={}", entry.key, show(&entry.node));
                format!(
                    "{{{}}}",
                    entries.iter().map(entry).collect::<Vec<_>>().join(" ")
                )
            }
            Value::Broken => "broken".into(),
        }
    }

    #[test]
    fn scalars_have_the_types_that_their_authors_mean() {
        for (text, want) in [
            (
                "[80, -1, +5, 0, 0x1F, 0o17]",
                "[#80 #-1 #+5 #0 #0x1F #0o17]",
            ),
            (
                "[1.20, .5, 5., 1e3, 1.5E-3]",
                "[%1.20 %.5 %5. %1e3 %1.5E-3]",
            ),
            (
                "[0440, 1_000, 10:30:45, 2024-01-02, 1.2.3]",
                r#"["0440" "1_000" "10:30:45" "2024-01-02" "1.2.3"]"#,
            ),
            (
                "[yes, no, on, .inf, '', \"1\", '~', 5m, -a, +]",
                r#"["yes" "no" "on" ".inf" "" "1" "~" "5m" "-a" "+"]"#,
            ),
            (
                "[true, False, ~, null, !!str 5, ! 5, !!int 5]",
                r#"[true false null null "5" "5" #5]"#,
            ),
        ] {
            assert_eq!(show(&read(text)), want, "{text}");
        }
        assert_eq!(
            show(&read("a: |\r\n  x\r\n  y\r\nb: >\r\n  x\r\n  y\r\n")),
            r#"{a="x\ny\n" b="x y\n"}"#
        );
    }

    #[test]
    fn merge_keys_are_resolved_in_all_forms() {
        let anchors = "a: &a {x: 1, y: 1}\nb: &b {y: 2, z: 2}\nl: &l [*a, *b]\nn: &n\n";
        for (text, want) in [
            ("{<<: *a, y: 3}", "{y=#3 x=#1}"),
            ("{y: 3, <<: *a}", "{y=#3 x=#1}"),
            ("{<<: [*a, *b]}", "{x=#1 y=#1 z=#2}"),
            ("{<<: [*b, *a]}", "{y=#2 z=#2 x=#1}"),
            ("{<<: *l}", "{x=#1 y=#1 z=#2}"),
            ("{<<: {x: 5}, z: 6}", "{z=#6 x=#5}"),
            ("{<<: *n, z: 6}", "{z=#6}"),
            ("{'<<': 1}", "{<<=#1}"),
            ("\n  <<: *a\n  <<: *b\n  w: 0", "{w=#0 x=#1 y=#1 z=#2}"),
        ] {
            let tree = read(&format!("{anchors}t: {text}\n"));
            assert_eq!(show(&tree.get("t").expect("t").node), want, "{text}");
        }
        let faults = parse("a: {<<: 5}", 0, &mut Budget::default()).expect_err("not a mapping");
        assert_eq!(faults[0].path, "a.<<");
        assert_eq!(
            faults[0].problem,
            "expected a mapping or a list of mappings, found the number 5"
        );
    }

    #[test]
    fn tags_say_how_values_are_merged() {
        let tree = read("a: !reset null\nb: !override [1]\nc: !override\n  d: 1\n");
        let merges: Vec<_> = ["a", "b", "c"]
            .map(|key| tree.get(key).expect(key).node.merge)
            .into();
        assert_eq!(merges, [Merge::Reset, Merge::Override, Merge::Override]);
    }

    #[test]
    fn positions_are_those_of_the_text() {
        let tree = read("a:\n  - b: 1\n  - 2\n");
        let Value::List(items) = &tree.get("a").expect("a").node.value else {
            panic!("a list");
        };
        let at = |node: &Node| (node.at.line, node.at.column);
        assert_eq!([at(&items[0]), at(&items[1])], [(2, 5), (3, 5)]);
    }
}
