//! Resolves the user that a container runs as: `user[:group]`, by the image's own /etc/passwd and /etc/group.
//!
//! The rules are Docker's. A number needs no entry in the files. Without a group, the process gets the user's own
//! group and all groups that list the user. With a group, it gets only that one. Links in the image can't lead out of
//! it.
//!
//! The primary group is also a supplementary one. Otherwise a setgid program would drop it, and gain access to files
//! whose mode excludes that group.

use std::path::Path;

use crate::error::{Error, Result};
use crate::root_dir::RootDir;

const PASSWD: &str = "/etc/passwd";
const GROUP: &str = "/etc/group";
const FILE_BYTES_MAX: u64 = 16 << 20;
/// Maximum id. Higher ones are reserved.
const ID_MAX: u32 = i32::MAX as u32;

/// User and groups of a container's processes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct User {
    /// User id.
    pub uid: u32,
    /// Primary group id.
    pub gid: u32,
    /// Supplementary group ids, sorted. They include the primary one.
    pub additional_gids: Vec<u32>,
    /// Home directory. `/` if the image doesn't define the user.
    pub home: String,
}

/// Resolves `user[:group]`, by name or number, inside a mounted root file system. An empty `user` is root.
pub fn resolve_user(rootfs: &Path, user: &str) -> Result<User> {
    let root = RootDir::open(rootfs)?;
    let read = |path: &str| {
        Ok(
            String::from_utf8_lossy(&root.read_file(path, FILE_BYTES_MAX)?.unwrap_or_default())
                .into_owned(),
        )
    };
    lookup(user, &read(PASSWD)?, &read(GROUP)?)
}

/// Resolves groups, by name or number, inside a mounted root file system. A number needs no entry in the image.
pub fn resolve_groups(rootfs: &Path, names: &[String]) -> Result<Vec<u32>> {
    let root = RootDir::open(rootfs)?;
    let text = root.read_file(GROUP, FILE_BYTES_MAX)?.unwrap_or_default();
    lookup_groups(names, &String::from_utf8_lossy(&text))
}

fn lookup_groups(names: &[String], group: &str) -> Result<Vec<u32>> {
    let gid = |name: &String| {
        let named = groups(group).find(|entry| entry.name == name.as_str());
        named
            .and_then(|entry| entry.gid)
            .or_else(|| id(name))
            .ok_or_else(|| missing("group", name, GROUP))
    };
    names.iter().map(gid).collect()
}

/// Resolves the user from the text of both files.
fn lookup(spec: &str, passwd: &str, group: &str) -> Result<User> {
    let (name, group_name) = spec.split_once(':').unwrap_or((spec, ""));
    let name = if name.is_empty() { "0" } else { name };
    let number = id(name);
    let entry = accounts(passwd)
        .find(|account| account.name == name || (number.is_some() && account.uid == number));
    // An entry of this name takes precedence over one with this number.
    let entry = accounts(passwd)
        .find(|account| account.name == name)
        .or(entry);
    let (uid, own_gid, home, login) = match (entry, number) {
        (Some(account), _) => (account.uid, account.gid, account.home, Some(account.name)),
        (None, Some(uid)) => (Some(uid), Some(0), "/", None),
        (None, None) => return Err(missing("user", name, PASSWD)),
    };
    // An entry with an invalid id counts as missing.
    let uid = uid.ok_or_else(|| missing("user", name, PASSWD))?;
    let mut additional_gids = Vec::new();
    let gid = if group_name.is_empty() {
        let gid = own_gid.ok_or_else(|| missing("user", name, PASSWD))?;
        if let Some(login) = login {
            additional_gids = groups(group)
                .filter(|entry| entry.members.split(',').any(|member| member == login))
                .filter_map(|entry| entry.gid)
                .collect();
        }
        gid
    } else {
        let named = groups(group)
            .find(|entry| entry.name == group_name)
            .and_then(|entry| entry.gid);
        named
            .or_else(|| id(group_name))
            .ok_or_else(|| missing("group", group_name, GROUP))?
    };
    additional_gids.push(gid);
    additional_gids.sort_unstable();
    additional_gids.dedup();
    let home = if home.is_empty() { "/" } else { home };
    Ok(User {
        uid,
        gid,
        additional_gids,
        home: home.to_owned(),
    })
}

fn missing(kind: &'static str, name: &str, file: &'static str) -> Error {
    Error::NoSuchAccount {
        kind,
        name: name.to_owned(),
        file,
    }
}

