//! Typed access to the values of the file. A value of the wrong type is reported and then read as absent.

use super::error::{ComposeError, Warning};
use super::{group, no_break_space};
use crate::Lack;
use api::yaml::Position;
use api::yaml::{Node, Value, join_path, shorten};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

/// Maximum number of reported errors, and of warnings. Further errors are only counted.
const ERRORS_LIMIT: usize = 200;
/// Maximum number of recorded errors, and of warnings, before those of several services are grouped.
const RECORDS_LIMIT: usize = 20_000;

/// Errors and warnings found so far.
pub(super) struct Report<'a> {
    /// Names of the files, by [`Position::file`].
    files: Vec<Cow<'a, Path>>,
    /// Names of the services as paths show them, by which errors and warnings are grouped.
    pub services: BTreeSet<String>,
    /// First misplaced no-break space of each file. It is an error if there are others, and else a warning.
    pub no_break_spaces: BTreeSet<Position>,
    /// Positions of the values that come from variables or env files.
    pub from_variables: BTreeSet<Position>,
    errors: Vec<ComposeError>,
    more: usize,
    warnings: Vec<Warning>,
    /// Names of unset variables, by the position of the value that uses them.
    unset: BTreeMap<Position, Vec<String>>,
}

/// Returns the hint for an invalid value that uses unset variables.
fn are_empty(names: &[String]) -> String {
    let names: BTreeSet<&str> = names.iter().map(String::as_str).collect();
    let names: Vec<&str> = names.into_iter().collect();
    match names[..] {
        [name] => format!("the variable {name} is not set and defaults to an empty string"),
        _ => format!(
            "the variables {} are not set and default to an empty string",
            names.join(" and ")
        ),
    }
}

impl<'a> Report<'a> {
    pub fn new() -> Self {
        Self {
            files: Vec::new(),
            services: BTreeSet::new(),
            no_break_spaces: BTreeSet::new(),
            from_variables: BTreeSet::new(),
            errors: Vec::new(),
            more: 0,
            warnings: Vec::new(),
            unset: BTreeMap::new(),
        }
    }

    /// Adds a file and returns its number for [`Position::file`].
    pub fn add_file(&mut self, name: impl Into<Cow<'a, Path>>) -> u32 {
        self.files.push(name.into());
        u32::try_from(self.files.len() - 1).unwrap_or(u32::MAX)
    }

    /// Returns the name of a position's file; without a position, that of the first file.
    pub fn file(&self, at: Option<Position>) -> PathBuf {
        let number = at.map_or(0, |at| at.file);
        let file = usize::try_from(number).ok().and_then(|n| self.files.get(n));
        file.map(|file| file.to_path_buf()).unwrap_or_default()
    }

    /// Records an error. A position on line 0 stands for the whole file.
    pub fn error(
        &mut self,
        at: Option<Position>,
        path: &str,
        problem: String,
        cure: Option<String>,
    ) {
        if self.errors.len() >= RECORDS_LIMIT {
            self.more += 1;
            return;
        }
        // An unset variable is the likely cause of an error without a known cure.
        let cure = cure.or_else(|| Some(are_empty(self.unset.get(&at?)?)));
        self.errors.push(ComposeError {
            file: self.file(at),
            at: at.filter(|at| at.line > 0),
            path: path.into(),
            problem,
            cure,
            also: Vec::new(),
        });
    }

    /// Returns the number of errors so far.
    pub fn error_count(&self) -> usize {
        self.errors.len() + self.more
    }

    /// Records the unset variables that the value at a position uses.
    pub fn unset(&mut self, at: Position, names: Vec<String>) {
        self.unset.insert(at, names);
    }

    /// Reports an error without a known cure.
    pub fn refuse(&mut self, field: &Field<'_>, problem: impl Into<String>) {
        self.error(Some(field.at), &field.path, problem.into(), None);
    }

    /// Reports an error and its cure.
    pub fn refuse_with(
        &mut self,
        field: &Field<'_>,
        problem: impl Into<String>,
        cure: impl Into<String>,
    ) {
        self.error(
            Some(field.at),
            &field.path,
            problem.into(),
            Some(cure.into()),
        );
    }

    /// Reports a value of the wrong type.
    pub fn expected(&mut self, field: &Field<'_>, what: &str) {
        if field.node.value != Value::Broken {
            self.refuse(
                field,
                format!("expected {what}, found {}", field.node.value.kind()),
            );
        }
    }

    pub fn warn(&mut self, field: &Field<'_>, text: impl Into<String>) {
        self.warn_at(field.at, &field.path, text.into());
    }

    pub fn warn_at(&mut self, at: Position, path: &str, text: String) {
        self.add_warning(at, path, text, None);
    }

