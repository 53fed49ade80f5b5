//! The untyped tree of a YAML file. It keeps positions and the order of keys.

mod json;
pub mod parse;

pub use json::to_json;

/// Position in a file. Lines and columns count from 1.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Position {
    /// Number of the file, in the order in which the files were read.
    pub file: u32,
    /// The line.
    pub line: u64,
    /// The column, in characters.
    pub column: u64,
}

/// Maximum size of all trees together, as [`Node::size`] counts it. Aliases and `extends` copy values, so that a short
/// file can result in a large tree.
const SIZE_LIMIT: usize = 400_000;

/// A value and its position.
#[derive(Debug, Clone, PartialEq)]
pub struct Node {
    pub at: Position,
    pub value: Value,
    pub merge: Merge,
    /// The value is written with an anchor (`&name`) at this place. False for an alias of it.
    pub is_anchor: bool,
}

/// Effect of a value on the same key of an earlier file or of an extended service.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Merge {
    /// Follows the rules of the key.
    #[default]
    Rules,
    /// `!override`: replaces the earlier value.
    Override,
    /// `!reset`: removes the key.
    Reset,
}

/// A YAML value.
#[derive(Debug, Clone, PartialEq)]
pub enum Value {
    Null,
    Bool(bool),
    /// The text as written, and the value if it is a whole number.
    Number(String, Option<i128>),
    Text(String),
    List(Vec<Node>),
    Map(Vec<Entry>),
    /// An invalid value that was reported already.
    Broken,
}

/// A key and its value.
#[derive(Debug, Clone, PartialEq)]
pub struct Entry {
    pub key: String,
    pub at: Position,
    pub node: Node,
}

impl Node {
    pub fn new(at: Position, value: Value) -> Self {
        Self {
            at,
            value,
            merge: Merge::Rules,
            is_anchor: false,
        }
    }

    pub fn text(at: Position, text: impl Into<String>) -> Self {
        Self::new(at, Value::Text(text.into()))
    }

    /// Returns the entry of a key; `None` if this is not a mapping.
    pub fn get(&self, key: &str) -> Option<&Entry> {
        let Value::Map(entries) = &self.value else {
            return None;
        };
        entries.iter().find(|entry| entry.key == key)
    }

    /// Returns the entries of a mapping, and an empty slice for other values.
    pub fn entries_mut(&mut self) -> &mut [Entry] {
        match &mut self.value {
            Value::Map(entries) => entries,
            _ => &mut [],
        }
    }

    /// Removes a key from a mapping and returns its entry.
    pub fn take(&mut self, key: &str) -> Option<Entry> {
        let Value::Map(entries) = &mut self.value else {
            return None;
        };
        let at = entries.iter().position(|entry| entry.key == key)?;
        Some(entries.remove(at))
    }

    /// Returns the string, or the text of a number or boolean.
    pub fn scalar(&self) -> Option<String> {
        match &self.value {
            Value::Text(text) | Value::Number(text, _) => Some(text.clone()),
            Value::Bool(value) => Some(value.to_string()),
            _ => None,
        }
    }

    /// Returns true if the value, or one inside it, has an anchor.
    pub fn has_anchor(&self) -> bool {
        self.is_anchor
            || match &self.value {
                Value::List(items) => items.iter().any(Self::has_anchor),
                Value::Map(entries) => entries.iter().any(|entry| entry.node.has_anchor()),
                _ => false,
            }
    }

    /// Returns the number of values in the tree, where a long text counts as several.
    pub fn size(&self) -> usize {
        1 + match &self.value {
            Value::Text(text) | Value::Number(text, _) => text.len() / 64,
            Value::List(items) => items.iter().map(Self::size).sum(),
            Value::Map(entries) => entries.iter().map(|entry| entry.node.size()).sum(),
            Value::Null | Value::Bool(_) | Value::Broken => 0,
        }
    }
}

/// Remaining part of [`SIZE_LIMIT`].
pub struct Budget(usize);

impl Default for Budget {
    fn default() -> Self {
        Self(SIZE_LIMIT)
    }
}

impl Budget {
    /// Uses a part of the budget. Returns false if too little remains.
    pub fn take(&mut self, size: usize) -> bool {
        let left = self.0.checked_sub(size);
        self.0 = left.unwrap_or(0);
        left.is_some()
    }
}

impl Value {
    pub fn is_null(&self) -> bool {
        *self == Self::Null
    }

    /// Returns the string, if it is one.
    pub fn text(&self) -> Option<&str> {
        match self {
            Self::Text(text) => Some(text),
            _ => None,
        }
    }

    /// Returns a description for errors.
    pub fn kind(&self) -> String {
        match self {
            Self::Null => "no value".into(),
            Self::Bool(value) => format!("the boolean {value}"),
            Self::Number(text, _) => format!("the number {}", shorten(text)),
            Self::Text(text) => format!("the string {:?}", shorten(text)),
            Self::List(_) => "a list".into(),
            Self::Map(_) => "a mapping".into(),
            Self::Broken => "an error".into(),
        }
    }
}

/// Returns a text for messages, cut off after 60 characters.
pub fn shorten(text: &str) -> String {
    const MOST: usize = 60;
    let mut out: String = text.chars().take(MOST).collect();
    if out.len() < text.len() {
        out.push('…');
    }
    out
}

/// Returns a key for a path, shortened and without control characters.
pub fn show_key(key: &str) -> String {
    shorten(key)
        .chars()
        .map(|c| if c.is_control() { '\u{fffd}' } else { c })
        .collect()
}

/// Returns the path of a key in the mapping at `path`.
pub fn join_path(path: &str, key: &str) -> String {
    if path.is_empty() {
        show_key(key)
    } else {
        format!("{path}.{}", show_key(key))
    }
}
