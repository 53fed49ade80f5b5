//! Progress on stderr: a spinner on a terminal, one line per change elsewhere.

use crate::screen::{self, BOARD};
use api::model::Message;
use indicatif::{ProgressBar, ProgressStyle};
use std::collections::BTreeSet;
use std::io::IsTerminal;
use std::time::{Duration, Instant};

/// Interval of the lines with counts, where stderr is no terminal.
const COUNT_INTERVAL: Duration = Duration::from_secs(10);

/// The current status of one running command.
pub struct Progress {
    bar: Option<ProgressBar>,
    /// The statuses that a log has.
    logged: BTreeSet<String>,
    is_quiet: bool,
    counted: Instant,
}

impl Progress {
    /// Starts the spinner, without a text.
    pub fn start() -> Self {
        let bar = std::io::stderr().is_terminal().then(|| {
            let bar = BOARD.add(ProgressBar::new_spinner());
            if let Ok(style) = ProgressStyle::with_template("{spinner} {msg}") {
                bar.set_style(style);
            }
            bar.enable_steady_tick(Duration::from_millis(120));
            bar
        });
        Self {
            bar,
            logged: BTreeSet::new(),
            is_quiet: false,
            counted: Instant::now(),
        }
    }

    /// Returns a progress that prints nothing.
    pub fn quiet() -> Self {
        Self {
            bar: None,
            logged: BTreeSet::new(),
            is_quiet: true,
            counted: Instant::now(),
        }
    }

    /// Returns true if each status replaces the one before.
    pub fn is_terminal(&self) -> bool {
        self.bar.is_some()
    }

    /// Shows the current status. A log gets each text once.
    pub fn show(&mut self, text: &str) {
        match &self.bar {
            Some(bar) => bar.set_message(text.to_owned()),
            None if self.logged.insert(text.to_owned()) => self.print(text),
            None => {}
        }
    }

    /// Shows a status that changes too often for a log, such as a byte count: only on a terminal.
    pub fn show_on_terminal(&mut self, text: &str) {
        if let Some(bar) = &self.bar {
            bar.set_message(text.to_owned());
        }
    }

    /// Shows an activity with its count, such as of bytes. A log gets the count only now and then.
    pub fn count(&mut self, activity: &str, count: &str) {
        self.show(activity);
        let counted = format!("{activity}: {count}");
        self.show_on_terminal(&counted);
        if self.bar.is_none() && self.counted.elapsed() > COUNT_INTERVAL {
            self.print(&counted);
            self.counted = Instant::now();
        }
    }

    /// Prints a line that stays on the terminal.
    pub fn print(&self, text: impl Into<Message>) {
        if !self.is_quiet {
            screen::remark(text);
        }
    }

    /// Stops the spinner and clears its line.
    pub fn finish(&self) {
        if let Some(bar) = &self.bar {
            bar.finish_and_clear();
            BOARD.remove(bar);
        }
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        self.finish();
    }
}
