//! Keeps the manual's generated tables current. The tests of other crates include this file.

/// Fails unless the table that begins with `head` in a page of `docs/` has these rows. With `UPDATE_DOCS=1`, writes them.
pub fn check_table(page: &str, head: &str, rows: &[String]) {
    let folders = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).ancestors();
    let path = folders
        .map(|folder| folder.join("docs").join(page))
        .find(|path| path.exists())
        .expect(page);
    let text = std::fs::read_to_string(&path).expect(page);
    let from_head = &text[text.find(head).expect(head)..];
    let old = from_head
        .split("\n\n")
        .next()
        .unwrap_or_default()
        .trim_end();
    let rule = "| --- ".repeat(head.matches('|').count() - 1);
    let new = format!("{head}\n{rule}|\n{}", rows.join("\n"));
    match std::env::var_os("UPDATE_DOCS") {
        Some(_) => std::fs::write(path, text.replace(old, &new)).expect(page),
        None => assert!(
            old == new,
            "docs/{page} is out of date; run this test with UPDATE_DOCS=1 to write:\n{new}"
        ),
    }
}
