//! Parses password files in the format of `htpasswd`. A deploy checks them with the same code that the proxy uses.

/// A check at this cost takes about a second.
const BCRYPT_COST_MAX: u32 = 14;
const SHA_ROUNDS_MAX: u32 = 1_000_000;

/// The hash of a password.
#[derive(Clone)]
#[non_exhaustive]
pub struct Hash {
    pub method: Method,
    pub salt: String,
    /// Encoded result for the right password, with the length that the method gives. For bcrypt, the whole hash.
    pub expected: String,
}

/// A hash function, with its prefix or its number of rounds.
#[derive(Clone, Copy)]
pub enum Method {
    Bcrypt,
    Md5(&'static str),
    Sha1,
    Sha256(u32),
    Sha512(u32),
}

/// Returns the users of a file with their hashes.
///
/// # Errors
/// If a line is invalid, or the file has no user. An error never quotes the file, which may contain a password.
pub fn parse(file: &str) -> Result<Vec<(&str, Hash)>, String> {
    let mut users = Vec::new();
    let lines = file.trim_start_matches('\u{feff}').lines().map(str::trim);
    for (number, line) in (1..).zip(lines) {
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let mut fields = line.split(':');
        let is_name = |name: &&str| !name.is_empty() && !name.contains(char::is_control);
        let user = fields.next().filter(is_name).zip(fields.next());
        let parsed = user.ok_or("is not USER:HASH");
        let parsed = parsed.and_then(|(name, hash)| Ok((name, Hash::parse(hash)?)));
        users.push(parsed.map_err(|reason| {
            format!(
                "line {number} of the password file {reason}; create it with `htpasswd -nB USER`"
            )
        })?);
    }
    if users.is_empty() {
        return Err("the password file has no user; add one with `htpasswd -nB USER`".into());
    }
    Ok(users)
}

impl Hash {
    fn parse(text: &str) -> Result<Self, &'static str> {
        const UNKNOWN: &str = "has no complete hash of bcrypt, MD5, SHA-1, SHA-256 or SHA-512";
        const COSTLY: &str = "has a hash with a bcrypt cost above 14 or more than 1000000 rounds";
        let rounds = |field: &str| match field.strip_prefix("rounds=").map(str::parse) {
            Some(Ok(rounds @ 1000..=SHA_ROUNDS_MAX)) => Ok(rounds),
            Some(Ok(1000..)) => Err(COSTLY),
            _ => Err(UNKNOWN),
        };
        let (method, salt, expected) = match text.split('$').collect::<Vec<_>>()[..] {
            ["", "2a" | "2b" | "2y", cost, _] => match cost.parse() {
                Ok(4..=BCRYPT_COST_MAX) => (Method::Bcrypt, "", text),
                Ok(4..) => return Err(COSTLY),
                _ => return Err(UNKNOWN),
            },
            ["", "apr1", salt, hash] => (Method::Md5("$apr1$"), salt, hash),
            ["", "1", salt, hash] => (Method::Md5("$1$"), salt, hash),
            ["", "5", salt, hash] => (Method::Sha256(5000), salt, hash),
            ["", "6", salt, hash] => (Method::Sha512(5000), salt, hash),
            ["", "5", count, salt, hash] => (Method::Sha256(rounds(count)?), salt, hash),
            ["", "6", count, salt, hash] => (Method::Sha512(rounds(count)?), salt, hash),
            ["", "", ..] => return Err("has `$$` in its hash, which only Compose files need"),
            _ => (Method::Sha1, "", text.strip_prefix("{SHA}").ok_or(UNKNOWN)?),
        };
        let length = match method {
            Method::Bcrypt => 60,
            Method::Md5(_) => 22,
            Method::Sha1 => 28,
            Method::Sha256(_) => 43,
            Method::Sha512(_) => 86,
        };
        if expected.len() != length || salt.len() > 16 || !text.is_ascii() {
            return Err(UNKNOWN);
        }
        Ok(Self {
            method,
            salt: salt.into(),
            expected: expected.into(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn comments_and_windows_line_ends_are_accepted() {
        let line = "admin:{SHA}0DPiKuNIrrVmD8IUCuw1hQxNqZc=";
        let file = format!("\u{feff}# users\r\n\r\n{line}:comment\r\n");
        assert_eq!(parse(&file).unwrap().len(), 1);
    }

    #[test]
    fn errors_name_the_line_and_quote_nothing() {
        for (file, reason) in [
            ("# none", "no user"),
            ("\nhunter2", "line 2 of the password file is not USER:HASH"),
            ("a:hunter2", "no complete hash"),
            ("a:$apr1$salt$hunter2", "no complete hash"),
            ("a:$$apr1$$salt$$hunter2", "`$$`"),
            ("a:$2y$15$hunter2", "cost above 14"),
            ("a:$6$rounds=1000001$salt$hunter2", "rounds"),
        ] {
            let error = parse(file).err().unwrap();
            assert!(
                error.contains(reason) && !error.contains("hunter2"),
                "{error}"
            );
        }
    }
}
