//! Copy of a container's log in the format of Docker's driver `json-file`.

use runtime::logs::{LogLine, Position, Stream, read_after};
use serde::Serialize;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

/// Size in bytes above which the copy is rotated. One older file is kept.
const BYTES_MAX: u64 = 10 << 20;
/// Bytes that are collected for one write.
const BATCH_LEN: usize = 1 << 20;
/// Number of writes for one container in one round, so that no container keeps the others waiting.
const BATCHES_MAX: usize = 4;

#[derive(Serialize)]
struct Entry<'a> {
    log: &'a str,
    stream: &'a str,
    time: &'a str,
}

pub(super) struct JsonLog {
    path: PathBuf,
    /// Length and time of the container's log at the last copy; `None` before the first.
    copied: Option<Option<(u64, SystemTime)>>,
}

impl JsonLog {
    pub fn new(containers: &Path, id: &str) -> Self {
        Self {
            path: containers.join(id).join(format!("{id}-json.log")),
            copied: None,
        }
    }

    /// Appends the new lines of the log at `source`. After an error, the next change of that log repeats the attempt.
    pub fn update(&mut self, source: &Path) -> io::Result<()> {
        let stamp = fs::metadata(source)
            .and_then(|file| Ok((file.len(), file.modified()?)))
            .ok();
        if self.copied.replace(stamp) == Some(stamp) {
            return Ok(());
        }
        // The position is stored, so that the next clusterd continues there.
        let position_file = self.path.with_file_name(".position");
        let mut position = Position::from_bytes(&fs::read(&position_file).unwrap_or_default());
        fs::create_dir_all(self.path.with_file_name(""))?;
        for _ in 0..BATCHES_MAX {
            let mut batch = Vec::new();
            read_after(source, position, |line| {
                add(&mut batch, &line);
                position = Some(line.position);
                batch.len() < BATCH_LEN
            })
            .map_err(io::Error::other)?;
            self.append(&batch)?;
            if let Some(position) = position {
                fs::write(&position_file, position.to_bytes())?;
            }
            if batch.len() < BATCH_LEN {
                return Ok(());
            }
        }
        // The next round continues.
        self.copied = None;
        Ok(())
    }

    fn append(&self, entries: &[u8]) -> io::Result<()> {
        let len = fs::metadata(&self.path).map_or(0, |file| file.len());
        let is_full = len + entries.len() as u64 > BYTES_MAX;
        if is_full && len > 0 {
            fs::rename(&self.path, self.path.with_added_extension("1"))?;
        }
        let mut file = File::options().create(true).append(true).open(&self.path)?;
        file.write_all(entries).inspect_err(|_| {
            // Half an entry would make the next one unreadable.
            let _ = file.set_len(if is_full { 0 } else { len });
        })
    }
}

fn add(entries: &mut Vec<u8>, line: &LogLine) {
    let end = if line.partial { "" } else { "\n" };
    let entry = Entry {
        log: &format!("{}{end}", String::from_utf8_lossy(&line.bytes)),
        stream: match line.stream {
            Stream::Stdout => "stdout",
            Stream::Stderr => "stderr",
        },
        time: &format!("{:.9}", line.at),
    };
    // Texts always convert, and a vector takes all bytes.
    let _ = serde_json::to_writer(&mut *entries, &entry);
    entries.push(b'\n');
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_line_is_copied_once_also_by_the_next_daemon() {
        let dir = tempfile::tempdir().unwrap();
        let source = dir.path().join("log");
        let mut log = File::create(&source).unwrap();
        for record in ["stdout F a \"b\"", "stderr P c", "stderr F d"] {
            writeln!(log, "2026-01-02T03:04:05.000000006Z {record}").unwrap();
            JsonLog::new(dir.path(), "id").update(&source).unwrap();
        }
        assert_eq!(
            fs::read_to_string(dir.path().join("id/id-json.log")).unwrap(),
            r#"{"log":"a \"b\"\n","stream":"stdout","time":"2026-01-02T03:04:05.000000006Z"}
{"log":"cd\n","stream":"stderr","time":"2026-01-02T03:04:05.000000006Z"}
"#
        );
    }
}
