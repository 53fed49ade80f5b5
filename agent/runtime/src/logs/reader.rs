//! Reader of all files of a log, oldest first.

use super::file::LogFile;
use super::line::{Joiner, LogLine, Position};
use crate::error::Result;
use crate::spec::LOG_FILES_MAX;
use std::collections::VecDeque;
use std::path::{Path, PathBuf};

/// Maximum number of attempts to list the files of a log that is being rotated.
const LIST_ATTEMPTS_MAX: usize = 20;

/// Reads a log line by line.
pub(super) struct LogReader {
    path: PathBuf,
    /// Files that are not read completely, oldest first.
    files: VecDeque<LogFile>,
    /// Id of the first file.
    id: i64,
    joiner: Joiner,
    position: Position,
}

impl LogReader {
    pub fn open(path: &Path) -> Result<Self> {
        let mut reader = Self {
            path: path.to_owned(),
            files: open_all(path)?.into(),
            id: 0,
            joiner: Joiner::default(),
            position: Position::default(),
        };
        reader.enter_first_file();
        Ok(reader)
    }

    fn enter_first_file(&mut self) {
        self.id = self.files.front().map_or(0, LogFile::id);
        if self.joiner.is_empty() {
            self.position = Position {
                file: self.id,
                ..Position::default()
            };
        }
    }

    /// Returns the place of the next line.
    pub fn position(&self) -> Position {
        self.position
    }

    /// Continues at a place that a reader of the same log has returned. Returns false if its file was removed. The reader
    /// then starts with the oldest file.
    pub fn go_to(&mut self, place: Position) -> Result<bool> {
        let Some(index) = self.files.iter().position(|file| file.id() == place.file) else {
            return Ok(place == Position::default());
        };
        self.files.drain(..index);
        self.enter_first_file();
        if let Some(file) = self.files.front_mut() {
            file.seek(place.offset)?;
        }
        self.position = Position { lines: 0, ..place };
        for _ in 0..place.lines {
            self.next()?;
        }
        Ok(true)
    }

    /// Adds the files that were created since the last call, and returns true if there are any.
    pub fn add_newer_files(&mut self) -> Result<bool> {
        let last = self.files.back();
        if last.is_some_and(|file| file.is_at(&self.path)) {
            return Ok(false);
        }
        let files = open_all(&self.path)?;
        // All files are newer if the last one was removed.
        let known = last.and_then(|last| files.iter().position(|f| f.inode == last.inode));
        let newer = files.into_iter().skip(known.map_or(0, |index| index + 1));
        let before = self.files.len();
        self.files.extend(newer);
        if before == 0 {
            self.enter_first_file();
        }
        Ok(self.files.len() > before)
    }

    /// Returns the next line, or `None` at the end of the log.
    pub fn next(&mut self) -> Result<Option<LogLine>> {
        while let Some(file) = self.files.front_mut() {
            let start = file.offset;
            if let Some(record) = file.next()? {
                let end = file.offset;
                if self.id == 0 {
                    // The file was empty before.
                    self.id = file.id();
                }
                if self.joiner.is_empty() {
                    self.position = self.at(start);
                }
                let Some(mut line) = self.joiner.add(record) else {
                    continue;
                };
                if self.joiner.is_empty() {
                    self.position = self.at(end);
                } else {
                    self.position.lines += 1;
                }
                line.position = self.position;
                return Ok(Some(line));
            }
            if self.files.len() == 1 {
                break;
            }
            self.files.pop_front();
            self.enter_first_file();
        }
        Ok(None)
    }

    fn at(&self, offset: u64) -> Position {
        Position {
            file: self.id,
            offset,
            lines: 0,
        }
    }

    /// Returns the lines whose end was never written.
    pub fn incomplete_lines(&mut self) -> impl Iterator<Item = LogLine> + use<> {
        let position = self.position;
        self.joiner
            .take()
            .map(move |line| LogLine { position, ..line })
    }
}

/// Opens all files of a log, oldest first. Rotation renames the files meanwhile, so the listing is repeated until two
/// successive ones agree.
fn open_all(path: &Path) -> Result<Vec<LogFile>> {
    let list = || -> Result<Vec<LogFile>> {
        let mut files: Vec<LogFile> = LogFile::open(path)?.into_iter().collect();
        // During a rotation, one number has no file.
        let mut has_gap = false;
        for number in 1..LOG_FILES_MAX {
            match LogFile::open(&numbered(path, number))? {
                Some(file) => files.push(file),
                None if has_gap => break,
                None => has_gap = true,
            }
        }
        files.reverse();
        Ok(files)
    };
    let inodes = |files: &[LogFile]| files.iter().map(|f| f.inode).collect::<Vec<_>>();
    let mut files = list()?;
    for _ in 0..LIST_ATTEMPTS_MAX {
        let again = list()?;
        let same = inodes(&files) == inodes(&again);
        files = again;
        if same {
            break;
        }
    }
    Ok(files)
}

fn numbered(path: &Path, number: u32) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(format!(".{number}"));
    name.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unfinished_rotation_hides_no_older_file() {
        let dir = tempfile::tempdir().unwrap();
        for name in ["log", "log.1", "log.3", "log.4"] {
            std::fs::write(dir.path().join(name), "").unwrap();
        }
        assert_eq!(open_all(&dir.path().join("log")).unwrap().len(), 4);
    }
}
