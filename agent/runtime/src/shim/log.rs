//! Writer of a container's log. Files are rotated by size, and a limited number of them is kept.
//!
//! Each record is a line in the format of Kubernetes' container runtime interface:
//! `2026-01-02T03:04:05.678901234Z stdout F text`. `P` instead of `F` marks a partial line, which the next record continues.
//!
//! A full or failing disk doesn't block the container: its lines are dropped and counted, and the count is written to the
//! log once writing works again.

use super::log_forwarder::{Forwarder, OutputLine};
use crate::log_output::LogOutput;
use crate::spec::LogConfig;
use jiff::Timestamp;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::path::PathBuf;

/// Maximum length of a record's text in bytes. Longer lines are split.
const LINE_MAX: usize = 16 * 1024;

/// A container's log.
pub(super) struct Log {
    config: LogConfig,
    file: Option<File>,
    size: u64,
    /// Lines lost since the last successful write.
    dropped: u64,
    forwarder: Option<Forwarder>,
}

impl Log {
    pub fn open(config: LogConfig) -> Self {
        let mut log = Self {
            forwarder: Forwarder::new(&config.output),
            config,
            file: None,
            size: 0,
            dropped: 0,
        };
        // A failure is repeated, and handled, with the first line.
        let _ = log.reopen();
        if log.is_discarded() && log.size == 0 {
            let _ = log.remark(Timestamp::now(), "the output of this container is not kept");
        }
        log
    }

    fn is_discarded(&self) -> bool {
        self.config.output == LogOutput::Discard
    }

    fn reopen(&mut self) -> io::Result<()> {
        if let Some(dir) = self.config.path.parent() {
            fs::create_dir_all(dir)?;
        }
        let file = OpenOptions::new()
            .create(true)
            .append(true)
            .open(&self.config.path)?;
        self.size = file.metadata()?.len();
        self.file = Some(file);
        Ok(())
    }

    fn numbered(&self, number: u32) -> PathBuf {
        let mut name = self.config.path.clone().into_os_string();
        name.push(format!(".{number}"));
        name.into()
    }

    fn rotate(&mut self) -> io::Result<()> {
        self.file = None;
        match self.config.max_files.saturating_sub(1) {
            0 => fs::remove_file(&self.config.path)?,
            last => {
                for number in (1..last).rev() {
                    match fs::rename(self.numbered(number), self.numbered(number + 1)) {
                        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                        _ => {}
                    }
                }
                fs::rename(&self.config.path, self.numbered(1))?;
            }
        }
        self.reopen()
    }

    fn append(&mut self, record: &[u8]) -> io::Result<()> {
        let length = record.len() as u64;
        if self.size > 0 && self.size + length > self.config.max_bytes {
            self.rotate()?;
        }
        if self.file.is_none() {
            self.reopen()?;
        }
        let Some(file) = &mut self.file else {
            return Ok(());
        };
        match file.write_all(record) {
            Ok(()) => self.size += length,
            Err(error) => {
                // Half a record would make the next one unreadable.
                let _ = file.set_len(self.size);
                return Err(error);
            }
        }
        Ok(())
    }

    /// Writes a record of the shim itself.
    fn remark(&mut self, at: Timestamp, text: &str) -> io::Result<()> {
        self.append(format!("{at:.9} stderr F [{text}]\n").as_bytes())
    }

    /// Writes a record with the current time. `whole` is false for a partial line.
    pub fn line(&mut self, stream: &str, bytes: &[u8], whole: bool) {
        if self.is_discarded() {
            return;
        }
        let now = Timestamp::now();
        if self.dropped > 0 {
            let text = format!(
                "{} lines were lost: the log could not be written",
                self.dropped
            );
            if self.remark(now, &text).is_ok() {
                self.dropped = 0;
            }
        }
        let mut record =
            format!("{now:.9} {stream} {} ", if whole { 'F' } else { 'P' }).into_bytes();
        record.extend_from_slice(bytes);
        record.push(b'\n');
        if self.append(&record).is_err() {
            self.dropped += 1;
        }
        let line = OutputLine {
            at: now,
            is_stderr: stream == "stderr",
            is_whole: whole,
            bytes,
        };
        if let Some(text) = self.forwarder.as_mut().and_then(|f| f.send(&line)) {
            // Without it, only the remark is missing.
            let _ = self.remark(now, &text);
        }
    }
}

/// Splits one output stream into lines.
pub(super) struct Lines {
    name: &'static str,
    /// Beginning of a line whose end has not been read.
    rest: Vec<u8>,
}

impl Lines {
    pub fn new(name: &'static str) -> Self {
        Self {
            name,
            rest: Vec::new(),
        }
    }

