//! `RUN --mount`, and file modes.

use crate::text::parse_bool;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum MountKind {
    #[default]
    Bind,
    Cache,
    Secret,
    Ssh,
    Tmpfs,
}

/// A mount of one RUN instruction.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Mount {
    pub kind: MountKind,
    /// Path in the container. Empty for a secret that is only a variable, and for an SSH agent at the default path.
    pub target: String,
    /// Stage or image of a bind, or of a new cache's content. A bind without it uses the build context.
    pub from: Option<String>,
    /// Path in that stage, image or context.
    pub source: String,
    /// Name of a cache, secret or SSH agent.
    pub id: String,
    /// Variable that gets the secret.
    pub env: Option<String>,
    pub read_only: bool,
    /// Fails the step if the secret or SSH agent is missing.
    pub required: bool,
    /// Lets only one step at a time use the cache.
    pub locked: bool,
    pub mode: Option<u32>,
    pub uid: u32,
    pub gid: u32,
    /// Size of a tmpfs.
    pub size: Option<String>,
}

impl Mount {
    /// Parses the expanded value of `--mount`.
    pub fn parse(text: &str) -> Result<Self, String> {
        let (mut mount, mut read_only) = (Self::default(), None);
        for field in text.split(',') {
            let (key, value) = field.split_once('=').unwrap_or((field, "true"));
            let invalid = || format!("--mount does not support {field}");
            let flag = || parse_bool(value).ok_or_else(invalid);
            match (key.to_lowercase().as_str(), value.to_lowercase().as_str()) {
                ("type", "bind") => mount.kind = MountKind::Bind,
                ("type", "cache") => mount.kind = MountKind::Cache,
                ("type", "secret") => mount.kind = MountKind::Secret,
                ("type", "ssh") => mount.kind = MountKind::Ssh,
                ("type", "tmpfs") => mount.kind = MountKind::Tmpfs,
                ("type", _) => return Err(invalid() + "; use bind, cache, secret, ssh or tmpfs"),
                ("target" | "dst" | "destination", _) => mount.target = value.into(),
                ("source" | "src", _) => mount.source = value.into(),
                ("from", "") => mount.from = None,
                ("from", _) => mount.from = Some(value.into()),
                ("id", _) => mount.id = value.into(),
                ("env", _) => mount.env = Some(value.into()),
                ("ro" | "readonly", _) => read_only = Some(flag()?),
                ("rw" | "readwrite", _) => read_only = Some(!flag()?),
                ("required", _) => mount.required = flag()?,
                ("sharing", "shared") => mount.locked = false,
                ("sharing", "locked" | "private") => mount.locked = true,
                ("mode", _) => mount.mode = Some(parse_mode(value, 0, false)?),
                ("uid", _) => mount.uid = value.parse().map_err(|_| invalid())?,
                ("gid", _) => mount.gid = value.parse().map_err(|_| invalid())?,
                ("size", _) => mount.size = Some(value.trim_end_matches(['b', 'B', 'i']).into()),
                _ => return Err(invalid()),
            }
        }
        mount.read_only =
            read_only.unwrap_or(matches!(mount.kind, MountKind::Bind | MountKind::Secret));
        mount.with_defaults()
    }

    fn with_defaults(mut self) -> Result<Self, String> {
        if self.from.is_some() && !matches!(self.kind, MountKind::Bind | MountKind::Cache) {
            return Err("--mount supports from= only with type=bind and type=cache".into());
        }
        if self.kind == MountKind::Secret {
            let name = self.target.rsplit('/').next().unwrap_or_default();
            let id = [&self.id, &self.source, name]
                .into_iter()
                .find(|id| !id.is_empty());
            self.id = id
                .ok_or("the secret has no name; add id=NAME to --mount")?
                .into();
            if self.target.is_empty() && self.env.is_none() {
                self.target = format!("/run/secrets/{}", self.id);
            }
        } else if self.kind == MountKind::Ssh {
            if self.id.is_empty() {
                self.id = "default".into();
            }
        } else if self.target.is_empty() {
            return Err("--mount has no target; add target=PATH".into());
        } else if self.id.is_empty() {
            self.id.clone_from(&self.target);
        }
        Ok(self)
    }
}

/// Returns the mode that `chmod TEXT` gives to a file with `mode`. The text is octal, or symbolic as in `u+x,go=rX`.
pub fn parse_mode(text: &str, mut mode: u32, is_dir: bool) -> Result<u32, String> {
    if let Ok(octal @ ..=0o7777) = u32::from_str_radix(text, 8) {
        return Ok(octal);
    }
    let invalid = || format!("{text:?} is not a mode such as 755 or u+x");
    let bits = |letters: &str, table: &[(char, u32)]| {
        let add = |sum, c| Some(sum | table.iter().find(|(letter, _)| *letter == c)?.1);
        letters.chars().try_fold(0_u32, add).ok_or_else(invalid)
    };
    for clause in text.split(',') {
        let at = clause.find(['+', '-', '=']).ok_or_else(invalid)?;
        let users = if at == 0 { "a" } else { &clause[..at] };
        let users = bits(
            users,
            &[('u', 0o4700), ('g', 0o2070), ('o', 0o1007), ('a', 0o7777)],
        )?;
        let search = if is_dir || mode & 0o111 != 0 {
            0o111
        } else {
            0
        };
        let rights = [
            ('r', 0o444),
            ('w', 0o222),
            ('x', 0o111),
            ('X', search),
            ('s', 0o6000),
            ('t', 0o1000),
        ];
        let rights = users & bits(&clause[at + 1..], &rights)?;
        mode = match &clause[at..=at] {
            "+" => mode | rights,
            "-" => mode & !rights,
            _ => (mode & !users) | rights,
        };
    }
    Ok(mode)
}
