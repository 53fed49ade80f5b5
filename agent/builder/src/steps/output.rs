//! The output of one stage.

use crate::host::Host;
use std::cell::RefCell;

/// Length from which an unfinished line is printed.
const LINE_BYTES_MAX: usize = 64 << 10;

/// Prints whole lines, so that parallel stages don't mix within a line.
pub(super) struct Output<'a> {
    host: &'a dyn Host,
    prefix: String,
    unfinished: RefCell<Vec<u8>>,
}

impl<'a> Output<'a> {
    /// Starts each line with the name of the stage, if one is given.
    pub fn new(host: &'a dyn Host, stage: Option<&String>) -> Self {
        let prefix = stage.map(|name| format!("[{name}] ")).unwrap_or_default();
        Self {
            host,
            prefix,
            unfinished: RefCell::default(),
        }
    }

    pub fn line(&self, text: &str) {
        self.host.print(&format!("{}{text}\n", self.prefix));
    }

    /// Adds output of a command. A carriage return ends a line too, so that progress bars move.
    pub fn write(&self, data: &[u8]) {
        let (mut line, mut text) = (self.unfinished.borrow_mut(), String::new());
        for piece in data.split_inclusive(|byte| b"\r\n".contains(byte)) {
            line.extend(piece);
            if matches!(line.last(), Some(b'\r' | b'\n')) || line.len() > LINE_BYTES_MAX {
                text.extend([self.prefix.as_str(), &String::from_utf8_lossy(&line)]);
                line.clear();
            }
        }
        if !text.is_empty() {
            self.host.print(&text);
        }
    }

    /// Ends the last line of a command.
    pub fn finish(&self) {
        if !self.unfinished.borrow().is_empty() {
            self.write(b"\n");
        }
    }
}
