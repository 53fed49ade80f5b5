//! Passphrases of backups, from a file, the environment or the terminal. The command line is no source: every user of
//! the machine can read it.

use crate::exit::Interrupted;
use anyhow::{Context, Result, bail};
use nix::sys::termios::{LocalFlags, SetArg, SpecialCharacterIndices, tcgetattr, tcsetattr};
use std::io::{IsTerminal, Read, Write};
use std::path::PathBuf;
use zeroize::{Zeroize, Zeroizing};

/// Longest passphrase that can be typed, in bytes: the limit of a terminal's input line.
const TYPED_MAX: usize = 4096;
/// Environment variable with the passphrase.
pub const VARIABLE: &str = "CLUSTERCTL_PASSPHRASE";

/// The option that names a passphrase file.
#[derive(Debug, clap::Args)]
pub struct PassphraseArgs {
    /// File whose first line is the passphrase [default: $CLUSTERCTL_PASSPHRASE, or a prompt]
    #[arg(long, value_name = "FILE")]
    pub passphrase_file: Option<PathBuf>,
}

impl PassphraseArgs {
    /// Returns the passphrase, and prompts for it if none is configured. A new passphrase is typed twice.
    ///
    /// # Errors
    /// If the file can't be read, or no passphrase is configured and standard input is not a terminal.
    pub fn read(&self, is_new: bool) -> Result<Zeroizing<String>> {
        match self.configured()? {
            Some(passphrase) => Ok(passphrase),
            None if std::io::stdin().is_terminal() => ask(is_new),
            None => bail!(
                "no passphrase: use --passphrase-file FILE, set {VARIABLE}, or run this at a terminal"
            ),
        }
    }

    /// Returns true if a file or the environment has the passphrase. Reads no file, which may be a pipe.
    pub fn is_configured(&self) -> bool {
        self.passphrase_file.is_some() || std::env::var_os(VARIABLE).is_some()
    }

    /// Returns the passphrase from the file or the environment.
    ///
    /// # Errors
    /// If the file can't be read, or its first line is empty.
    pub fn configured(&self) -> Result<Option<Zeroizing<String>>> {
        if let Some(path) = &self.passphrase_file {
            let text = std::fs::read_to_string(path)
                .with_context(|| format!("can't read the passphrase from {}", path.display()))?;
            let text = Zeroizing::new(text);
            let line = text.lines().next().unwrap_or_default();
            if line.is_empty() {
                bail!("the first line of {} is empty", path.display());
            }
            return Ok(Some(Zeroizing::new(line.to_owned())));
        }
        match std::env::var(VARIABLE) {
            Ok(text) if !text.is_empty() => Ok(Some(Zeroizing::new(text))),
            _ => Ok(None),
        }
    }
}

fn ask(is_new: bool) -> Result<Zeroizing<String>> {
    let first = prompt("Passphrase: ")?;
    if is_new && *prompt("Repeat passphrase: ")? != *first {
        bail!("the two passphrases differ");
    }
    Ok(first)
}

/// Prompts for a secret at the terminal, without echo. Signals are off during the input and Ctrl-C is read as a
/// character: a signal would end the program and leave the terminal without echo.
///
/// # Errors
/// If the terminal can't be read, the line is empty, or Ctrl-C was pressed.
pub fn prompt(text: &str) -> Result<Zeroizing<String>> {
    let stdin = std::io::stdin();
    let shown = tcgetattr(&stdin).context("can't read the terminal's settings")?;
    let mut hidden = shown.clone();
    hidden
        .local_flags
        .remove(LocalFlags::ECHO | LocalFlags::ICANON | LocalFlags::ISIG);
    hidden.control_chars[SpecialCharacterIndices::VMIN as usize] = 1;
    hidden.control_chars[SpecialCharacterIndices::VTIME as usize] = 0;
    let mut stderr = std::io::stderr();
    write!(stderr, "{text}")?;
    stderr.flush()?;
    tcsetattr(&stdin, SetArg::TCSAFLUSH, &hidden).context("can't turn off the terminal's echo")?;
    let line = read_typed(stdin.lock().bytes());
    // Restore the echo even if reading failed.
    tcsetattr(&stdin, SetArg::TCSAFLUSH, &shown)
        .context("can't restore the terminal's settings")?;
    writeln!(stderr)?;
    let line = line?;
    if line.is_empty() {
        bail!("the input is empty");
    }
    Ok(line)
}

