//! The variables that a Compose file may use.

use std::collections::BTreeMap;

/// The caller's environment, and the variables of env files, which it wins over.
#[derive(Clone)]
pub(super) struct Variables<'a> {
    pub caller: &'a dyn Fn(&str) -> Option<String>,
    /// Name of the stack; empty if it is not known yet.
    pub stack: &'a str,
    pub files: BTreeMap<String, String>,
}

impl Variables<'_> {
    pub fn get(&self, name: &str) -> Option<String> {
        match name {
            "COMPOSE_PROJECT_NAME" if !self.stack.is_empty() => Some(self.stack.into()),
            _ => (self.caller)(name).or_else(|| self.files.get(name).cloned()),
        }
    }
}
