//! Shortens the output of a crashed program. Ruby, Node.js and Java print the error before a long stack trace.

/// Number of lines that are read of a failed task's output, and that are shown.
pub const LINES_READ: u64 = 200;
const LINES_SHOWN: usize = 12;
/// Number of frames that are shown of each trace.
const FRAMES_SHOWN: usize = 2;

/// Returns the last lines, after cutting each stack trace to its first frames.
pub fn shorten(lines: &[String]) -> Vec<String> {
    let mut kept = Vec::new();
    for run in lines.chunk_by(|a, b| is_frame(a) && is_frame(b)) {
        kept.extend(run.iter().take(FRAMES_SHOWN).cloned());
        if run.len() > FRAMES_SHOWN {
            kept.push(format!("  … and {} more", run.len() - FRAMES_SHOWN));
        }
    }
    kept.split_off(kept.len().saturating_sub(LINES_SHOWN))
}

fn is_frame(line: &str) -> bool {
    let line = line.trim_start();
    line.starts_with("at ") || line.starts_with("from ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_error_before_a_long_trace_stays() {
        let mut lines = vec!["KeyError".to_owned()];
        lines.extend((1..=30).map(|number| format!(" from boot.rb:{number}")));
        lines.push("Exiting".into());
        assert_eq!(
            shorten(&lines),
            [
                "KeyError",
                " from boot.rb:1",
                " from boot.rb:2",
                "  … and 28 more",
                "Exiting"
            ]
        );
    }
}