const CTRL_C: u8 = 3;
const CTRL_D: u8 = 4;
const BACKSPACE: u8 = 8;
const CTRL_U: u8 = 21;
const DELETE: u8 = 127;

/// Reads one line from single key presses, with the editing keys that a terminal handles in its normal mode.
fn read_typed(keys: impl Iterator<Item = std::io::Result<u8>>) -> Result<Zeroizing<String>> {
    // Allocated once: growing would leave copies of the secret in memory.
    let mut line = Zeroizing::new(String::with_capacity(TYPED_MAX));
    let mut char = Vec::with_capacity(4);
    for key in keys {
        match key? {
            CTRL_C => return Err(Interrupted("interrupted; nothing was changed".into()).into()),
            b'\n' | b'\r' | CTRL_D => return Ok(line),
            BACKSPACE | DELETE => drop(line.pop()),
            CTRL_U => line.zeroize(),
            byte => {
                char.push(byte);
                match std::str::from_utf8(&char) {
                    Ok(whole) if line.len() + whole.len() <= TYPED_MAX => {
                        line.push_str(whole);
                        char.clear();
                    }
                    Ok(_) => bail!("the input is longer than {TYPED_MAX} bytes"),
                    Err(error) if error.error_len().is_none() => {}
                    Err(_) => bail!("the input is not valid UTF-8"),
                }
            }
        }
    }
    Ok(line)
}

/// Generates a recovery key with 160 random bits, to be kept on paper.
#[must_use]
pub fn generate() -> Zeroizing<String> {
    const LETTERS: &[u8; 32] = b"abcdefghijkmnpqrstuvwxyz23456789";
    let random = Zeroizing::new([
        api::model::TaskId::random().0.to_be_bytes(),
        api::model::TaskId::random().0.to_be_bytes(),
    ]);
    let bytes = random.iter().flatten();
    let mut key = Zeroizing::new(String::with_capacity(40));
    for (at, byte) in bytes.enumerate() {
        if at > 0 && at % 4 == 0 {
            key.push('-');
        }
        let letter = LETTERS.get(usize::from(byte % 32)).copied().unwrap_or(b'a');
        key.push(char::from(letter));
    }
    key
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recovery_keys_are_long_and_random() {
        let (one, two) = (generate(), generate());
        assert_eq!(one.len(), 39, "{one:?}");
        assert_ne!(*one, *two);
        assert!(!one.contains(['l', 'o', '0', '1']), "{one:?}");
    }

    #[test]
    fn typed_input_can_be_edited_and_interrupted() {
        let read = |keys: &[u8]| read_typed(keys.iter().copied().map(Ok));
        let line = |keys: &[u8]| read(keys).unwrap().to_string();
        assert_eq!(line(b"correct horse\nmore"), "correct horse");
        assert_eq!(
            line("wrongk\u{15}kä\u{7f}\u{8}orrect\r".as_bytes()),
            "orrect"
        );
        assert_eq!(line("gr\u{fc}n\u{4}".as_bytes()), "gr\u{fc}n");
        assert_eq!(line(b"\x7f\n"), "");
        assert!(read(b"abc\x03").unwrap_err().is::<Interrupted>());
        assert!(read(b"\xff\n").is_err());
        assert!(read(&[b'x'; TYPED_MAX + 1]).is_err());
    }

    #[test]
    fn the_first_line_of_a_file_is_the_passphrase() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("p");
        let args = PassphraseArgs {
            passphrase_file: Some(path.clone()),
        };
        std::fs::write(&path, "correct horse\nmore\n").unwrap();
        assert_eq!(*args.read(true).unwrap(), "correct horse");
        std::fs::write(&path, "\n").unwrap();
        assert!(
            args.read(true)
                .unwrap_err()
                .to_string()
                .contains("is empty")
        );
        std::fs::remove_file(&path).unwrap();
        assert!(
            args.read(true)
                .unwrap_err()
                .to_string()
                .contains("can't read")
        );
    }
}
