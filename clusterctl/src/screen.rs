//! The one way in which remarks, warnings, errors and findings reach a person.
//!
//! A pipe gets each as one line. A terminal gets one fact on a line, within its width, and each command on a line of its own.

use api::findings::{COMMAND_INDENT, cure_lines, sentence};
use api::model::{Message, Severity};
use api::text::{facts, few, shell_word};
use clap::Parser;
use clap::error::ErrorKind::{DisplayHelpOnMissingArgumentOrSubcommand, MissingRequiredArgument};
use indicatif::MultiProgress;
use std::io::{IsTerminal, Write, stderr, stdout};
use std::sync::{LazyLock, Mutex, OnceLock, PoisonError};

/// All lines of progress. Other output appears above them.
pub static BOARD: LazyLock<MultiProgress> = LazyLock::new(MultiProgress::new);
static INVOCATION: OnceLock<Invocation> = OnceLock::new();
static RUN: Mutex<Run> = Mutex::new(Run {
    first: String::new(),
    others: Vec::new(),
});
/// The warnings so far, if the command has a result in JSON.
static WARNINGS: OnceLock<Mutex<Vec<String>>> = OnceLock::new();
/// Longer lines are hard to read, even if the terminal is wider.
const COLUMNS_MAX: usize = 120;
/// Labels with the parameters of their colours.
const COLOURS: [(&str, &str); 3] = [("error:", "1;31"), ("Fault:", "1;31"), ("Warning:", "1;33")];

#[derive(Default)]
struct Invocation {
    is_verbose: bool,
    /// Option with which this command has chosen its cluster, and a space; or empty.
    cluster: String,
}

/// Consecutive remarks that differ only in their objects.
#[derive(Default)]
struct Run {
    first: String,
    /// The object of each further one. Only the first of these is printed whole.
    others: Vec<String>,
}

impl Run {
    /// Returns the first word in which a remark differs from the run's, if the two are alike.
    fn object_of(&self, text: &str) -> Option<String> {
        let (own, other) = (
            Vec::from_iter(self.first.split(' ')),
            Vec::from_iter(text.split(' ')),
        );
        let differing = Vec::from_iter(other.iter().zip(&own).filter(|(a, b)| a != b));
        // An indented line is an item of a list, on which a question may follow.
        let is_alike =
            own.len() == other.len() && differing.len() * 4 <= own.len() && !text.starts_with(' ');
        let word = differing.first().filter(|_| is_alike)?.0;
        let object = word.trim_end_matches([':', ',', ';']).to_owned();
        // A second remark about one object has another fact.
        (!self.others.contains(&object)).then_some(object)
    }
}

/// Names the objects of the remarks that were left out. Other output and the end of the program call this.
pub fn flush() {
    let run = std::mem::take(&mut *RUN.lock().unwrap_or_else(PoisonError::into_inner));
    if let [_, left_out @ ..] = &run.others[..]
        && !left_out.is_empty()
    {
        print(render(
            &[format!(
                "  The same goes for {}.",
                few(left_out.iter().map(String::as_str))
            )],
            true,
        ));
    }
}

/// Takes over the global options. A command that is printed needs them too, or it would change another cluster.
pub fn set_up(cli: &crate::cli::Cli) {
    let inherited = std::env::var("CLUSTERCTL_HOST").ok();
    let cluster = match (&cli.context_name, &cli.host) {
        (Some(name), _) => format!("--context {} ", shell_word(name)),
        (_, Some(host)) if cli.host != inherited && host != crate::host::DEFAULT_HOST => {
            format!("-H {} ", shell_word(host))
        }
        _ => String::new(),
    };
    INVOCATION.get_or_init(|| Invocation {
        is_verbose: cli.verbose,
        cluster,
    });
}

/// Returns true if the command names its cluster with an option.
pub fn names_cluster() -> bool {
    INVOCATION
        .get()
        .is_some_and(|invocation| !invocation.cluster.is_empty())
}

/// Returns true with `--verbose`.
pub fn is_verbose() -> bool {
    INVOCATION.get().is_some_and(|it| it.is_verbose)
}