    /// Warns that the stack lacks something that the files ask for.
    pub fn lacks(&mut self, lack: Lack, at: Position, path: &str, text: String) {
        self.add_warning(at, path, text, Some(lack));
    }

    fn add_warning(&mut self, at: Position, path: &str, text: String, lack: Option<Lack>) {
        if self.warnings.len() < RECORDS_LIMIT {
            self.warnings.push(Warning {
                file: self.file(Some(at)),
                at: Some(at).filter(|at| at.line > 0),
                path: path.into(),
                text,
                also: Vec::new(),
                lack,
            });
        }
    }

    /// Returns the warnings, or the errors if there are any, in the order of the files. Equal ones of several services
    /// become one.
    pub fn finish(mut self) -> Result<Vec<Warning>, Vec<ComposeError>> {
        for at in std::mem::take(&mut self.no_break_spaces) {
            let (problem, cure) = (no_break_space::PROBLEM, no_break_space::CURE);
            match self.errors.is_empty() {
                true => self.warn_at(at, "", format!("{problem}; {cure}")),
                false => self.error(Some(at), "", problem.into(), Some(cure.into())),
            }
        }
        if self.errors.is_empty() {
            self.warnings.sort_by_key(|w| w.at);
            let mut warnings = group::by_service(self.warnings, &self.services);
            warnings.truncate(ERRORS_LIMIT);
            return Ok(warnings);
        }
        let file = self.file(None);
        self.errors.sort_by_key(|e| e.at);
        let mut errors = group::by_service(self.errors, &self.services);
        let more = self.more + errors.len().saturating_sub(ERRORS_LIMIT);
        errors.truncate(ERRORS_LIMIT);
        if more > 0 {
            errors.push(ComposeError {
                file,
                at: None,
                path: String::new(),
                problem: format!("{more} more errors are not shown"),
                cure: None,
                also: Vec::new(),
            });
        }
        Err(errors)
    }
}

/// A value with its key and path.
#[derive(Clone)]
pub(super) struct Field<'n> {
    /// `services.web.ports[0]`
    pub path: String,
    /// The key; empty for an item of a list.
    pub key: &'n str,
    /// Position of the key, or of an item of a list.
    pub at: Position,
    pub node: &'n Node,
}

impl<'n> Field<'n> {
    pub fn root(node: &'n Node) -> Self {
        Self {
            path: String::new(),
            key: "",
            at: node.at,
            node,
        }
    }

    /// Returns the fields of a mapping. `what` names the expected value in the error.
    pub fn fields(&self, report: &mut Report<'_>, what: &str) -> Option<Vec<Field<'n>>> {
        let Value::Map(entries) = &self.node.value else {
            report.expected(self, what);
            return None;
        };
        let field = |entry: &'n api::yaml::Entry| Field {
            path: join_path(&self.path, &entry.key),
            key: &entry.key,
            at: entry.at,
            node: &entry.node,
        };
        Some(entries.iter().map(field).collect())
    }

