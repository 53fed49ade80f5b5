//! Progress on stderr: a spinner on a terminal, one line per change elsewhere.

use indicatif::{ProgressBar, ProgressStyle};
use std::io::{IsTerminal, Write};
use std::time::{Duration, Instant};

/// Interval of the lines with counts, where stderr is no terminal.
const COUNT_INTERVAL: Duration = Duration::from_secs(10);

/// The current status of one running command.
pub struct Progress {
    bar: Option<ProgressBar>,
    last: String,
    is_quiet: bool,
    counted: Instant,
}

impl Progress {
    /// Starts the spinner, without a text.
    pub fn start() -> Self {
        let bar = std::io::stderr().is_terminal().then(|| {
            let bar = ProgressBar::new_spinner();
            if let Ok(style) = ProgressStyle::with_template("{spinner} {msg}") {
                bar.set_style(style);
            }
            bar.enable_steady_tick(Duration::from_millis(120));
            bar
        });
        Self {
            bar,
            last: String::new(),
            is_quiet: false,
            counted: Instant::now(),
        }
    }

    /// Returns a progress that prints nothing.
    pub fn quiet() -> Self {
        Self {
            bar: None,
            last: String::new(),
            is_quiet: true,
            counted: Instant::now(),
        }
    }

    /// Shows the current status. Does nothing if the text is the same as before.
    pub fn show(&mut self, text: &str) {
        if text == self.last || self.is_quiet {
            return;
        }
        text.clone_into(&mut self.last);
        match &self.bar {
            Some(bar) => bar.set_message(text.to_owned()),
            // A closed stderr is no reason to fail.
            None => drop(writeln!(std::io::stderr().lock(), "{text}")),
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
    pub fn print(&self, text: &str) {
        match &self.bar {
            None if self.is_quiet => {}
            Some(bar) => bar.suspend(|| drop(writeln!(std::io::stderr().lock(), "{text}"))),
            None => drop(writeln!(std::io::stderr().lock(), "{text}")),
        }
    }

    /// Stops the spinner and clears its line.
    pub fn finish(&self) {
        if let Some(bar) = &self.bar {
            bar.finish_and_clear();
        }
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        self.finish();
    }
}
