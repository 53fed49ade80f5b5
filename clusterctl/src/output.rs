//! Output on stdout: tables for people, JSON for programs.

mod table;

use anyhow::Result;
use serde::Serialize;
use std::io::{IsTerminal, Write};

/// Output format of lists and inspections.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum Format {
    /// Aligned columns
    #[default]
    Table,
    /// One JSON value; lists are an array
    Json,
}

/// The `--format` option with a choice of table or JSON.
#[derive(Debug, Clone, Copy, clap::Args)]
pub struct FormatArg {
    /// Format of the output
    #[arg(long, value_enum, default_value_t, value_name = "FORMAT")]
    pub format: Format,
}

/// The `--format json` option of `inspect` commands, whose output is always JSON. It lets scripts pass it everywhere.
#[derive(Debug, clap::Args)]
pub struct JsonArg {
    /// Format of the output, which is always JSON
    #[arg(long = "format", value_name = "FORMAT", value_parser = ["json"])]
    _format: Option<String>,
}

/// Prints rows as a table or as a JSON array. `columns` returns the cells of one row.
///
/// # Errors
/// If stdout can't be written.
pub fn list<T: Serialize>(
    format: Format,
    rows: &[T],
    header: &[&str],
    columns: impl Fn(&T) -> Vec<String>,
) -> Result<()> {
    list_whole_if(false, format, rows, header, columns)
}

/// Does the same as [`list`]. With `is_whole`, the table may be wider than the terminal.
pub fn list_whole_if<T: Serialize>(
    is_whole: bool,
    format: Format,
    rows: &[T],
    header: &[&str],
    columns: impl Fn(&T) -> Vec<String>,
) -> Result<()> {
    match format {
        Format::Json => json(&rows),
        Format::Table => {
            crate::screen::flush();
            let is_fitted =
                std::io::stdout().is_terminal() && !is_whole && !crate::screen::is_verbose();
            let width = usize::try_from(crate::terminal::size().columns).ok();
            let width = width.filter(|width| is_fitted && *width > 0);
            let text = table::lines(
                header,
                rows.iter().map(columns),
                width.unwrap_or(usize::MAX),
            );
            Ok(writeln!(std::io::stdout().lock(), "{}", text.join("\n"))?)
        }
    }
}

/// Prints one JSON value.
///
/// # Errors
/// If stdout can't be written.
pub fn json<T: Serialize>(value: &T) -> Result<()> {
    let text = serde_json::to_string_pretty(value)?;
    Ok(writeln!(std::io::stdout().lock(), "{text}")?)
}

/// Prints one line.
///
/// # Errors
/// If stdout can't be written.
pub fn line(text: impl std::fmt::Display) -> Result<()> {
    if crate::screen::has_json_result() {
        crate::screen::print(text);
        return Ok(());
    }
    crate::screen::flush();
    let mut text = text.to_string();
    // Sentences are for people. Other lines are values, which a line break would spoil.
    if text.ends_with('.') && text.contains(' ') && std::io::stdout().is_terminal() {
        text = crate::screen::render(&Vec::from_iter(text.split('\n').map(Into::into)), true);
    }
    Ok(writeln!(std::io::stdout().lock(), "{text}")?)
}

/// Prints a remark to stderr.
pub fn note(text: impl std::fmt::Display) {
    let prefix = if std::io::stderr().is_terminal() {
        ""
    } else {
        "clusterctl: "
    };
    crate::screen::remark(format_args!("{prefix}{text}"));
}

/// Prints each item on its own line.
///
/// # Errors
/// If stdout can't be written.
pub fn lines<T: std::fmt::Display>(texts: &[T]) -> Result<()> {
    texts.iter().try_for_each(line)
}

/// Prints lines for a person, within the width of a terminal.
///
/// # Errors
/// If stdout can't be written.
pub fn text(lines: &[String]) -> Result<()> {
    crate::screen::flush();
    let text = crate::screen::render(lines, std::io::stdout().is_terminal());
    Ok(writeln!(std::io::stdout().lock(), "{text}")?)
}

/// Returns the first 12 characters of an id, as docker shows ids.
pub fn short_id(id: impl std::fmt::Display) -> String {
    id.to_string().chars().take(12).collect()
}

/// Joins items with commas, for one table cell.
pub fn join<T: std::fmt::Display>(items: impl IntoIterator<Item = T>) -> String {
    items
        .into_iter()
        .map(|item| item.to_string())
        .collect::<Vec<_>>()
        .join(", ")
}

pub use api::text::{bytes, few, plural};

#[cfg(test)]
mod tests {
    use super::bytes;

    #[test]
    fn byte_counts_have_decimal_units() {
        assert_eq!(bytes(0), "0 B");
        assert_eq!(bytes(999), "999 B");
        assert_eq!(bytes(1_500), "1.5 kB");
        assert_eq!(bytes(123_456_789), "123.4 MB");
        assert_eq!(bytes(u64::MAX), "18446744.0 TB");
    }
}