    /// Takes output of the container and writes all lines that it completes.
    pub fn push(&mut self, mut bytes: &[u8], log: &mut Log) {
        while let Some(end) = bytes.iter().position(|b| *b == b'\n') {
            let (line, rest) = bytes.split_at(end);
            self.rest.extend_from_slice(line);
            bytes = rest.get(1..).unwrap_or_default();
            self.write_partial(log);
            log.line(self.name, &self.rest, true);
            self.rest.clear();
        }
        self.rest.extend_from_slice(bytes);
        self.write_partial(log);
    }

    /// Writes the beginning of a line that is too long for one record.
    fn write_partial(&mut self, log: &mut Log) {
        while self.rest.len() > LINE_MAX {
            let later = self.rest.split_off(LINE_MAX);
            log.line(self.name, &self.rest, false);
            self.rest = later;
        }
    }

    /// Writes the beginning of a line that has no end yet.
    pub fn flush(&mut self, log: &mut Log) {
        if !self.rest.is_empty() {
            log.line(self.name, &std::mem::take(&mut self.rest), false);
        }
    }

    /// Writes the rest of a stream that ended without a line end.
    pub fn end(&mut self, log: &mut Log) {
        if !self.rest.is_empty() {
            log.line(self.name, &self.rest, true);
            self.rest = Vec::new();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn read(path: &std::path::Path) -> Vec<(String, bool, Vec<u8>)> {
        let bytes = fs::read(path).unwrap();
        bytes
            .split_inclusive(|b| *b == b'\n')
            .map(|line| {
                let line = &line[..line.len() - 1];
                let mut parts = line.splitn(4, |b| *b == b' ').skip(1);
                let stream = String::from_utf8(parts.next().unwrap().to_vec()).unwrap();
                let whole = parts.next().unwrap() == b"F";
                (stream, whole, parts.next().unwrap().to_vec())
            })
            .collect()
    }

    proptest! {
        #[test]
        fn the_log_contains_exactly_the_output(chunks in proptest::collection::vec(proptest::collection::vec(any::<u8>(), 0..30_000), 0..6)) {
            let dir = tempfile::tempdir().unwrap();
            let path = dir.path().join("log");
            let mut log = Log::open(LogConfig::new(&path));
            let mut lines = Lines::new("stdout");
            for chunk in &chunks {
                lines.push(chunk, &mut log);
            }
            lines.end(&mut log);
            let mut back = Vec::new();
            for (_, whole, bytes) in read(&path) {
                back.extend(bytes);
                if whole { back.push(b'\n'); }
            }
            let mut written = chunks.concat();
            if written.last().is_some_and(|b| *b != b'\n') { written.push(b'\n'); }
            prop_assert_eq!(back, written);
        }
    }

    #[test]
    fn rotation_limits_the_size_and_number_of_files() {
        let dir = tempfile::tempdir().unwrap();
        let config = LogConfig {
            max_bytes: 4096,
            ..LogConfig::new(dir.path().join("log"))
        };
        let mut log = Log::open(config);
        for n in 0..1000 {
            log.line("stdout", format!("line {n}").as_bytes(), true);
        }
        let mut names: Vec<_> = fs::read_dir(dir.path())
            .unwrap()
            .map(|e| e.unwrap())
            .collect();
        names.sort_by_key(|e| e.file_name());
        assert_eq!(names.len(), 3);
        assert!(names.iter().all(|e| e.metadata().unwrap().len() <= 4096));
        assert!(
            read(&dir.path().join("log"))
                .last()
                .unwrap()
                .2
                .ends_with(b"line 999")
        );
    }

    #[test]
    fn lines_lost_to_a_write_error_are_counted_in_the_log() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("sub/log");
        fs::write(dir.path().join("sub"), "in the way").unwrap();
        let mut log = Log::open(LogConfig::new(&path));
        log.line("stdout", b"lost", true);
        fs::remove_file(dir.path().join("sub")).unwrap();
        log.line("stdout", b"kept", true);
        let lines = read(&path);
        assert!(
            String::from_utf8_lossy(&lines[0].2).contains("1 lines were lost"),
            "{lines:?}"
        );
        assert_eq!(lines[1].2, b"kept");
    }

    #[test]
    fn discarded_output_is_replaced_by_one_line_that_says_so() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("log");
        let config = LogConfig {
            output: LogOutput::Discard,
            ..LogConfig::new(&path)
        };
        for _ in 0..2 {
            Log::open(config.clone()).line("stdout", b"secret", true);
        }
        let lines = read(&path);
        assert_eq!(lines.len(), 1);
        assert_eq!(lines[0].2, b"[the output of this container is not kept]");
    }
}
