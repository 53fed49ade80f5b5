//! `image:`, a reference `[registry[:port]/]repository[:tag][@digest]` as in Docker's registries, and the keys about it.

use crate::field::{Field, Report};
use crate::keys;
use api::model::PullPolicy;
use api::yaml::shorten;

const NAME_LIMIT: usize = 255;
const TAG_LIMIT: usize = 128;

/// Refuses a service without an image, unless another error says so already.
pub(super) fn check_missing(report: &mut Report<'_>, service: &Field<'_>, keys: &[Field<'_>]) {
    let explains = |key: &Field<'_>| {
        let known = ["image", "build", "extends", "provider"].contains(&key.key);
        // With a misspelled `image`, only the unknown key is reported.
        known || keys::nearest(key.key, &["image"]).is_some()
    };
    if !keys.iter().any(explains) {
        report.refuse_with(service, "the image is missing", "add image: NAME");
    }
}

/// Reads `platform:`, such as `linux/arm64`.
pub(super) fn platform(report: &mut Report<'_>, key: &Field<'_>) -> Option<String> {
    let text = key
        .text(report, "a platform such as linux/amd64")
        .filter(|text| !text.is_empty())?;
    let parts: Vec<&str> = text.split('/').collect();
    let is_linux = matches!(parts[..], ["linux", _] | ["linux", _, _]);
    if !is_linux || parts.contains(&"") {
        report.refuse_with(
            key,
            format!("{:?} is not a platform that nodes have", shorten(text)),
            "use linux/amd64 or linux/arm64",
        );
    }
    Some(text.into())
}

/// Reads `pull_policy:`. Images that should be renewed at times are looked up at each deploy.
pub(super) fn pull_policy(report: &mut Report<'_>, key: &Field<'_>) -> PullPolicy {
    let text = key.text(report, "always, missing or never");
    match text.unwrap_or_default() {
        "" | "missing" | "if_not_present" | "build" => PullPolicy::Missing,
        "always" | "refresh" | "daily" | "weekly" => PullPolicy::Always,
        "never" => PullPolicy::Never,
        other => {
            let every = other.strip_prefix("every_");
            if every.and_then(api::syntax::duration::millis).is_none() {
                report.refuse(
                    key,
                    format!(
                        "expected one of always, missing, never, found {:?}",
                        shorten(other)
                    ),
                );
            }
            PullPolicy::Always
        }
    }
}

/// Checks `runtime:`. Containers are run as `runc` runs them.
pub(super) fn check_runtime(report: &mut Report<'_>, key: &Field<'_>) {
    let runtime = key.text(report, "runc").unwrap_or_default();
    if !["", "runc", "io.containerd.runc.v2", "crun"].contains(&runtime) {
        report.refuse_with(
            key,
            format!(
                "the runtime {:?} is not available, so the container would lack what it adds, such as GPUs",
                shorten(runtime)
            ),
            "remove this key; for GPUs, write gpus: all",
        );
    }
}

/// Checks an image reference. The error contains the reason.
pub(super) fn check(text: &str) -> Result<(), String> {
    find(text).map_err(|reason| format!("{:?} is not an image reference: {reason}", shorten(text)))
}

fn find(text: &str) -> Result<(), String> {
    if text.is_empty() {
        return Err("it is empty".into());
    }
    if let Some(wrong) = text.chars().find(|c| !c.is_ascii_graphic()) {
        return Err(format!("it contains {wrong:?}"));
    }
    let (rest, digest) = match text.split_once('@') {
        Some((rest, digest)) => (rest, Some(digest)),
        None => (text, None),
    };
    let slash = rest.rfind('/').map_or(0, |i| i + 1);
    let (name, tag) = match rest.get(slash..).unwrap_or("").find(':') {
        Some(colon) => {
            let (name, tag) = rest.split_at(slash + colon);
            (name, Some(tag.trim_start_matches(':')))
        }
        None => (rest, None),
    };
    if name.len() > NAME_LIMIT {
        return Err(format!("the name has more than {NAME_LIMIT} characters"));
    }
    let (registry, repository) = match name.split_once('/') {
        Some((first, more)) if first.contains(['.', ':']) || first == "localhost" => {
            (Some(first), more)
        }
        _ => (None, name),
    };
    registry.map_or(Ok(()), check_registry)?;
    repository.split('/').try_for_each(check_component)?;
    tag.map_or(Ok(()), check_tag)?;
    digest.map_or(Ok(()), check_digest)
}

