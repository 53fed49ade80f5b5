//! Compatibility of the protobuf messages with earlier releases: no number of a field or an enum value changes its meaning.
//!
//! `wire/N` lists the fields and enum values of release N, one per line. Later releases may add some, and may remove some if
//! they reserve the numbers. Names may change, because they are neither sent nor stored. Before a release, record it with
//! `tests/record-release`.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::PathBuf;

/// Numbers of all messages and enums, with their meaning: the type of a field, or the name of an enum value.
#[derive(Default)]
struct Wire {
    meanings: BTreeMap<(String, i32), String>,
    reserved: BTreeSet<(String, i32)>,
}

/// Returns the current numbers, from the `.proto` files.
fn now() -> Wire {
    let files = fs::read_dir("proto/clusterd/v1").unwrap();
    let files = files.map(|entry| entry.unwrap().path());
    let set = protox::compile(files, ["proto"]).expect("the files compile");
    let mut wire = Wire::default();
    for file in set.file {
        let package = file.package().to_owned();
        let mut messages: Vec<_> = file
            .message_type
            .into_iter()
            .map(|m| (package.clone(), m))
            .collect();
        let mut enums: Vec<_> = file
            .enum_type
            .into_iter()
            .map(|e| (package.clone(), e))
            .collect();
        while let Some((outer, message)) = messages.pop() {
            let name = format!("{outer}.{}", message.name());
            for field in &message.field {
                let kind = format!(
                    "{:?} {:?} {}",
                    field.label(),
                    field.r#type(),
                    field.type_name()
                );
                wire.meanings
                    .insert((name.clone(), field.number()), kind.trim_end().to_owned());
            }
            for range in &message.reserved_range {
                let numbers = range.start()..range.end();
                wire.reserved
                    .extend(numbers.map(|number| (name.clone(), number)));
            }
            messages.extend(message.nested_type.into_iter().map(|m| (name.clone(), m)));
            enums.extend(message.enum_type.into_iter().map(|e| (name.clone(), e)));
        }
        for (outer, kind) in enums {
            let name = format!("{outer}.{}", kind.name());
            for value in &kind.value {
                wire.meanings
                    .insert((name.clone(), value.number()), value.name().to_owned());
            }
        }
    }
    wire
}

/// Messages that were renamed since a release was recorded, as (recorded name, current name).
const RENAMED: [(&str, &str); 5] = [
    ("Blob", "Payload"),
    ("BLOB", "PAYLOAD"),
    ("WayBackStep", "RollbackStep"),
    ("WAY_BACK_STEP", "ROLLBACK_STEP"),
    ("WayBack", "AutomaticRollback"),
];

fn folder() -> PathBuf {
    PathBuf::from(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/wire"))
}

/// Returns the lines of a recorded release whose number has another meaning now.
fn changed(before: &str, now: &Wire) -> Vec<String> {
    let is_kept = |line: &&str| {
        let mut words = line.splitn(3, ' ');
        let [Some(name), Some(number), Some(meaning)] = [(); 3].map(|()| words.next()) else {
            return false;
        };
        let key = (name.to_owned(), number.parse().expect("a number"));
        match now.meanings.get(&key) {
            Some(kept) => kept == meaning,
            None => now.reserved.contains(&key),
        }
    };
    let lines = before.lines().filter(|line| !is_kept(line));
    lines.map(str::to_owned).collect()
}

#[test]
fn no_number_of_an_earlier_release_has_another_meaning() {
    let now = now();
    let mut releases = 0;
    for entry in fs::read_dir(folder()).unwrap() {
        let path = entry.unwrap().path();
        let mut before = fs::read_to_string(&path).unwrap();
        for (then, now) in RENAMED {
            before = before.replace(then, now);
        }
        let changed = changed(&before, &now);
        assert!(
            changed.is_empty(),
            "{}: these numbers have another meaning now; give the new field a new number and reserve the old one:\n{}",
            path.display(),
            changed.join("\n")
        );
        releases += 1;
    }
    assert!(releases > 0, "no release is recorded");
}

#[test]
fn a_changed_number_is_found() {
    let now = now();
    let line = |number, meaning| format!("clusterd.v1.LeaderId {number} {meaning}");
    assert!(changed(&line(1, "Optional Uint64"), &now).is_empty());
    assert_eq!(changed(&line(1, "Optional String"), &now).len(), 1);
    assert_eq!(changed(&line(99, "Optional String"), &now).len(), 1);
}

#[test]
#[ignore = "writes tests/wire"]
fn record_release() {
    let now = now();
    let lines = now.meanings.iter();
    let lines = lines.map(|((name, number), meaning)| format!("{name} {number} {meaning}\n"));
    let path = folder().join(std::env::var("RELEASE").expect("RELEASE"));
    fs::write(path, lines.collect::<String>()).unwrap();
}
