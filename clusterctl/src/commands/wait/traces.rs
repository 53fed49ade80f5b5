//! Shortens the output of a crashed program. Ruby, Node.js, PHP, Java and Go print the error before a long stack trace.

/// Number of lines that are read of a failed task's output, and that are shown.
pub const LINES_READ: u64 = 200;
const LINES_SHOWN: usize = 12;
/// Number of frames that are shown of each trace.
const FRAMES_SHOWN: usize = 2;

/// Returns the last lines, after cutting each stack trace to its first frames.
pub fn shorten(lines: &[String]) -> Vec<String> {
    let lines = without_goroutines(lines);
    let mut kept = Vec::new();
    for run in lines.chunk_by(|a, b| is_frame(a) && is_frame(b)) {
        kept.extend(run.iter().take(FRAMES_SHOWN).cloned());
        if run.len() > FRAMES_SHOWN {
            kept.push(format!("  … and {} more", run.len() - FRAMES_SHOWN));
        }
    }
    let error = kept
        .windows(2)
        .rposition(|pair| !is_frame(&pair[0]) && is_frame(&pair[1]));
    let mut shown = kept.split_off(kept.len().saturating_sub(LINES_SHOWN));
    // Node.js prints all fields of an error after its trace.
    if let Some(error) = error.and_then(|index| kept.get(index)) {
        shown.splice(..2, [error.clone(), "  …".to_owned()]);
    }
    shown
}

/// Cuts the output of a Go program after the first frames of its first goroutine. Each frame has two lines.
fn without_goroutines(lines: &[String]) -> &[String] {
    let Some(error) = lines
        .iter()
        .rposition(|line| line.starts_with("panic: ") || line.starts_with("fatal error: "))
    else {
        return lines;
    };
    match lines[error..]
        .iter()
        .position(|line| line.starts_with("goroutine "))
    {
        Some(header) => &lines[..lines.len().min(error + header + 1 + 2 * FRAMES_SHOWN)],
        None => lines,
    }
}

fn is_frame(line: &str) -> bool {
    let line = line.trim_start();
    let is_numbered = line
        .strip_prefix('#')
        .is_some_and(|rest| rest.starts_with(|c: char| c.is_ascii_digit()));
    is_numbered || line.starts_with("at ") || line.starts_with("from ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_errors_of_go_php_and_node_stay() {
        let go = "panic: no key\n\ngoroutine 1 [running]:\n".to_owned()
            + &"main.load()\n\t/app/main.go:9 +0x1d\n".repeat(20);
        let php = "PHP Fatal error: no key\nStack trace:\n".to_owned()
            + &"#1 /app/index.php(9): load()\n".repeat(20);
        let node = "error: no key\n    at parse (pg.js:1) {\n".to_owned()
            + &"  hint: undefined,\n".repeat(20);
        for output in [go, php, node] {
            let lines: Vec<String> = output.lines().map(String::from).collect();
            assert!(shorten(&lines)[0].ends_with("no key"), "{output}");
        }
    }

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