fn check_registry(registry: &str) -> Result<(), String> {
    let (host, port) = match registry.rsplit_once(':') {
        Some((host, port)) => (host, Some(port)),
        None => (registry, None),
    };
    if port.is_some_and(|p| {
        p.parse::<u16>().map_or(true, |p| p == 0) || !p.bytes().all(|b| b.is_ascii_digit())
    }) {
        return Err(format!(
            "{:?} is not a registry with a port from 1 to 65535",
            shorten(registry)
        ));
    }
    let label = |l: &str| {
        !l.is_empty()
            && l.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'-')
            && !l.starts_with('-')
            && !l.ends_with('-')
    };
    if host.split('.').all(label) {
        Ok(())
    } else {
        Err(format!(
            "{:?} is not a valid registry host name",
            shorten(host)
        ))
    }
}

/// Checks one part of a repository's name: runs of `[a-z0-9]`, separated by `.`, `_`, `__` or any number of `-`.
fn check_component(component: &str) -> Result<(), String> {
    let shown = shorten(component);
    if component.is_empty() {
        return Err("a part of the name between slashes is empty".into());
    }
    if component.chars().any(|c| c.is_ascii_uppercase()) {
        return Err(format!("{shown:?} has capital letters; use lower case"));
    }
    let plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
    if let Some(wrong) = component
        .chars()
        .find(|c| !plain(*c) && !"._-".contains(*c))
    {
        return Err(format!("{shown:?} contains {wrong:?}"));
    }
    let separators = component.split(plain).filter(|s| !s.is_empty());
    let ends = component.starts_with(plain) && component.ends_with(plain);
    let good = |s: &str| s == "." || s == "_" || s == "__" || s.bytes().all(|b| b == b'-');
    if ends && separators.into_iter().all(good) {
        Ok(())
    } else {
        Err(format!("{shown:?} has a misplaced \".\", \"_\" or \"-\""))
    }
}

fn check_tag(tag: &str) -> Result<(), String> {
    let first = |c: char| c.is_ascii_alphanumeric() || c == '_';
    let good = tag.starts_with(first) && tag.chars().all(|c| first(c) || c == '.' || c == '-');
    if good && tag.len() <= TAG_LIMIT {
        Ok(())
    } else {
        Err(format!("{:?} is not a valid tag", shorten(tag)))
    }
}

fn check_digest(digest: &str) -> Result<(), String> {
    let hex = |c: char| c.is_ascii_digit() || ('a'..='f').contains(&c);
    match digest.strip_prefix("sha256:") {
        Some(rest) if rest.len() == 64 && rest.chars().all(hex) => Ok(()),
        _ => Err(format!(
            "{:?} is not a digest: write sha256: and 64 hexadecimal digits",
            shorten(digest)
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn valid_references_are_accepted() {
        let digest = "0123456789abcdef".repeat(4);
        for text in [
            "redis",
            "redis:7",
            "library/redis:7-alpine",
            "docker.io/library/redis",
            "localhost/a",
            "localhost:5000/a/b-c/d__e:V1.2_x",
            "192.168.205.10:5000/flask",
            "ghcr.io/Org".to_lowercase().as_str(),
            "a--b/c.d",
            &format!("redis@sha256:{digest}"),
            &format!("reg.example.com/redis:7@sha256:{digest}"),
        ] {
            assert_eq!(check(text), Ok(()), "{text}");
        }
    }

    #[test]
    fn invalid_references_are_refused_with_the_reason() {
        for (text, want) in [
            ("", "it is empty"),
            ("my image", "it contains ' '"),
            ("Redis", "\"Redis\" has capital letters; use lower case"),
            ("a//b", "a part of the name between slashes is empty"),
            ("/a", "a part of the name between slashes is empty"),
            ("redis:", "\"\" is not a valid tag"),
            ("redis:-1", "\"-1\" is not a valid tag"),
            ("redis:a:b", "\"a:b\" is not a valid tag"),
            ("a..b", "\"a..b\" has a misplaced \".\", \"_\" or \"-\""),
            ("-a", "\"-a\" has a misplaced \".\", \"_\" or \"-\""),
            ("a_", "\"a_\" has a misplaced \".\", \"_\" or \"-\""),
            ("a~b", "\"a~b\" contains '~'"),
            (
                "https://a/b",
                "\"https:\" is not a registry with a port from 1 to 65535",
            ),
            (
                "localhost:99999/a",
                "\"localhost:99999\" is not a registry with a port from 1 to 65535",
            ),
            ("a_b.c/d", "\"a_b.c\" is not a valid registry host name"),
            (
                "redis@sha256:12",
                "\"sha256:12\" is not a digest: write sha256: and 64 hexadecimal digits",
            ),
        ] {
            assert_eq!(
                check(text),
                Err(format!("{text:?} is not an image reference: {want}")),
                "{text}"
            );
        }
    }

    proptest! {
        #[test]
        fn any_text_is_accepted_or_refused(text in "[a-zA-Z0-9:/@._ä-]{0,40}") {
            let _ = check(&text);
        }
    }
}
