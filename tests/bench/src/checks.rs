//! Checks that the set-up of a benchmark has succeeded.

/// Returns the command that runs a script until its first error, including one in a pipeline or a command substitution.
///
/// Bash still ignores an error before `&&`, and in a substitution that is an argument of a command.
pub fn strict_shell(script: &str) -> [&str; 8] {
    [
        "bash",
        "--norc",
        "-o",
        "pipefail",
        "-O",
        "inherit_errexit",
        "-ec",
        script,
    ]
}
