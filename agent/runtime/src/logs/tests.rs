//! Tests with log files written by hand.

use super::*;
use std::fs;

/// Writes log files of these records, oldest first. Each record is `o` or `e` for the stream, `P` or `F`, and a text.
fn write(path: &Path, files: &[&[&str]]) {
    let mut second = 0;
    for (index, records) in files.iter().enumerate() {
        let mut text = String::new();
        for record in *records {
            let (stream, rest) = record.split_at(1);
            let stream = if stream == "o" { "stdout" } else { "stderr" };
            let (tag, rest) = rest.split_at(1);
            second += 1;
            text.push_str(&format!(
                "2026-01-01T00:00:{second:02}Z {stream} {tag} {rest}\n"
            ));
        }
        let number = files.len() - 1 - index;
        let name = match number {
            0 => path.to_owned(),
            _ => path.with_added_extension(number.to_string()),
        };
        fs::write(name, text).unwrap();
    }
}

fn lines(path: &Path, query: LogQuery) -> Vec<LogLine> {
    let (tx, mut rx) = mpsc::channel(1000);
    read(path, &query, || false, &tx).unwrap();
    drop(tx);
    std::iter::from_fn(|| rx.blocking_recv().map(Result::unwrap)).collect()
}

fn texts(lines: &[LogLine]) -> Vec<&str> {
    let text = |line| std::str::from_utf8(line).unwrap();
    lines.iter().map(|line| text(&line.bytes)).collect()
}

/// Long lines of both streams that alternate, over three files.
const FILES: [&[&str]; 3] = [
    &["oFone", "oPtwo-", "eFthree", "ePfour-"],
    &["oPtwo-", "ePfour-", "oFtwo", "eFfour", "oFfive"],
    &["oPsix-", "eFseven", "oFsix", "oFeight"],
];
const ALL: [&str; 8] = [
    "one",
    "three",
    "two-two-two",
    "four-four-four",
    "five",
    "seven",
    "six-six",
    "eight",
];

#[test]
fn long_lines_are_joined_and_count_as_one() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("log");
    write(&path, &FILES);
    assert_eq!(texts(&lines(&path, LogQuery::default())), ALL);
    for tail in 0..10_usize {
        let query = LogQuery {
            tail: Some(tail as u64),
            ..LogQuery::default()
        };
        let expected = &ALL[ALL.len().saturating_sub(tail)..];
        assert_eq!(texts(&lines(&path, query)), expected, "tail {tail}");
    }
}

#[test]
fn reading_continues_after_each_line_even_if_the_log_was_rotated() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("log");
    write(&path, &FILES);
    let all = lines(&path, LogQuery::default());
    let after = |line: &LogLine| {
        let position = Position::from_bytes(&line.position.to_bytes()).unwrap();
        let query = LogQuery {
            after: Some(position),
            ..LogQuery::default()
        };
        lines(&path, query)
    };
    for (index, line) in all.iter().enumerate() {
        assert_eq!(after(line), all[index + 1..], "after {index}");
    }
    for number in [2, 1] {
        let name = path.with_added_extension(number.to_string());
        fs::rename(name, path.with_added_extension((number + 1).to_string())).unwrap();
    }
    fs::rename(&path, path.with_added_extension("1")).unwrap();
    assert_eq!(after(&all[5]), all[6..]);
    // The oldest file was removed with the rest of its lines.
    fs::remove_file(path.with_added_extension("3")).unwrap();
    let rest = after(&all[0]);
    assert!(texts(&rest)[0].contains("lines are missing here"));
    assert_eq!(rest.last(), all.last());
    assert_eq!(Position::from_bytes(b"damaged"), None);
}

#[test]
fn a_line_without_an_end_is_returned_at_the_end() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("log");
    write(&path, &[&["oPbegin", "eFerror"]]);
    let lines = lines(&path, LogQuery::default());
    assert_eq!(texts(&lines), ["error", "begin"]);
    assert!(lines[1].partial);
}

#[test]
fn a_line_has_a_maximum_length() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("log");
    let piece = format!("oP{}", "x".repeat(300_000));
    write(&path, &[&[&piece, &piece, &piece, &piece, "oFend"]]);
    let lines = lines(&path, LogQuery::default());
    let lengths: Vec<usize> = lines.iter().map(|line| line.bytes.len()).collect();
    assert_eq!(lengths, [1_200_000, 3]);
}

#[test]
fn lines_that_arrive_meanwhile_do_not_lengthen_a_tail() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("log");
    for (tail, follow, expected) in [
        (0, false, &[][..]),
        (1, false, &["two"]),
        (1, true, &["two", "three"]),
    ] {
        write(&path, &[&["oFone", "oFtwo"]]);
        let query = LogQuery {
            tail: Some(tail),
            follow,
            ..LogQuery::default()
        };
        // Called after the last lines were counted.
        let alive = || {
            write(&path, &[&["oFone", "oFtwo", "oFthree"]]);
            false
        };
        let (tx, mut rx) = mpsc::channel(10);
        read(&path, &query, alive, &tx).unwrap();
        let lines = Vec::from_iter(std::iter::from_fn(|| rx.try_recv().ok()?.ok()));
        assert_eq!(texts(&lines), expected);
    }
}