    /// Returns the keys of a mapping, without reporting anything else.
    pub fn keys(&self) -> BTreeSet<&'n str> {
        match &self.node.value {
            Value::Map(entries) => entries.iter().map(|entry| entry.key.as_str()).collect(),
            _ => BTreeSet::new(),
        }
    }

    /// Returns the value of a key in a mapping.
    pub fn get(&self, key: &str) -> Option<&'n Node> {
        match &self.node.value {
            Value::Map(entries) => entries.iter().find(|e| e.key == key).map(|e| &e.node),
            _ => None,
        }
    }

    /// Returns the items of a list.
    pub fn items(&self, report: &mut Report<'_>, what: &str) -> Option<Vec<Field<'n>>> {
        let Value::List(nodes) = &self.node.value else {
            report.expected(self, what);
            return None;
        };
        let item = |(i, node): (usize, &'n Node)| Field {
            path: format!("{}[{i}]", self.path),
            key: "",
            at: node.at,
            node,
        };
        Some(nodes.iter().enumerate().map(item).collect())
    }

    pub fn is_null(&self) -> bool {
        self.node.value == Value::Null
    }

    /// Returns true for `false` and for empty values, which ask for nothing.
    pub fn is_off(&self) -> bool {
        match &self.node.value {
            Value::Null | Value::Bool(false) => true,
            Value::Text(text) => text.is_empty(),
            Value::List(items) => items.is_empty(),
            Value::Map(entries) => entries.is_empty(),
            Value::Bool(true) | Value::Number(..) | Value::Broken => false,
        }
    }

    pub fn is_list(&self) -> bool {
        matches!(self.node.value, Value::List(_))
    }

    pub fn is_map(&self) -> bool {
        matches!(self.node.value, Value::Map(_))
    }

    /// Returns a string. An unquoted number or boolean is an error.
    pub fn text(&self, report: &mut Report<'_>, what: &str) -> Option<&'n str> {
        match &self.node.value {
            Value::Text(text) if text.contains('\0') => {
                report.refuse(self, "the string contains a null character");
                None
            }
            Value::Text(text) => Some(text),
            Value::Bool(_) | Value::Number(..) => {
                report.refuse_with(
                    self,
                    format!("expected {what}, found {}", self.node.value.kind()),
                    "write it in quotes",
                );
                None
            }
            _ => {
                report.expected(self, what);
                None
            }
        }
    }

    /// Returns a string, number or boolean as a string.
    pub fn scalar(&self, report: &mut Report<'_>, what: &str) -> Option<String> {
        match &self.node.value {
            Value::Bool(value) => Some(value.to_string()),
            Value::Number(text, _) => Some(text.clone()),
            _ => self.text(report, what).map(Into::into),
        }
    }

    /// Returns the strings of a list, or a single one. Numbers and booleans count as strings.
    pub fn strings(&self, report: &mut Report<'_>, what: &str) -> Vec<(Field<'n>, String)> {
        let items = if self.is_list() {
            self.items(report, what).unwrap_or_default()
        } else {
            vec![self.clone()]
        };
        let read = |item: Field<'n>| item.scalar(report, what).map(|text| (item, text));
        items.into_iter().filter_map(read).collect()
    }

    /// Returns the entries of `{key: value}` or `[key=value, key]`. A key without a value has `None`. `what` is the plural
    /// of the entries.
    pub fn pairs(
        &self,
        report: &mut Report<'_>,
        what: &str,
    ) -> Vec<(Field<'n>, String, Option<String>)> {
        let mut out = Vec::new();
        if self.is_list() {
            let one = what.trim_end_matches('s');
            for item in self.items(report, what).unwrap_or_default() {
                let Some(text) = item.text(report, &format!("a {one} such as KEY=value")) else {
                    continue;
                };
                let (key, value) = match text.split_once('=') {
                    Some((key, value)) => (key, Some(value.to_owned())),
                    None => (text, None),
                };
                out.push((item, key.to_owned(), value));
            }
            return out;
        }
        let entries = self.fields(report, &format!("a mapping or a list of {what}"));
        for entry in entries.unwrap_or_default() {
            let key = entry.key.to_owned();
            if entry.is_null() {
                out.push((entry, key, None));
            } else if let Some(value) = entry.scalar(report, "a string, a number or no value") {
                out.push((entry, key, Some(value)));
            }
        }
        out
    }

    /// Returns a boolean. Accepts the same words as Docker, such as `yes` and `off`.
    pub fn flag(&self, report: &mut Report<'_>) -> Option<bool> {
        match &self.node.value {
            Value::Bool(value) => Some(*value),
            Value::Text(text) => match text.to_ascii_lowercase().as_str() {
                "true" | "yes" | "y" | "on" => Some(true),
                "false" | "no" | "n" | "off" => Some(false),
                _ => {
                    report.expected(self, "true or false");
                    None
                }
            },
            _ => {
                report.expected(self, "true or false");
                None
            }
        }
    }

    /// Returns a whole number from `least` to `most`. It may be quoted, since variables always result in strings.
    pub fn number<T: TryFrom<i128> + Into<i128>>(
        &self,
        report: &mut Report<'_>,
        least: T,
        most: T,
    ) -> Option<T> {
        let value = match &self.node.value {
            Value::Number(_, Some(value)) => Some(*value),
            Value::Text(text) if text.len() <= 20 && !text.starts_with('+') => text.parse().ok(),
            _ => None,
        };
        let (least, most): (i128, i128) = (least.into(), most.into());
        let fits = value
            .filter(|v| (least..=most).contains(v))
            .and_then(|v| T::try_from(v).ok());
        if fits.is_none() {
            report.expected(self, &format!("a whole number from {least} to {most}"));
        }
        fits
    }

    /// Returns the value for a word. Words that are not in the list are errors.
    pub fn word<T: Copy>(&self, report: &mut Report<'_>, words: &[(&str, T)]) -> Option<T> {
        let all = words
            .iter()
            .map(|(word, _)| *word)
            .collect::<Vec<_>>()
            .join(", ");
        let what = if words.len() == 1 {
            all
        } else {
            format!("one of {all}")
        };
        let text = self.text(report, &what)?;
        let found = words
            .iter()
            .find(|(word, _)| *word == text)
            .map(|(_, value)| *value);
        if found.is_none() {
            report.refuse(self, format!("expected {what}, found {:?}", shorten(text)));
        }
        found
    }
}
