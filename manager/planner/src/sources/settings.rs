//! Checks the settings of a source. Pure.

use api::model::{Schedule, SourceSettings};

const INTERVAL_DEFAULT_MS: u64 = 180_000;
const INTERVAL_MIN_MS: u64 = 1_000;
const ITEMS_MAX: usize = 64;
const TEXT_BYTES_MAX: usize = 1_024;
/// Kinds of the objects that `--allow` names.
const KINDS: [&str; 10] = [
    "host",
    "alias",
    "network",
    "secret",
    "config",
    "volume",
    "image",
    "service",
    "repository",
    "commit",
];

/// The server of a repository.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Remote<'a> {
    Ssh {
        host: &'a str,
        port: u16,
    },
    /// With the URL's host and port.
    Https(&'a str),
    Http,
}

impl<'a> Remote<'a> {
    /// Reads a URL. The error doesn't quote it, because it may contain a password.
    pub fn of(url: &'a str) -> Result<Self, String> {
        let invalid = || {
            "the URL is not valid; use git@HOST:PATH, ssh://USER@HOST[:PORT]/PATH or https://HOST/PATH".to_owned()
        };
        let (scheme, authority) = match url.split_once("://") {
            Some((scheme, rest)) => (scheme, rest.split_once('/').ok_or_else(invalid)?.0),
            None => (
                "ssh",
                url.split_once(':')
                    .filter(|it| it.0.contains('@'))
                    .ok_or_else(invalid)?
                    .0,
            ),
        };
        let (user, server) = authority.rsplit_once('@').unwrap_or(("", authority));
        let is_word = |text: &str, more: &[u8]| {
            !text.starts_with('-')
                && text
                    .bytes()
                    .all(|b| b.is_ascii_alphanumeric() || more.contains(&b))
        };
        if (scheme != "ssh" && !user.is_empty()) || user.contains(':') {
            return Err(
                "the URL has a user or a password; remove it, and give a token with --token-file"
                    .into(),
            );
        }
        if server.is_empty()
            || !is_word(server, b"-._:[]")
            || !is_word(user, b"-._")
            || !url.bytes().all(|b| b.is_ascii_graphic())
        {
            return Err(invalid());
        }
        match (
            scheme,
            server.rsplit_once(':').filter(|_| !server.ends_with(']')),
        ) {
            ("https", _) => Ok(Self::Https(server)),
            ("http", _) => Ok(Self::Http),
            ("ssh", with_port) => {
                let (host, port) = with_port.unwrap_or((server, "22"));
                Ok(Self::Ssh {
                    host: host.trim_matches(['[', ']']),
                    port: port.parse().map_err(|_| invalid())?,
                })
            }
            _ => Err(invalid()),
        }
    }
}

/// Returns the start of a URL up to its path, its host, and its path.
fn parts(url: &str) -> Option<(&str, &str, &str)> {
    let (authority, path) = match url.split_once("://") {
        Some((_, rest)) => rest.split_once('/')?,
        None => url.split_once(':')?,
    };
    let server = authority.rsplit('@').next()?;
    let host = server
        .rsplit_once(':')
        .filter(|_| !server.ends_with(']'))
        .map_or(server, |it| it.0);
    Some((url.strip_suffix(path)?, host, path))
}

/// Returns the URL of a submodule with the protocol, user and port of its repository, unless it is on another server.
pub fn submodule_url(repository: &str, url: &str) -> Option<String> {
    let (start, host, own) = parts(repository)?;
    let path = if url.starts_with("./") || url.starts_with("../") {
        let mut steps = Vec::from_iter(own.trim_end_matches('/').split('/'));
        for step in url.split('/') {
            match step {
                ".." => drop(steps.pop()?),
                "." => {}
                _ => steps.push(step),
            }
        }
        steps.join("/")
    } else {
        parts(url)
            .filter(|it| it.1.eq_ignore_ascii_case(host))?
            .2
            .to_owned()
    };
    Some(format!("{start}{path}"))
        .filter(|it| Remote::of(it).is_ok() && Remote::of(it) == Remote::of(repository))
}

fn check_uploads(settings: &SourceSettings) -> Result<(), String> {
    if [&settings.url, &settings.branch, &settings.tag]
        .iter()
        .any(|text| !text.is_empty())
    {
        return Err("uploads have no URL, --branch or --tag; leave these out".into());
    }
    if settings.allows_power() {
        return Err("--allow power would make each token root on every node; move the services that need it to a stack that an administrator deploys".into());
    }
    Ok(())
}

