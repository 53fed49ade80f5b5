//! Keys and settings of a bucket. The command line is no source of keys: every user of the machine can read it.

use crate::passphrase::prompt;
use anyhow::{Context, Result, bail};
use api::proto::RepositorySecrets;
use compose::{EnvFile, Variable};
use std::io::IsTerminal;
use std::path::PathBuf;
use zeroize::Zeroizing;

const ACCESS_KEY: &str = "AWS_ACCESS_KEY_ID";
const SECRET_KEY: &str = "AWS_SECRET_ACCESS_KEY";
const SESSION_TOKEN: &str = "AWS_SESSION_TOKEN";
const REGION: &str = "AWS_DEFAULT_REGION";
const TEMPORARY: &str =
    "the keys have an AWS_SESSION_TOKEN, so they expire and backups would fail; use permanent keys";

/// The options for a location on S3.
#[derive(Debug, clap::Args)]
pub struct BucketArgs {
    /// File with the lines AWS_ACCESS_KEY_ID=… and AWS_SECRET_ACCESS_KEY=… [default: these variables, or a prompt]
    #[arg(long, value_name = "FILE")]
    keys_file: Option<PathBuf>,
    /// Region of the bucket [default: AWS_DEFAULT_REGION beside the keys, or the one that the server names]
    #[arg(long, value_name = "REGION")]
    region: Option<String>,
    /// File with the certificates, in PEM, that the server's is checked against [default: the node's]
    #[arg(long, value_name = "FILE")]
    ca_file: Option<PathBuf>,
}

impl BucketArgs {
    /// Returns the keys, and prompts for them if none are configured.
    ///
    /// # Errors
    /// If the file can't be read, or no keys are configured and standard input is not a terminal.
    pub fn keys(&self) -> Result<RepositorySecrets> {
        match self.configured_keys()? {
            Some(keys) => Ok(keys),
            None if std::io::stdin().is_terminal() => {
                Ok(pair(&prompt("Access key: ")?, &prompt("Secret key: ")?))
            }
            None => bail!(
                "no keys for the bucket: use --keys-file FILE, set {ACCESS_KEY} and {SECRET_KEY}, or run this at a terminal"
            ),
        }
    }

    /// Returns the keys from the file or the environment.
    ///
    /// # Errors
    /// If the file can't be read, or only one key is given.
    pub fn configured_keys(&self) -> Result<Option<RepositorySecrets>> {
        let Some(path) = &self.keys_file else {
            let read = |name| std::env::var(name).ok().filter(|key| !key.is_empty());
            return match (read(ACCESS_KEY), read(SECRET_KEY)) {
                (Some(_), Some(_)) if read(SESSION_TOKEN).is_some() => bail!(TEMPORARY),
                (Some(access), Some(secret)) => Ok(Some(pair(&access, &secret))),
                (None, None) => Ok(None),
                _ => bail!("set both {ACCESS_KEY} and {SECRET_KEY}"),
            };
        };
        let failed = || format!("can't read the keys from {}", path.display());
        let bytes = Zeroizing::new(std::fs::read(path).with_context(failed)?);
        parse(&bytes).map(Some).with_context(failed)
    }

    /// Returns the region, or an empty text.
    pub fn region(&self) -> String {
        let beside_keys = || match &self.keys_file {
            Some(path) => {
                let bytes = Zeroizing::new(std::fs::read(path).ok()?);
                let file = EnvFile::read(&bytes).ok()?;
                named(&file, REGION).first()?.value.clone()
            }
            None => std::env::var(ACCESS_KEY).and(std::env::var(REGION)).ok(),
        };
        self.region.clone().or_else(beside_keys).unwrap_or_default()
    }

    /// Returns the certificates, or an empty text.
    ///
    /// # Errors
    /// If the file can't be read.
    pub fn ca(&self) -> Result<String> {
        let read = |path: &PathBuf| {
            std::fs::read_to_string(path).with_context(|| format!("can't read {}", path.display()))
        };
        self.ca_file.as_ref().map_or(Ok(String::new()), read)
    }
}

fn pair(access_key: &str, secret_key: &str) -> RepositorySecrets {
    RepositorySecrets {
        access_key: access_key.into(),
        secret_key: secret_key.into(),
        ..RepositorySecrets::default()
    }
}

/// Returns the lines that give a variable a value. AWS's file of credentials has the names in lower case.
fn named<'f>(file: &'f EnvFile, name: &str) -> Vec<&'f Variable> {
    let variables = file.variables.iter();
    variables
        .filter(|variable| variable.name.eq_ignore_ascii_case(name) && variable.value.is_some())
        .collect()
}

fn parse(bytes: &[u8]) -> Result<RepositorySecrets> {
    let file = EnvFile::read(bytes).map_err(anyhow::Error::msg)?;
    let tokens = named(&file, SESSION_TOKEN);
    if tokens
        .iter()
        .any(|token| token.value.as_deref() != Some(""))
    {
        bail!(TEMPORARY);
    }
    Ok(pair(key(&file, ACCESS_KEY)?, key(&file, SECRET_KEY)?))
}

/// Returns the only value of a variable. Other lines may be invalid, like those of a shell script. No error shows a value.
fn key<'f>(file: &'f EnvFile, name: &str) -> Result<&'f str> {
    match (named(file, name).as_slice(), file.faults.first()) {
        ([only], _) if file.unset.iter().any(|(line, _)| *line == only.line) => {
            bail!(
                "line {}: the $ in {name} starts a variable; put the key in single quotes",
                only.line
            )
        }
        (
            [
                Variable {
                    value: Some(value), ..
                },
            ],
            _,
        ) if !value.is_empty() => Ok(value),
        ([], Some((line, _))) => {
            bail!("it has no {name}, and line {line} is invalid; write {name}='KEY'")
        }
        _ => bail!("it needs exactly one line {name}=…"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_read_from_scripts_and_from_files_of_credentials() {
        for text in [
            "export AWS_ACCESS_KEY_ID=id\nexport AWS_SECRET_ACCESS_KEY='a=b'\n",
            "[default]\naws_access_key_id = id\naws_secret_access_key = a=b",
            "AWS_ACCESS_KEY_ID=id # of backups\r\nAWS_SECRET_ACCESS_KEY=\"a=b\"\t# since May\r\n",
            "set -a\n# AWS_ACCESS_KEY_ID=old\nAWS_ACCESS_KEY_ID: id\nAWS_SECRET_ACCESS_KEY=a=b\nAWS_SESSION_TOKEN= # none",
        ] {
            assert_eq!(parse(text.as_bytes()).unwrap(), pair("id", "a=b"));
            let twice = parse(format!("{text}\n{text}").as_bytes()).unwrap_err();
            assert!(twice.to_string().contains("exactly one"));
        }
    }

    #[test]
    fn a_file_from_powershell_is_read() {
        let text = "\u{feff}AWS_ACCESS_KEY_ID=id\r\nAWS_SECRET_ACCESS_KEY='a$b'\r\n";
        let bytes: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        assert_eq!(parse(&bytes).unwrap(), pair("id", "a$b"));
    }

    #[test]
    fn a_key_that_would_be_cut_is_refused_and_not_shown() {
        for key in ["a$hidden", "'hidden", "${hidden"] {
            let text = format!("AWS_ACCESS_KEY_ID=id\nAWS_SECRET_ACCESS_KEY={key}");
            let error = parse(text.as_bytes()).unwrap_err().to_string();
            assert!(
                error.contains("line 2") && !error.contains("hidden"),
                "{error}"
            );
        }
    }
}
