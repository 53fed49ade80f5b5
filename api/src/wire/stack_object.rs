//! The entries of a deploy's reply. Since the first release, the wire has each as `KIND NAME`.

/// An object that a deploy has created, updated, removed or left as it is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StackObject<'a> {
    pub kind: &'a str,
    pub name: &'a str,
}

impl<'a> StackObject<'a> {
    /// Decodes one entry.
    #[must_use]
    pub fn from_wire(entry: &'a str) -> Self {
        let (kind, name) = entry.split_once(' ').unwrap_or(("", entry));
        Self { kind, name }
    }

    #[must_use]
    pub fn is_service(self) -> bool {
        self.kind == "service"
    }
}
