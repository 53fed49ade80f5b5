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
    /// Set if the steps of a build appear only when they print something or fail.
    steps: Option<HeldSteps>,
}

/// Unprinted lines of each stage: the id of its last image, and the title of its step in progress.
#[derive(Default)]
struct HeldSteps(BTreeMap<String, [String; 2]>);

impl HeldSteps {
    /// Records a line of Docker's format for builds. Returns false for other text, such as the output of a command.
    fn hold(&mut self, text: &str) -> bool {
        let staged = text.split_once("] ").filter(|_| text.starts_with('['));
        let (stage, line) = staged.unwrap_or(("", text));
        let is_id = |word: &str| word.bytes().all(|byte| byte.is_ascii_hexdigit());
        match Vec::from_iter(line.split_whitespace())[..] {
            _ if line.lines().count() > 1 => return false,
            ["Step", _, ":", ..] => self.0.entry(stage.into()).or_default()[1] = text.into(),
            ["--->", id] if is_id(id) => {
                drop(self.0.insert(stage.into(), [text.into(), String::new()]))
            }
            ["--->", "Using", "cache"] | ["Successfully", "tagged", _] => {}
            ["Successfully", "built", id] if is_id(id) => self.0.clear(),
            _ => return false,
        }
        true
    }

    /// Returns the lines of the steps in progress, once.
    fn release(&mut self) -> String {
        let open = self.0.values_mut().filter(|[_, title]| !title.is_empty());
        open.flat_map(std::mem::take).collect()
    }
}

impl Drop for Printer {
    /// Prints the step at which a build has failed.
    fn drop(&mut self) {
        self.write("");
    }
}

impl Printer {
    /// Leaves out the steps of a build that succeed without output.
    pub fn hide_silent_steps(&mut self) {
        self.steps = Some(HeldSteps::default());
    }

    fn write(&mut self, text: &str) {
        self.spinner = None;
        let held = self.steps.as_mut().map(HeldSteps::release);
        // A closed stderr is no reason to fail.
        let _ = write!(std::io::stderr(), "{}{text}", held.unwrap_or_default());
    }

    pub fn print(&mut self, message: &Message) {
        match self.update(message) {
            Some(text) if self.steps.as_mut().is_some_and(|steps| steps.hold(&text)) => {
                let spinner = self.spinner.get_or_insert_with(Progress::start);
                spinner.show_on_terminal(text.trim());
            }
            Some(text) => self.write(&text),
            None => {}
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
    fn only_a_step_with_output_is_printed_after_the_image_before_it() {
        let mut steps = HeldSteps::default();
        let cached = "[a] Step 1/2 : COPY . .\n[a]  ---> Using cache\n[a]  ---> 12ab\n";
        assert!(cached.split_inclusive('\n').all(|line| steps.hold(line)));
        assert_eq!(steps.release(), "");
        assert!(steps.hold("[a] Step 2/2 : RUN make\n"));
        assert!(!steps.hold("[a] Successfully built flask\n"));
        assert_eq!(steps.release(), "[a]  ---> 12ab\n[a] Step 2/2 : RUN make\n");
        assert_eq!(steps.release(), "");
    }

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
