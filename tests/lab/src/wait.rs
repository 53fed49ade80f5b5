//! Waits for conditions instead of fixed times.

use std::{
    thread,
    time::{Duration, Instant},
};

use anyhow::{Result, bail};

/// Calls `condition` until it returns true, or fails after `limit`.
///
/// An error of the condition counts as false. The last one becomes part of the returned error.
pub fn wait_for(
    what: impl AsRef<str>,
    limit: Duration,
    mut condition: impl FnMut() -> Result<bool>,
) -> Result<()> {
    let end = Instant::now() + limit;
    let mut pause = Duration::from_millis(5);
    loop {
        let outcome = condition();
        if matches!(outcome, Ok(true)) {
            return Ok(());
        }
        if Instant::now() >= end {
            let why = outcome
                .err()
                .map_or_else(String::new, |e| format!("; last error: {e:#}"));
            bail!(
                "timed out after {:.1} s waiting until {}{why}",
                limit.as_secs_f64(),
                what.as_ref()
            );
        }
        thread::sleep(pause);
        // Most conditions start programs, which take CPU time from the labs.
        pause = (pause * 3 / 2).min(Duration::from_millis(250));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_error_contains_the_last_error_of_the_condition() {
        let error =
            wait_for("the file exists", Duration::ZERO, || bail!("no file")).expect_err("never");
        let text = error.to_string();
        assert!(
            text.contains("until the file exists") && text.contains("no file"),
            "{text}"
        );
    }

    #[test]
    fn waiting_ends_as_soon_as_the_condition_holds() {
        let mut calls = 0;
        wait_for("three calls", Duration::from_secs(60), || {
            calls += 1;
            Ok(calls == 3)
        })
        .expect("holds at the third call");
        assert_eq!(calls, 3);
    }
}
