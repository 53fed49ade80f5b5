//! Names of the machine's users. Reads only `/etc/passwd`: a directory service could hold up a call.

/// Longest name that a principal carries, bytes.
const NAME_MAX: usize = 64;

/// Returns the name of a local user.
pub(super) fn login(uid: u32) -> Option<String> {
    let passwd = std::fs::read("/etc/passwd").ok()?;
    find(&String::from_utf8_lossy(&passwd), uid).map(str::to_owned)
}

fn find(passwd: &str, uid: u32) -> Option<&str> {
    passwd.lines().find_map(|line| {
        let mut fields = line.split(':');
        let name = fields.next()?;
        let is_match = fields.nth(1)?.parse() == Ok(uid);
        (is_match && (1..=NAME_MAX).contains(&name.len())).then_some(name)
    })
}

#[cfg(test)]
mod tests {
    use super::find;

    #[test]
    fn the_first_entry_of_a_uid_names_it() {
        let passwd =
            "broken\n:x:7:7\nroot:x:0:0::/root:/bin/sh\ntoor:x:0:0::/:\nann:x:1000:7::/:\n";
        let found = [0, 1000, 7].map(|uid| find(passwd, uid));
        assert_eq!(found, [Some("root"), Some("ann"), None]);
    }
}
