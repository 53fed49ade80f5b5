//! Computes the output of a template.

use super::parse::{Action, Keyword, Node, Pipeline, Term};
use super::{Context, Error};
use crate::model::PayloadKind;
use std::collections::BTreeMap;
use std::rc::Rc;

/// Maximum size of the output in bytes.
const OUTPUT_MAX: usize = 4 << 20;
/// Maximum number of bytes and steps that a template may compute, which ends nested loops.
const WORK_MAX: usize = 32 << 20;
/// Work that each action and each round of a loop counts as.
const STEP: usize = 64;

#[derive(Clone, PartialEq)]
enum Value {
    Text(Rc<[u8]>),
    Number(i64),
    Bool(bool),
    Map(Rc<BTreeMap<String, Value>>),
}

impl Value {
    fn text(text: impl AsRef<[u8]>) -> Self {
        Self::Text(text.as_ref().into())
    }

    fn map<'a>(entries: impl IntoIterator<Item = (&'a str, Self)>) -> Self {
        let entries = entries.into_iter().map(|(key, value)| (key.into(), value));
        Self::Map(Rc::new(entries.collect()))
    }

    fn is_true(&self) -> bool {
        match self {
            Self::Text(text) => !text.is_empty(),
            Self::Number(number) => *number != 0,
            Self::Bool(is_true) => *is_true,
            Self::Map(entries) => !entries.is_empty(),
        }
    }

    fn print(&self, to: &mut Vec<u8>) -> Result<(), String> {
        match self {
            Self::Text(text) => to.extend_from_slice(text),
            Self::Number(number) => to.extend(number.to_string().bytes()),
            Self::Bool(is_true) => to.extend(is_true.to_string().bytes()),
            Self::Map(_) => return Err("a map can't be printed; name one of its fields".into()),
        }
        check_size(to)
    }
}

fn check_size(text: &[u8]) -> Result<(), String> {
    match text.len() {
        ..=OUTPUT_MAX => Ok(()),
        _ => Err(format!("the output has more than {OUTPUT_MAX} bytes")),
    }
}

fn root(context: &Context<'_>) -> Value {
    let (values, text) = (&context.values, |text: &str| Value::text(text));
    let labels = context.service_labels.iter();
    let labels = Value::map(labels.map(|(key, value)| (key.as_str(), text(value))));
    let service = [
        ("ID", text(values.service_id)),
        ("Name", text(values.service_name)),
        ("Labels", labels),
    ];
    let task = [
        ("ID", text(values.task_id)),
        ("Name", text(values.task_name)),
        // A text in Swarm too.
        ("Slot", Value::text(values.task_slot.to_string())),
    ];
    let platform = [
        ("OS", text(values.node_os)),
        ("Architecture", text(values.node_arch)),
    ];
    let node = [
        ("ID", text(values.node_id)),
        ("Hostname", text(values.node_hostname)),
        ("Platform", Value::map(platform)),
    ];
    Value::map([
        ("Service", Value::map(service)),
        ("Task", Value::map(task)),
        ("Node", Value::map(node)),
    ])
}

