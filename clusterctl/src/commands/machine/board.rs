//! Progress on stderr: one line for each machine on a terminal, one line per change elsewhere.

use crate::screen::BOARD;
use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};
use std::cell::{OnceCell, RefCell};
use std::io::IsTerminal;

pub use crate::screen::remark as print;

/// The status of one machine. It takes no room before its first text, so that ssh can ask its questions.
pub struct Line {
    name: String,
    bar: OnceCell<ProgressBar>,
    last: RefCell<String>,
}

impl Line {
    pub fn new(name: String) -> Self {
        Self {
            name,
            bar: OnceCell::new(),
            last: RefCell::default(),
        }
    }

    /// Shows the current status. Does nothing if the text is the same as before.
    pub fn show(&self, text: &str) {
        if self.last.replace(text.to_owned()) == text {
            return;
        }
        match std::io::stderr().is_terminal() {
            true => self.show_on_terminal(text),
            false => print(format_args!("{}: {text}", self.name)),
        }
    }

    /// Shows a status that changes too often for a log, such as a byte count.
    pub fn show_on_terminal(&self, text: &str) {
        let bar = self.bar.get_or_init(|| {
            let style = ProgressStyle::with_template("{wide_msg}");
            let bar = ProgressBar::new_spinner()
                .with_style(style.unwrap_or_else(|_| ProgressStyle::default_spinner()))
                .with_finish(ProgressFinish::AndClear);
            BOARD.add(bar)
        });
        bar.set_message(format!("{}: {text}", self.name));
        // The rate limit may have skipped the last of several quick changes.
        bar.force_draw();
    }
}
