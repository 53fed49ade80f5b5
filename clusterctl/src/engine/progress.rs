//! Prints Docker's progress messages to stderr: a line for each change, and byte counts only on a terminal.

use crate::output;
use crate::progress::Progress;
use docker_types::progress::Message;
use std::collections::BTreeMap;
use std::io::Write;

#[derive(Default)]
pub struct Printer {
    /// Transferred and total bytes of each layer in progress.
    layers: BTreeMap<String, (u64, u64)>,
    spinner: Option<Progress>,
}

impl Printer {
    pub fn print(&mut self, message: &Message) {
        if let Some(text) = self.update(message) {
            self.spinner = None;
            // A closed stderr is no reason to fail.
            let _ = std::io::stderr().write_all(text.as_bytes());
        }
        if !self.layers.is_empty() {
            let done = output::bytes(self.layers.values().map(|layer| layer.0).sum());
            let text = match self.layers.values().map(|layer| layer.1).sum() {
                0 => done,
                total => format!("{done} of {}", output::bytes(total)),
            };
            self.spinner
                .get_or_insert_with(Progress::start)
                .show_on_terminal(&text);
        }
    }

    /// Records a message's byte counts, and returns the text to print for it.
    fn update(&mut self, message: &Message) -> Option<String> {
        if let Some(text) = &message.stream {
            self.layers.clear();
            return Some(text.to_owned());
        }
        let status = message.status.as_ref()?;
        let Some(id) = &message.id else {
            return Some(format!("{status}\n"));
        };
        let detail = message.progress_detail.clone().unwrap_or_default();
        let is_new = match detail.current {
            Some(done) => {
                let total = detail.total.unwrap_or(0);
                self.layers.insert(id.to_owned(), (done, total)).is_none()
            }
            None => {
                self.layers.remove(id);
                true
            }
        };
        is_new.then(|| format!("{id}: {status}\n"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn byte_counts_of_a_layer_print_one_line() {
        let mut printer = Printer::default();
        let at = |done: u64| json!({"id": "a", "status": "Downloading", "progressDetail": {"current": done}});
        let messages = [at(1), at(2), json!({"id": "a", "status": "Pull complete"})];
        let text: String = messages
            .iter()
            .filter_map(|message| printer.update(&crate::engine::typed(message).unwrap()))
            .collect();
        assert_eq!(text, "a: Downloading\na: Pull complete\n");
        assert!(printer.layers.is_empty());
    }
}
