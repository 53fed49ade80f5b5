//! Lays out tables within a width. The heading of a column decides how it gives way.

use comfy_table::{ColumnConstraint, Table, Width, presets};

/// Columns with the reason of a failure. They move below their row, and keep their whole text.
const REASONS: [&str; 4] = ["ERROR", "LAST ERROR", "PROBLEM", "REASON"];
/// Columns that can be left out, the least important first.
#[rustfmt::skip]
const SPARE: &[&str] = &[
    "LAYERS", "NETWORKS", "VNI", "ID", "DRIVER", "MODE", "DESIRED", "USER", "CREATED", "REVISION", "COMMENT", "CLUSTER", "PIDS",
    "DISK READ / WRITTEN", "NET IN / OUT", "PER SECOND", "OTHER", "CONTAINERS", "SET ASIDE", "COPIES", "SESSIONS", "SENDS", "TYPE", "CAUSE",
    "RELEASE", "TASKS", "VERSION", "NEXT RUN", "IMAGE", "IMAGES", "PORTS", "TARGET", "REPOSITORY",
];
/// Columns whose cells can lose their end. The others continue on a further line.
#[rustfmt::skip]
const CUT: &[&str] = &["IMAGE", "IMAGES", "PORTS", "NETWORKS", "SERVICES", "MESSAGE", "COMMIT", "CREATED BY", "COMMENT"];
/// Width that a cut cell keeps while a column can be left out.
const CUT_WIDTH: usize = 24;
const GAP: u16 = 3;

struct Column<'a> {
    at: usize,
    heading: &'a str,
    width: usize,
    is_cut: bool,
}

/// Returns the lines of a table, none of which is wider than `limit`.
pub fn lines(
    header: &[&str],
    rows: impl Iterator<Item = Vec<String>>,
    limit: usize,
) -> Vec<String> {
    let headings = Vec::from_iter(header.iter().map(ToString::to_string));
    let rows = Vec::from_iter([headings].into_iter().chain(rows));
    let mut whole = Table::new();
    let widths = whole.add_rows(rows.clone()).column_max_content_widths();
    if total(widths.iter().map(|width| usize::from(*width))) <= limit {
        return render(&mut whole);
    }
    let columns = fit(header, &widths, &rows, limit);
    let mut lines = Vec::new();
    for (number, row) in rows.iter().enumerate() {
        let cells = columns.iter().map(|column| match cell(row, column.at) {
            text if column.is_cut && text.chars().count() > column.width => {
                format!("{text:.0$}…", column.width - 1)
            }
            text => text.to_owned(),
        });
        let widths = columns
            .iter()
            .map(|column| u16::try_from(column.width).unwrap_or(0));
        let widths =
            widths.map(|width| ColumnConstraint::Absolute(Width::Fixed(width.saturating_add(GAP))));
        lines.extend(render(Table::new().add_row(cells).set_constraints(widths)));
        for (heading, text) in header.iter().zip(row) {
            if number > 0 && REASONS.contains(heading) && !text.is_empty() {
                lines.push(crate::screen::wrap(&format!("    {text}"), limit, "    "));
            }
        }
    }
    lines
}

/// Chooses the columns and their widths. The first row is the header.
fn fit<'a>(
    header: &[&'a str],
    widths: &[u16],
    rows: &[Vec<String>],
    limit: usize,
) -> Vec<Column<'a>> {
    // This column identifies a row, so it stays whole.
    let key = usize::from(header.get(1).is_some_and(|second| second.ends_with("NAME")));
    let cells = |at| rows.iter().map(move |row| cell(row, at));
    let mut columns = Vec::new();
    for (at, (&heading, &width)) in header.iter().zip(widths).enumerate() {
        if !REASONS.contains(&heading)
            && (rows.len() == 1 || cells(at).skip(1).any(|text| !text.is_empty()))
        {
            columns.push(Column {
                at,
                heading,
                width: width.into(),
                is_cut: at != key && CUT.contains(&heading),
            });
        }
    }
    let cut = |column: &Column<'_>| match column.is_cut {
        true => column.width.min(CUT_WIDTH),
        false => column.width,
    };
    for spare in SPARE {
        if total(columns.iter().map(cut)) > limit {
            columns.retain(|column| column.at == key || column.heading != *spare);
        }
    }
    let longest_word = |column: &Column<'_>| {
        let words = cells(column.at).flat_map(str::split_whitespace);
        words.fold(1, |most, word| most.max(word.chars().count()))
    };
    narrow(&mut columns, limit, cut);
    narrow(&mut columns, limit, longest_word);
    narrow(&mut columns, limit, |_| 2);
    columns
}

/// Narrows the widest columns until all fit, or each has its least width.
fn narrow(columns: &mut [Column<'_>], limit: usize, least: impl Fn(&Column<'_>) -> usize) {
    let least = Vec::from_iter(columns.iter().map(least));
    for _ in limit..total(columns.iter().map(|column| column.width)) {
        let wide = (0..columns.len()).filter(|at| columns[*at].width > least[*at]);
        if let Some(widest) = wide.max_by_key(|at| columns[*at].width) {
            columns[widest].width -= 1;
        }
    }
}

fn total(widths: impl Iterator<Item = usize>) -> usize {
    let sum = widths.reduce(|sum, width| sum + usize::from(GAP) + width);
    sum.unwrap_or(0)
}

fn cell(row: &[String], at: usize) -> &str {
    row.get(at).map_or("", String::as_str)
}

fn render(table: &mut Table) -> Vec<String> {
    for column in table.load_style(presets::NOTHING).column_iter_mut() {
        column.set_padding((0, GAP));
    }
    Vec::from_iter(table.lines().map(|line| line.trim_end().to_owned()))
}

#[cfg(test)]
mod tests {
    fn table(header: &str, row: &str, limit: usize) -> String {
        let row = row.split('|').map(Into::into).collect();
        super::lines(&Vec::from_iter(header.split('|')), [row].into_iter(), limit).join("\n")
    }

    #[test]
    fn a_table_fits_and_keeps_the_name_and_the_reason() {
        let header = "ID|NAME|IMAGE|CURRENT|ERROR|PORTS";
        let row = "0123456789ab|notes_web.1|registry.example.com/team/notes-web:1|failed just now|exit code 137: out of memory|";
        assert!(table(header, row, usize::MAX).ends_with(row.replace('|', "   ").trim_end()));
        assert_eq!(
            table(header, row, 60),
            "NAME          IMAGE                          CURRENT\n\
             notes_web.1   registry.example.com/team/n…   failed just now\n    exit code 137: out of memory"
        );
        for limit in 21..130 {
            let text = table(header, row, limit);
            assert!(
                text.lines().all(|line| line.chars().count() <= limit),
                "{text}"
            );
            assert!(
                text.contains("notes_web.1") && text.ends_with("memory"),
                "{text}"
            );
        }
    }

    #[test]
    fn an_id_without_a_name_stays_and_a_state_continues_on_the_next_line() {
        assert_eq!(
            table("ID|STATE", "0123456789ab|failed: disk full", 24),
            "ID             STATE\n0123456789ab   failed:\n               disk full"
        );
    }
}
