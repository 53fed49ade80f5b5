//! Text and exit code of a failed start, made from libcontainer's errors.

/// Prefixes of libcontainer's errors that say nothing about the cause.
const PREFIXES: [&str; 2] = [
    "error in executing process : ",
    "exec process failed with error ",
];

/// Returns the text of an error with all its causes.
pub(super) fn with_causes(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut next = error.source();
    while let Some(cause) = next {
        let more = cause.to_string();
        if !text.contains(&more) {
            text.push_str(": ");
            text.push_str(&more);
        }
        next = cause.source();
    }
    text
}

/// Returns the exit code that a shell would give for this error: 127 not found, 126 not executable, 128 anything else.
pub(super) fn exit_code(text: &str) -> i32 {
    let lower = text.to_lowercase();
    if lower.contains("permission denied") || lower.contains("eacces") {
        126
    } else if lower.contains("not found")
        || lower.contains("no such file")
        || lower.contains("enoent")
    {
        127
    } else {
        128
    }
}

/// Removes libcontainer's uninformative prefixes.
pub(super) fn without_prefix(text: &str) -> String {
    let rest = PREFIXES
        .iter()
        .find_map(|p| text.split_once(p).map(|(_, rest)| rest));
    rest.unwrap_or(text).to_owned()
}
