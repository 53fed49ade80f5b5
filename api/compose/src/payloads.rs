//! `secrets:` and `configs:`, and the content of each.

use super::external;
use super::field::{Field, Report};
use super::keys::{self, CONFIG, SECRET};
use super::{Input, names, node_path};
use api::model::{Command, Labels, PayloadData, PayloadKey, PayloadKind, PayloadSpec};
use api::yaml::shorten;
use std::collections::BTreeMap;

/// The declared secrets, or the declared configs.
pub(super) struct Payloads {
    kind: PayloadKind,
    /// Full names by key; `None` if the section could not be read.
    keys: Option<BTreeMap<String, String>>,
    /// Secrets or configs of the stack, ordered by name.
    pub own: Vec<PayloadSpec>,
    pub external: Vec<PayloadKey>,
}

impl Payloads {
    pub fn none(kind: PayloadKind) -> Self {
        Self {
            kind,
            keys: Some(BTreeMap::new()),
            own: Vec::new(),
            external: Vec::new(),
        }
    }

    pub fn keys(&self) -> Vec<&String> {
        self.keys.iter().flat_map(BTreeMap::keys).collect()
    }

    /// Returns a declared secret or config. If the section could not be read, every name counts as declared.
    pub fn find(&self, key: &str) -> Option<PayloadKey> {
        let name = match &self.keys {
            Some(keys) => keys.get(key)?.clone(),
            None => key.to_owned(),
        };
        let kind = self.kind;
        Some(PayloadKey { kind, name })
    }
}

/// Reads `secrets:` or `configs:`.
pub(super) fn read(
    input: &Input<'_>,
    section: &Field<'_>,
    kind: PayloadKind,
    report: &mut Report<'_>,
) -> Payloads {
    let mut payloads = Payloads::none(kind);
    if section.is_null() {
        return payloads;
    }
    let Some(fields) = section.fields(report, &format!("a mapping of {kind}s")) else {
        payloads.keys = None;
        return payloads;
    };
    for field in fields {
        let One {
            mut name,
            labels,
            is_external,
            data,
            is_template,
        } = one(input, &field, kind, report);
        if name.is_empty() {
            name = if is_external {
                field.key.into()
            } else {
                format!("{}_{}", input.stack, field.key)
            };
        }
        if let Err(problem) = names::check_payload(kind, &name) {
            report.refuse(&field, problem);
        }
        let keys = payloads.keys.get_or_insert_default();
        if keys.values().any(|taken| *taken == name) {
            let shown = shorten(&name);
            report.refuse(
                &field,
                format!("another {kind} in this file is also named {shown:?}; rename one of them"),
            );
        }
        keys.insert(field.key.to_owned(), name.clone());
        if is_external {
            payloads.external.push(PayloadKey { kind, name });
        } else {
            payloads.own.push(PayloadSpec {
                kind,
                name,
                stack: Some(input.stack.into()),
                labels,
                data,
                is_template,
            });
        }
    }
    payloads.own.sort_by(|a, b| a.name.cmp(&b.name));
    payloads.external.sort();
    payloads
}

/// Refuses secrets and configs that together are too large for one transaction.
pub(super) fn check_total(report: &mut Report<'_>, section: &Field<'_>, own: &[PayloadSpec]) {
    if let Some(problem) = api::model::too_much_data(own) {
        let cure = format!(
            "create the largest ones first with {} or {}, and declare them with external: true",
            Command::any_config_create(),
            Command::any_secret_create()
        );
        report.refuse_with(section, problem, cure);
    }
}

#[derive(Default)]
struct One {
    /// Empty if the file gives none.
    name: String,
    labels: Labels,
    is_external: bool,
    data: PayloadData,
    is_template: bool,
}

fn one(input: &Input<'_>, field: &Field<'_>, kind: PayloadKind, report: &mut Report<'_>) -> One {
    let mut one = One::default();
    let known = match kind {
        PayloadKind::Secret => &SECRET,
        PayloadKind::Config => &CONFIG,
    };
    let Some(fields) = field.fields(report, "a mapping with file, environment or external") else {
        return one;
    };
    one.is_external = external::read(report, &fields, &mut one.name);
    let mut sources = 0;
    let mut ignored = Vec::new();
    for key in &fields {
        if known.is_unset(key) {
            continue;
        }
        let content = match key.key {
            "external" => continue,
            "name" => {
                one.name = key.text(report, "a name").unwrap_or_default().into();
                continue;
            }
            "file" | "environment" | "content" if one.is_external => {
                let problem = format!("an external {kind} has its content already");
                report.refuse_with(key, problem, "remove this key, or external");
                continue;
            }
            "labels" | "template_driver" if one.is_external => {
                ignored.push(key.key);
                continue;
            }
            "labels" => {
                one.labels = super::labels::read(report, key);
                continue;
            }
            "template_driver" => {
                one.is_template = key.word(report, &[("golang", ())]).is_some();
                continue;
            }
            "file" => file(input, key, kind, report),
            "environment" => variable(input, key, report),
            "content" => key
                .text(report, "a string")
                .map(|text| text.as_bytes().to_vec()),
            _ => {
                keys::refuse(report, key, known);
                continue;
            }
        };
        sources += 1;
        if sources > 1 {
            report.refuse_with(
                key,
                "the content is set more than once",
                "keep only one source",
            );
        }
        let Some(content) = content else { continue };
        if let Some(problem) = kind.size_problem(content.len()) {
            report.refuse(key, problem);
        }
        one.data = content.into();
    }
    external::ignore(report, field, &ignored);
    if sources == 0 && !one.is_external {
        let cure = "add file: PATH, content: TEXT, environment: VARIABLE, or external: true";
        report.refuse_with(field, "the content is missing", cure);
    }
    one
}

fn file(
    input: &Input<'_>,
    key: &Field<'_>,
    kind: PayloadKind,
    report: &mut Report<'_>,
) -> Option<Vec<u8>> {
    let text = key.text(report, "a path")?;
    if text.is_empty() {
        report.refuse(key, "the path is empty");
        return None;
    }
    let path = node_path::absolute(input, text)
        .map_err(|(problem, cure)| report.refuse_with(key, problem, cure))
        .ok()?;
    match (input.read_file)(&path, kind.limit()) {
        Ok(content) => Some(content),
        Err(error) => {
            let problem = format!("can't read {}: {error}", path.display());
            report.refuse_with(
                key,
                problem,
                "relative paths start at the Compose file's folder",
            );
            None
        }
    }
}

fn variable(input: &Input<'_>, key: &Field<'_>, report: &mut Report<'_>) -> Option<Vec<u8>> {
    let name = key.text(report, "the name of a variable")?;
    let value = (input.env)(name).filter(|value| !value.is_empty());
    if value.is_none() {
        let shown = shorten(name);
        report.refuse_with(
            key,
            format!("the variable {shown:?} is unset or empty"),
            "set it in your environment before you deploy",
        );
    }
    value.map(String::into_bytes)
}
