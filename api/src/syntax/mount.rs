//! Value of the option `--mount`: `type=volume,source=data,target=/data,readonly`.

use super::size;
use std::collections::BTreeMap;

/// Settings of a mount as they were written. The receiver checks that they suit the type.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MountOption {
    /// `volume` unless another type is named.
    pub kind: String,
    pub source: Option<String>,
    pub target: String,
    pub read_only: Option<bool>,
    pub bind_propagation: Option<String>,
    pub volume_nocopy: Option<bool>,
    pub volume_subpath: Option<String>,
    pub volume_driver: Option<String>,
    pub volume_options: BTreeMap<String, String>,
    pub volume_labels: BTreeMap<String, String>,
    pub tmpfs_bytes: Option<u64>,
    pub tmpfs_mode: Option<u32>,
}

/// Reason that a text is no mount.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error(
        "unknown key {0:?}; use type, source, target, readonly, bind-propagation, volume-nocopy, volume-subpath, \
         volume-driver, volume-opt, volume-label, tmpfs-size, tmpfs-mode"
    )]
    Key(String),
    #[error("{key}: {value:?} is not {expected}")]
    Value {
        key: String,
        value: String,
        expected: &'static str,
    },
    #[error("target=PATH is missing")]
    NoTarget,
}

impl std::str::FromStr for MountOption {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        let mut mount = Self {
            kind: "volume".to_owned(),
            ..Self::default()
        };
        for part in fields(text) {
            let (key, value) = part.split_once('=').unwrap_or((part, ""));
            let wrong = |expected| Error::Value {
                key: key.to_owned(),
                value: value.to_owned(),
                expected,
            };
            let flag = || match value.to_ascii_lowercase().as_str() {
                "" | "1" | "t" | "true" | "yes" | "on" => Ok(Some(true)),
                "0" | "f" | "false" | "no" | "off" => Ok(Some(false)),
                _ => Err(wrong("true or false")),
            };
            let pair = || {
                let (key, value) = value.split_once('=').unwrap_or((value, ""));
                [(key.to_owned(), value.to_owned())]
            };
            match key.to_ascii_lowercase().as_str() {
                "type" => mount.kind = value.to_ascii_lowercase(),
                "source" | "src" => mount.source = Some(value.to_owned()),
                "target" | "destination" | "dst" => value.clone_into(&mut mount.target),
                "readonly" | "ro" => mount.read_only = flag()?,
                // Only for Docker Desktop.
                "consistency" => {}
                "bind-propagation" => mount.bind_propagation = Some(value.to_owned()),
                "volume-nocopy" => mount.volume_nocopy = flag()?,
                "volume-subpath" => mount.volume_subpath = Some(value.to_owned()),
                "volume-driver" => mount.volume_driver = Some(value.to_owned()),
                "volume-opt" => mount.volume_options.extend(pair()),
                "volume-label" => mount.volume_labels.extend(pair()),
                "tmpfs-size" => {
                    let bytes = size::bytes(value).ok_or_else(|| wrong("a size such as 64m"))?;
                    mount.tmpfs_bytes = Some(bytes);
                }
                "tmpfs-mode" => {
                    let mode = u32::from_str_radix(value, 8);
                    mount.tmpfs_mode =
                        Some(mode.map_err(|_| wrong("an octal number, such as 1770"))?);
                }
                _ => return Err(Error::Key(key.to_owned())),
            }
        }
        match mount.target.is_empty() {
            true => Err(Error::NoTarget),
            false => Ok(mount),
        }
    }
}

/// Splits at commas, except in a field in double quotes: `"volume-opt=o=addr=nas,rw"`.
fn fields(text: &str) -> Vec<&str> {
    let (mut fields, mut rest) = (Vec::new(), Some(text));
    while let Some(text) = rest.map(str::trim_start) {
        let field;
        (field, rest) = match text.strip_prefix('"').and_then(|text| text.split_once('"')) {
            Some((quoted, "")) => (quoted, None),
            Some((quoted, after)) if after.starts_with(',') => (quoted, after.get(1..)),
            _ => match text.split_once(',') {
                Some((field, after)) => (field, Some(after)),
                None => (text, None),
            },
        };
        fields.push(field.trim());
    }
    fields
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_of_a_driver_may_contain_commas_in_quotes() {
        let text = r#"dst=/b,volume-driver=x,"volume-opt=o=addr=nas,rw",volume-opt=a=b=c"#;
        let mount: MountOption = text.parse().unwrap();
        assert_eq!(mount.volume_driver.as_deref(), Some("x"));
        assert_eq!(mount.volume_options["o"], "addr=nas,rw");
        assert_eq!(mount.volume_options["a"], "b=c");
    }

    #[test]
    fn a_flag_is_true_or_false_in_any_case() {
        let read_only = |flag: &str| {
            format!("dst=/b,{flag}")
                .parse()
                .map(|mount: MountOption| mount.read_only)
        };
        for flag in ["ro", "readonly=True", "ReadOnly=1"] {
            assert_eq!(read_only(flag), Ok(Some(true)), "{flag}");
        }
        for flag in ["readonly=False", "ro=0", "ro=no"] {
            assert_eq!(read_only(flag), Ok(Some(false)), "{flag}");
        }
        assert!(read_only("ro=maybe").is_err());
    }

    #[test]
    fn a_mount_needs_a_target_and_known_keys() {
        let parse = str::parse::<MountOption>;
        assert_eq!(parse("src=a"), Err(Error::NoTarget));
        assert_eq!(parse("dst=/b,colour=red"), Err(Error::Key("colour".into())));
        let tmpfs = parse("type=tmpfs,dst=/t,tmpfs-size=1k,tmpfs-mode=1770").unwrap();
        assert_eq!(
            (tmpfs.tmpfs_bytes, tmpfs.tmpfs_mode),
            (Some(1024), Some(0o1770))
        );
    }
}
