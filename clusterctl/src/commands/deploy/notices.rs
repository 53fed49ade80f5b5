//! Notices of a deploy. Those that the stack's last deploy has printed are only counted.

use crate::client::Client;
use crate::commands::stack::history;
use crate::output::plural;
use crate::screen;
use api::message;
use api::model::{Message, notice_digest};

/// Notices of one command.
#[derive(Default)]
pub struct Notices {
    /// Digests of the last deploy's notices.
    known: Vec<u64>,
    /// Digests of this command's notices.
    own: Vec<u64>,
}

impl Notices {
    /// Fetches the notices of a stack's last deploy. Without an answer, as for a new stack, all are printed.
    pub async fn of_stack(client: &Client, stack: &str) -> Self {
        let history = history::fetch(client, stack).await;
        Self {
            known: history.unwrap_or_default().notices,
            own: Vec::new(),
        }
    }

    /// Prints a notice unless it is known.
    pub fn print(&mut self, notice: &Message) {
        if self.note(notice.lasting_text()) {
            screen::note(notice);
        }
    }

    /// Prints a warning about the files unless it is known.
    pub fn warn(&mut self, warning: &str) {
        if self.note(&format!("warning: {warning}")) {
            screen::warn(warning);
        }
    }

    /// Remembers a line, and returns true if it is to be printed.
    fn note(&mut self, line: &str) -> bool {
        let digest = notice_digest(line);
        self.own.push(digest);
        !self.known.contains(&digest) || screen::is_verbose() || screen::has_json_result()
    }

    /// Returns the digests of the notices so far, and of further ones.
    pub fn digests(&self, further: &[Message]) -> Vec<u64> {
        let further = further
            .iter()
            .map(|notice| notice_digest(notice.lasting_text()));
        self.own.iter().copied().chain(further).collect()
    }

    /// Prints the number of notices that were left out.
    pub fn finish(self) {
        let count = self.own.iter().filter(|it| self.known.contains(it)).count();
        // A person has read them.
        if count > 0 && !screen::is_brief() && !screen::is_verbose() && !screen::has_json_result() {
            let (noun, pronoun) = (
                plural(count, "notice", "notices"),
                plural(count, "it", "them"),
            );
            screen::remark(
                message!("{count} {noun} as in the last deploy"; "{command} shows {pronoun}" => deploy_plan()),
            );
        }
    }
}