/// Returns true if only a person reads the output, so that the lines for scripts can be left out.
pub fn is_brief() -> bool {
    stdout().is_terminal() && stderr().is_terminal() && !is_verbose()
}

/// Keeps standard output free for a result in JSON, and begins to collect the warnings for it.
pub fn prepare_json_result() {
    WARNINGS.get_or_init(Mutex::default);
}

/// Returns true after [`prepare_json_result`].
pub fn has_json_result() -> bool {
    WARNINGS.get().is_some()
}

/// Returns the warnings since [`prepare_json_result`].
pub fn warnings() -> Vec<String> {
    WARNINGS.get().map_or_else(Vec::new, |list| {
        list.lock().unwrap_or_else(PoisonError::into_inner).clone()
    })
}

fn collect(warning: &Message) {
    if let Some(list) = WARNINGS.get() {
        list.lock()
            .unwrap_or_else(PoisonError::into_inner)
            .push(warning.as_str().to_owned());
    }
}

/// Prints a text on stderr as it is.
pub fn print(text: impl std::fmt::Display) {
    flush();
    write(text);
}

fn write(text: impl std::fmt::Display) {
    // A closed stderr is no reason to fail.
    BOARD.suspend(|| drop(writeln!(stderr().lock(), "{text}")));
}

/// Prints a remark on stderr. Of many that are alike, a terminal gets two, and the objects of the others.
pub fn remark(remark: impl Into<Message>) {
    let remark = remark.into();
    if remark.is_warning() {
        collect(&remark);
    }
    let text = remark.to_string();
    show(&text, || match remark.is_warning() {
        true => divide(Severity::Warning.label(), &remark),
        false => Vec::from_iter(text.lines().map(Into::into)),
    });
}

/// Prints a remark that is no progress. On a terminal, it has the label and the layout of a finding.
pub fn note(note: impl Into<Message>) {
    let note = note.into();
    if note.is_warning() {
        return remark(note);
    }
    show(note.as_str(), || divide(Severity::Note.label(), &note));
}

/// Prints a warning of this program itself, which a pipe gets with a label in small letters.
pub fn warn(warning: impl Into<Message>) {
    let warning = warning.into();
    collect(&warning);
    show(&format!("warning: {warning}"), || {
        divide(Severity::Warning.label(), &warning)
    });
}

/// Prints an error.
pub fn error(error: &Message) {
    show(&format!("clusterctl: {error}"), || divide("error:", error));
}

fn show(text: &str, lines: impl Fn() -> Vec<String>) {
    if !stderr().is_terminal() {
        return write(addressed(text, "`"));
    }
    let mut run = RUN.lock().unwrap_or_else(PoisonError::into_inner);
    match run.object_of(text).filter(|_| !is_verbose()) {
        Some(object) => {
            run.others.push(object);
            if run.others.len() == 1 {
                write(render(&lines(), true));
            }
        }
        None => {
            drop(run);
            print(render(&lines(), true));
            RUN.lock().unwrap_or_else(PoisonError::into_inner).first = text.into();
        }
    }
}

/// Returns the lines of a problem: its facts, the first after the label, and then its cures with their commands.
fn divide(label: &str, problem: &Message) -> Vec<String> {
    let facts = facts(problem.cause().lines().next().unwrap_or_default());
    let first = format!("{label} {}", facts.first().unwrap_or(&""));
    let further = facts
        .iter()
        .skip(1)
        .map(|it| format!("  {}", sentence(it, '.')));
    let mut cures = problem.cures();
    // A sentence may name a command without its arguments. What stands on a line of its own has to work.
    for cure in cures
        .iter_mut()
        .filter(|it| it.command.starts_with("clusterctl "))
    {
        let error = crate::cli::Cli::try_parse_from(cure.command.split(' ')).err();
        if error.is_some_and(|it| {
            matches!(
                it.kind(),
                MissingRequiredArgument | DisplayHelpOnMissingArgumentOrSubcommand
            )
        }) {
            cure.command += " --help";
        }
    }
    let lines = std::iter::once(first)
        .chain(further)
        .chain(cure_lines(&cures));
    lines
        .chain(problem.lines().skip(1).map(Into::into))
        .collect()
}