pub(super) fn run(nodes: &[Node<'_>], context: &Context<'_>) -> Result<Vec<u8>, Error> {
    let root = root(context);
    let mut run = Run {
        context,
        variables: vec![("$", root.clone())],
        output: Vec::new(),
        work: 0,
        line: 1,
    };
    match run.nodes(nodes, &root) {
        Ok(()) => Ok(run.output),
        Err(problem) => Err(Error {
            line: run.line,
            problem,
        }),
    }
}

struct Run<'a> {
    context: &'a Context<'a>,
    /// Variables in scope, the innermost last.
    variables: Vec<(&'a str, Value)>,
    output: Vec<u8>,
    work: usize,
    /// Line of the current action.
    line: usize,
}

impl<'a> Run<'a> {
    fn spend(&mut self, work: usize) -> Result<(), String> {
        self.work += work;
        match self.work {
            ..=WORK_MAX => Ok(()),
            _ => Err("the template computes too much; use fewer nested loops".into()),
        }
    }

    fn nodes(&mut self, nodes: &[Node<'a>], dot: &Value) -> Result<(), String> {
        for node in nodes {
            self.spend(STEP)?;
            match node {
                Node::Text(text) => {
                    self.output.extend_from_slice(text.as_bytes());
                    check_size(&self.output)?;
                }
                Node::Action(action) => {
                    let value = self.action(action, dot)?;
                    if action.variables.is_empty() {
                        value.print(&mut self.output)?;
                    }
                }
                Node::Block {
                    kind,
                    head,
                    body,
                    otherwise,
                } => {
                    let outer = self.variables.len();
                    match (kind, self.action(head, dot)?) {
                        (_, value) if !value.is_true() => self.nodes(otherwise, dot)?,
                        (Keyword::If, _) => self.nodes(body, dot)?,
                        (Keyword::With, value) => self.nodes(body, &value)?,
                        (Keyword::Range, Value::Map(entries)) => {
                            for (key, value) in entries.iter() {
                                self.variables.truncate(outer);
                                let names = head.variables.iter().rev().copied();
                                self.variables
                                    .extend(names.zip([value.clone(), Value::text(key)]));
                                self.nodes(body, value)?;
                            }
                        }
                        (Keyword::Range, _) => {
                            return Err("range needs a map, such as .Service.Labels".into());
                        }
                    }
                    self.variables.truncate(outer);
                }
            }
        }
        Ok(())
    }

    fn action(&mut self, action: &Action<'a>, dot: &Value) -> Result<Value, String> {
        self.line = action.line;
        let value = self.pipeline(&action.pipeline, dot)?;
        for name in &action.variables {
            match action.assigns {
                true => *self.variable(name)? = value.clone(),
                false => self.variables.push((name, value.clone())),
            }
        }
        Ok(value)
    }

    fn variable(&mut self, name: &str) -> Result<&mut Value, String> {
        self.spend(self.variables.len())?;
        let found = self.variables.iter_mut().rfind(|(own, _)| *own == name);
        let value = found.map(|(_, value)| value);
        value.ok_or_else(|| format!("the variable {name:.40} is not declared"))
    }

    fn pipeline(&mut self, commands: &Pipeline<'_>, dot: &Value) -> Result<Value, String> {
        let mut last = None;
        for command in commands {
            last = match command.as_slice() {
                [Term::Function(name), terms @ ..] => {
                    let mut arguments = Vec::new();
                    for term in terms {
                        let value = self.term(term, dot)?;
                        // These two evaluate no argument after the one that decides.
                        let decides = *name == if value.is_true() { "or" } else { "and" };
                        arguments.push(value);
                        if decides {
                            break;
                        }
                    }
                    arguments.extend(last);
                    Some(self.call(name, &arguments)?)
                }
                [term, ..] => Some(self.term(term, dot)?),
                [] => None,
            };
        }
        last.ok_or_else(|| "the action is empty".into())
    }

    fn term(&mut self, term: &Term<'_>, dot: &Value) -> Result<Value, String> {
        let value = match term {
            Term::Text(text) => Value::text(text),
            Term::Number(number) => Value::Number(*number),
            Term::Bool(is_true) => Value::Bool(*is_true),
            Term::Function(name) => self.call(name, &[])?,
            Term::Nested(commands) => self.pipeline(commands, dot)?,
            Term::Path(".") => dot.clone(),
            Term::Path(path) => {
                let mut fields = path.split('.');
                let mut value = match fields.next() {
                    None | Some("") => dot.clone(),
                    Some(name) => self.variable(name)?.clone(),
                };
                for field in fields {
                    let found = match &value {
                        Value::Map(entries) => entries.get(field).cloned(),
                        _ => None,
                    };
                    value = found.ok_or_else(|| format!("{path:.80} does not exist"))?;
                }
                value
            }
        };
        self.count(value)
    }

    fn count(&mut self, value: Value) -> Result<Value, String> {
        self.spend(match &value {
            Value::Text(text) => STEP + text.len(),
            _ => STEP,
        })?;
        Ok(value)
    }

    fn call(&mut self, name: &str, arguments: &[Value]) -> Result<Value, String> {
        use Value::{Bool, Map, Number, Text};
        let length = |len: usize| Number(len.try_into().unwrap_or(i64::MAX));
        let value = match (name, arguments) {
            ("env", [Text(key)]) => {
                let mut entries = self.context.env.iter().rev().map(String::as_bytes);
                let found =
                    entries.find_map(|entry| entry.strip_prefix(&**key)?.strip_prefix(b"="));
                Value::text(found.unwrap_or_default())
            }
            ("secret", [Text(file)]) => self.file(PayloadKind::Secret, file)?,
            ("config", [Text(file)]) => self.file(PayloadKind::Config, file)?,
            ("index", [Map(entries), Text(key)]) => {
                let found = entries.get(&*String::from_utf8_lossy(key));
                found.cloned().unwrap_or_else(|| Value::text(""))
            }
            ("len", [Text(text)]) => length(text.len()),
            ("len", [Map(entries)]) => length(entries.len()),
            ("eq", [first, others @ ..]) if are_comparable(arguments) => {
                Bool(others.contains(first))
            }
            ("ne", [a, b]) if are_comparable(arguments) => Bool(a != b),
            ("not", [value]) => Bool(!value.is_true()),
            ("and" | "or", [.., last]) => {
                let mut all = arguments.iter();
                let deciding = all.find(|value| value.is_true() == (name == "or"));
                deciding.unwrap_or(last).clone()
            }
            ("join", [Text(separator), parts @ ..]) => join(separator, parts)?,
            ("print", parts) => join(b"", parts)?,
            ("printf", [Text(format), values @ ..]) => printf(format, values)?,
            _ => return Err(format!("{name} has the wrong number or types of arguments")),
        };
        self.count(value)
    }

    fn file(&self, kind: PayloadKind, name: &[u8]) -> Result<Value, String> {
        let target = kind.target(&String::from_utf8_lossy(name));
        let mut files = self.context.files.iter();
        let found = files.find(|file| (file.0, file.1) == (kind, &*target));
        // The name may come from a secret, so the error doesn't have it.
        let content = found.ok_or_else(|| {
            format!("the service has no {kind} with this target; add it to the service")
        })?;
        Ok(Value::text(content.2))
    }
}

fn are_comparable(values: &[Value]) -> bool {
    let is_alike = |a: &Value, b: &Value| {
        std::mem::discriminant(a) == std::mem::discriminant(b) && !matches!(a, Value::Map(_))
    };
    values.len() > 1 && values.windows(2).all(|pair| is_alike(&pair[0], &pair[1]))
}

fn join(separator: &[u8], parts: &[Value]) -> Result<Value, String> {
    let mut text = Vec::new();
    for (index, part) in parts.iter().enumerate() {
        if index > 0 {
            text.extend_from_slice(separator);
        }
        part.print(&mut text)?;
    }
    Ok(Value::text(text))
}

fn printf(format: &[u8], values: &[Value]) -> Result<Value, String> {
    let (mut text, mut values) = (Vec::new(), values.iter());
    let mut bytes = format.iter();
    while let Some(byte) = bytes.next() {
        if *byte != b'%' {
            text.push(*byte);
            continue;
        }
        match bytes.next() {
            Some(b'%') => text.push(b'%'),
            Some(b's' | b'v' | b'd') => {
                let value = values.next().ok_or("printf has too few arguments")?;
                value.print(&mut text)?;
            }
            _ => return Err("printf supports only %s, %v, %d and %%".into()),
        }
    }
    Ok(Value::text(text))
}