/// Returns the settings with their defaults, or the first mistake with its cure.
pub fn checked(mut settings: SourceSettings) -> Result<SourceSettings, String> {
    if settings.interval_ms == 0 {
        settings.interval_ms = INTERVAL_DEFAULT_MS;
    }
    let SourceSettings {
        url,
        branch,
        folder,
        files,
        profiles,
        allowed,
        pull_schedule,
        interval_ms,
        tag,
        uploads,
    } = &settings;
    let lists = [files, profiles, allowed];
    let is_odd = |text: &String| text.len() > TEXT_BYTES_MAX || text.contains(char::is_control);
    if lists
        .iter()
        .any(|list| list.len() > ITEMS_MAX || list.iter().any(is_odd))
        || [url, branch, folder, pull_schedule, tag]
            .into_iter()
            .any(is_odd)
    {
        return Err(format!(
            "give each option at most {ITEMS_MAX} times, with one line of up to {TEXT_BYTES_MAX} bytes"
        ));
    }
    if *uploads {
        check_uploads(&settings)?;
    } else {
        Remote::of(url)?;
    }
    if branch.contains(|c: char| c.is_whitespace() || "~^:?*[\\".contains(c)) {
        return Err(format!("--branch {branch:?} is no name of a branch"));
    }
    if tag.contains(|c: char| c.is_whitespace() || "~^:\\".contains(c)) {
        return Err(format!(
            "--tag {tag:?} is no pattern of tags; write one such as 'v*'"
        ));
    }
    if !tag.is_empty() && !branch.is_empty() {
        return Err("a source follows either --branch or --tag; set the other one to none".into());
    }
    if folder.starts_with('/') || folder.split('/').any(|part| part == "..") {
        return Err(format!(
            "--folder {folder:?} leads out of the repository; write a path such as deploy/production"
        ));
    }
    let is_known = |text: &&String| match text.split_once(':') {
        Some(("host", host)) => {
            api::syntax::route::url(&format!("http://{host}")).is_ok_and(|route| route.host == host)
        }
        Some((kind, name)) => KINDS.contains(&kind) && !name.is_empty(),
        None => *text == "power",
    };
    if let Some(text) = allowed.iter().find(|it| !is_known(it)) {
        return Err(format!(
            "--allow {text:?} is unknown; write power, or KIND:NAME with one of {}",
            KINDS.join(", ")
        ));
    }
    if *interval_ms < INTERVAL_MIN_MS {
        return Err("--interval is too short; use at least 1s".into());
    }
    if !pull_schedule.is_empty() {
        Schedule::new(pull_schedule, "UTC").map_err(|error| format!("--pull-schedule: {error}"))?;
    }
    for text in &mut settings.allowed {
        if let Some(image) = text.strip_prefix("image:") {
            *text = format!("image:{}", super::limits::repository(image));
        }
    }
    Ok(settings)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_names_a_server_and_nothing_that_git_or_ssh_would_run() {
        let ssh = |host, port| Ok(Remote::Ssh { host, port });
        assert_eq!(
            Remote::of("git@git.test:team/shop.git"),
            ssh("git.test", 22)
        );
        assert_eq!(Remote::of("ssh://git@[::1]:2222/shop"), ssh("::1", 2222));
        assert_eq!(
            Remote::of("https://git.test:8443/shop"),
            Ok(Remote::Https("git.test:8443"))
        );
        for url in [
            "/srv/shop",
            "file:///srv/shop",
            "ext::sh -c id",
            "-oProxyCommand=id@a:b",
            "ssh://-oProxyCommand=id/a",
            "git://a/b",
            "https://a:secret@b/c",
            "https://secret@b/c",
        ] {
            assert!(!Remote::of(url).unwrap_err().contains("secret"), "{url}");
        }
    }

    #[test]
    fn a_submodule_is_fetched_only_from_the_server_of_its_repository() {
        for (repository, url, expected) in [
            (
                "git@git.test:team/shop.git",
                "../theme.git",
                Some("git@git.test:team/theme.git"),
            ),
            (
                "ssh://git@git.test:2222/team/shop",
                "https://Git.test/a/b",
                Some("ssh://git@git.test:2222/a/b"),
            ),
            (
                "https://git.test/team/shop/",
                "git@git.test:a/b.git",
                Some("https://git.test/a/b.git"),
            ),
            ("https://git.test/shop", "../../other.test/a", None),
            (
                "https://git.test/shop",
                "https://git.test@other.test/a",
                None,
            ),
            ("https://git.test/shop", "/srv/a", None),
        ] {
            assert_eq!(submodule_url(repository, url).as_deref(), expected, "{url}");
        }
    }
}