/// Returns the longest length of a sentence's line, if the terminal has a width.
pub fn columns() -> Option<usize> {
    let columns = usize::try_from(crate::terminal::size().columns).ok()?;
    (columns > 0).then_some(columns.min(COLUMNS_MAX))
}

/// Joins lines. For a terminal, it wraps and colours them.
pub fn render(lines: &[String], is_terminal: bool) -> String {
    let columns = columns().filter(|_| is_terminal);
    let has_colour = std::env::var_os("NO_COLOR").is_none_or(|it| it.is_empty())
        && std::env::var_os("TERM").is_some_and(|it| it != "dumb");
    let rendered = lines.iter().map(|line| {
        if line.starts_with(COMMAND_INDENT) {
            // The second form is the later command of a line.
            return addressed(&addressed(line, COMMAND_INDENT), "&& ");
        }
        let line = addressed(line, "`");
        let line = if let Some(columns) = columns {
            wrap(&line, columns, "  ")
        } else {
            line
        };
        match COLOURS
            .iter()
            .find(|it| is_terminal && has_colour && line.starts_with(it.0))
        {
            Some((label, colour)) => {
                format!("\x1b[{colour}m{label}\x1b[0m{}", &line[label.len()..])
            }
            None => line,
        }
    });
    Vec::from_iter(rendered).join("\n")
}

/// Adds the option that chooses the cluster to each command after `mark`.
fn addressed(text: &str, mark: &str) -> String {
    let (start, option) = (
        format!("{mark}clusterctl "),
        INVOCATION.get().map_or("", |it| &it.cluster),
    );
    let mut parts = text.split(&start);
    let mut all = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        // These have their own target, or are for another machine.
        let is_other = [
            "-",
            "context",
            "machine init",
            "init",
            "join ",
            "join`",
            "leave",
            "unlock`",
        ]
        .iter()
        .any(|it| part.starts_with(it));
        all += &format!("{start}{}{part}", if is_other { "" } else { option });
    }
    all
}

/// Breaks a line at spaces outside of backticks. Further lines begin with `indent`.
pub fn wrap(line: &str, columns: usize, indent: &str) -> String {
    let (mut text, mut used, mut word) = (String::new(), 0, String::new());
    for part in line.split_inclusive(' ') {
        word += part;
        if word.matches('`').count() % 2 == 1 {
            continue;
        }
        if used > 2 && used + word.trim_end().chars().count() > columns {
            text.truncate(text.trim_end().len());
            (text, used) = (text + "\n" + indent, indent.len());
        }
        used += word.chars().count();
        text += &std::mem::take(&mut word);
    }
    text + &word
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_has_one_fact_on_a_line_and_its_command_on_another() {
        assert_eq!(
            divide(
                "error:",
                &api::message!("no stack \"a; b\"; nothing was changed"; "deploy one with {command}" => deploy())
            ),
            [
                "error: no stack \"a; b\"",
                "  Nothing was changed.",
                "  Deploy one with:",
                "    clusterctl deploy"
            ]
        );
        assert_eq!(
            divide("Warning:", &"a\n  b; c".into()),
            ["Warning: a", "  b; c"]
        );
        assert_eq!(
            divide(
                "error:",
                &api::message!("a"; "use {command}" => any_stack_rm())
            )[2],
            "    clusterctl stack rm --help"
        );
    }

    #[test]
    fn remarks_are_alike_if_few_words_differ() {
        let run = Run {
            first: "node a is down: its containers are not listed".into(),
            others: Vec::new(),
        };
        assert_eq!(
            run.object_of("node b is down: its containers are not listed"),
            Some("b".into())
        );
        assert_eq!(
            run.object_of("node b is full: its volumes were all deleted"),
            None
        );
        assert_eq!(run.object_of(&run.first), None);
    }

    #[test]
    fn a_long_line_is_wrapped_outside_of_its_command() {
        assert_eq!(
            wrap("one two three `a b c` four", 16, "  "),
            "one two three\n  `a b c` four"
        );
        assert_eq!(wrap("  short", 16, "  "), "  short");
    }
}