fn id(text: &str) -> Option<u32> {
    text.parse().ok().filter(|id| *id <= ID_MAX)
}

struct Account<'a> {
    name: &'a str,
    uid: Option<u32>,
    gid: Option<u32>,
    home: &'a str,
}

fn accounts(passwd: &str) -> impl Iterator<Item = Account<'_>> {
    lines(passwd).filter_map(|line| {
        let mut fields = line.split(':');
        let (name, _password) = (fields.next()?, fields.next()?);
        let (uid, gid) = (fields.next().and_then(id), fields.next().and_then(id));
        let home = fields.nth(1).unwrap_or("");
        Some(Account {
            name,
            uid,
            gid,
            home,
        })
    })
}

struct Group<'a> {
    name: &'a str,
    gid: Option<u32>,
    members: &'a str,
}

fn groups(group: &str) -> impl Iterator<Item = Group<'_>> {
    lines(group).filter_map(|line| {
        let mut fields = line.split(':');
        let (name, _password) = (fields.next()?, fields.next()?);
        Some(Group {
            name,
            gid: fields.next().and_then(id),
            members: fields.next().unwrap_or(""),
        })
    })
}

fn lines(text: &str) -> impl Iterator<Item = &str> {
    text.lines()
        .map(str::trim)
        .filter(|line| !line.is_empty() && !line.starts_with('#'))
}

#[cfg(test)]
mod tests {
    use super::*;

    const PASSWD_TEXT: &str = "root:x:0:0:root:/root:/bin/sh\n# comment\nbad\nredis:x:999:998::/data:/bin/false\n\
                               1000:x:5:6::/five:/bin/sh\nkilo:x:1000:1000::/home/kilo:/bin/sh\nbroken:x:y:z::/:\n";
    const GROUP_TEXT: &str = "root:x:0:\nredis:x:998:\nssl:x:50:www,redis\ntape:x:26:redis\nself:x:998:redis\nwheel:x:10:root\n";

    #[test]
    fn groups_are_resolved_by_name_or_number() {
        let lookup = |name: &str| lookup_groups(&[name.to_owned()], GROUP_TEXT);
        assert_eq!(lookup("tape").unwrap(), [26]);
        assert_eq!(lookup("4000").unwrap(), [4000]);
        assert!(lookup("none").is_err());
    }

    #[test]
    fn users_are_resolved_as_in_docker() {
        // User, then the expected uid, gid, additional gids and home.
        for (spec, uid, gid, additional, home) in [
            ("", 0, 0, vec![0, 10], "/root"),
            ("root", 0, 0, vec![0, 10], "/root"),
            ("0", 0, 0, vec![0, 10], "/root"),
            ("redis", 999, 998, vec![26, 50, 998], "/data"),
            ("999", 999, 998, vec![26, 50, 998], "/data"),
            ("redis:redis", 999, 998, vec![998], "/data"),
            ("redis:26", 999, 26, vec![26], "/data"),
            ("redis:4000", 999, 4000, vec![4000], "/data"),
            ("1000", 5, 6, vec![6], "/five"),
            ("1001", 1001, 0, vec![0], "/"),
            ("1001:tape", 1001, 26, vec![26], "/"),
            (":50", 0, 50, vec![50], "/root"),
        ] {
            let user = lookup(spec, PASSWD_TEXT, GROUP_TEXT).unwrap();
            let expected = User {
                uid,
                gid,
                additional_gids: additional,
                home: home.to_owned(),
            };
            assert_eq!(user, expected, "{spec}");
        }
        for (spec, text) in [
            ("nobody", "no user `nobody`"),
            ("redis:none", "no group `none`"),
            ("-1", "no user `-1`"),
            ("4294967295", "no user"),
            ("broken", "no user `broken`"),
        ] {
            let error = lookup(spec, PASSWD_TEXT, GROUP_TEXT)
                .unwrap_err()
                .to_string();
            assert!(error.contains(text), "{spec}: {error}");
        }
        assert_eq!(lookup("7:8", "", "").unwrap().gid, 8);
    }

    proptest::proptest! {
        #[test]
        fn random_text_never_causes_a_panic(spec in ".{0,20}", passwd in "(.|\n|:){0,200}", group in "(.|\n|:){0,200}") {
            let _ = lookup(&spec, &passwd, &group);
        }
    }
}
