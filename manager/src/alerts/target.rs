//! URL and settings of an alert, and their checks. No error contains the URL. Pure.

use api::model::{Alert, AlertSettings, AlertType, Confidential, Severity, Timestamp};
use api::state::Stored;
use reqwest::Url;
use sha2::{Digest, Sha256};

const URL_BYTES_MAX: usize = 2_048;
const AFTER_MS: u64 = 60_000;
const EVERY_MS: u64 = 60_000;
const EVERY_MS_MIN: u64 = 1_000;
const WAIT_MS_MAX: u64 = 24 * 3_600_000;

/// The parts of an alert that never change.
#[derive(Debug, Clone)]
pub struct Target {
    pub name: String,
    pub created_at: Timestamp,
    pub url: Confidential,
    pub settings: AlertSettings,
}

impl Target {
    pub fn of(alert: &Stored<'_, Alert>) -> Self {
        Self {
            name: alert.name.to_owned(),
            created_at: alert.meta.created_at,
            url: alert.content.url.clone(),
            settings: alert.content.settings,
        }
    }

    /// Returns an id that differs from that of an earlier alert with this name, and doesn't reveal the name.
    pub fn id(&self) -> String {
        let digest = Sha256::digest(format!("{} {}", self.name, self.created_at.0));
        digest.iter().take(16).map(|b| format!("{b:02x}")).collect()
    }
}

/// Settings as the user gave them.
#[derive(Debug, Default)]
pub struct Choices {
    pub kind: Option<AlertType>,
    pub after_ms: Option<u64>,
    pub severity: Option<Severity>,
    pub every_ms: Option<u64>,
}

/// Reads the URL of a webhook.
pub fn parse_url(text: &str) -> Result<Url, String> {
    let text = text.trim_start_matches('\u{feff}').trim();
    if text.len() > URL_BYTES_MAX {
        return Err(format!("the URL is longer than {URL_BYTES_MAX} bytes"));
    }
    // The parser would silently join several lines.
    if text.contains(|c: char| c.is_whitespace() || c.is_control()) {
        return Err("the URL contains spaces or several lines; give one URL".into());
    }
    let form = "give one such as https://example.com/hook";
    let url = Url::parse(text).map_err(|error| format!("the URL is invalid ({error}); {form}"))?;
    if !matches!(url.scheme(), "http" | "https") {
        return Err(format!(
            "the URL has to begin with https:// or http://; {form}"
        ));
    }
    Ok(url)
}

/// Returns scheme, host and port of a URL. Its other parts are secret.
pub fn origin(url: &Confidential) -> String {
    let url = Url::parse(&url.text);
    url.map(|url| url.origin().ascii_serialization())
        .unwrap_or_default()
}

fn type_of(url: &Url) -> AlertType {
    let host = url.host_str().unwrap_or_default().trim_end_matches('.');
    let is_in = |domain: &str| {
        let rest = host.strip_suffix(domain);
        rest.is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
    };
    if is_in("slack.com") || is_in("slack-gov.com") {
        AlertType::Slack
    } else if is_in("discord.com") || is_in("discordapp.com") {
        match url.path().ends_with("/slack") {
            true => AlertType::Slack,
            false => AlertType::Discord,
        }
    } else if host.starts_with("ntfy.") {
        AlertType::Ntfy
    } else {
        AlertType::Json
    }
}

/// Checks the user's choices, and adds the defaults.
pub fn settings(url: &Url, choices: &Choices) -> Result<AlertSettings, String> {
    let kind = choices.kind.unwrap_or_else(|| match choices.every_ms {
        Some(_) => AlertType::Ping,
        None => type_of(url),
    });
    if kind == AlertType::Ping {
        if choices.after_ms.is_some() || choices.severity.is_some() {
            return Err("a ping reports no findings; leave out --after and --severity".into());
        }
        let every_ms = choices.every_ms.unwrap_or(EVERY_MS);
        if !(EVERY_MS_MIN..=WAIT_MS_MAX).contains(&every_ms) {
            return Err("--every has to be between 1s and 24h".into());
        }
        return Ok(AlertSettings {
            kind,
            every_ms,
            ..AlertSettings::default()
        });
    }
    if choices.every_ms.is_some() {
        return Err("--every is for --type ping; leave it out".into());
    }
    if kind == AlertType::Ntfy && url.path() == "/" {
        return Err("the URL has no topic; give one such as https://ntfy.sh/TOPIC".into());
    }
    let after_ms = choices.after_ms.unwrap_or(AFTER_MS);
    if after_ms > WAIT_MS_MAX {
        return Err("--after can be 24h at most".into());
    }
    Ok(AlertSettings {
        kind,
        after_ms,
        severity: choices.severity.unwrap_or(Severity::Warning),
        every_ms: 0,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_type_follows_from_the_host() {
        for (url, kind) in [
            ("https://hooks.slack.com/services/T/B/x", "slack"),
            ("https://discord.com/api/webhooks/1/x", "discord"),
            ("https://ptb.discord.com/api/webhooks/1/x/slack", "slack"),
            ("\u{feff}https://NTFY.sh/topic\r\n", "ntfy"),
            ("https://user:word@ntfy.example.com/topic", "ntfy"),
            ("https://notslack.com/x", "json"),
            ("https://slack.com@example.com/discord.com", "json"),
        ] {
            let found = settings(&parse_url(url).unwrap(), &Choices::default());
            assert_eq!(found.unwrap().kind.as_str(), kind, "{url}");
        }
    }

    #[test]
    fn neither_errors_nor_the_origin_show_a_secret() {
        let long = format!("https://a.test/{}", "secret".repeat(400));
        for url in [
            "secret",
            "secret://a.test",
            "https://a.test:secret/",
            "https://a.test/secret\nhttps://b.test/",
            "",
            &long,
        ] {
            let error = parse_url(url).unwrap_err();
            assert!(!error.contains("secret"), "{error}");
        }
        let url = "https://secret:secret@a.test:8443/secret?secret#secret".to_owned();
        assert_eq!(origin(&url.into()), "https://a.test:8443");
    }

    #[test]
    fn options_of_another_type_are_refused() {
        let url = parse_url("https://a.test").unwrap();
        let check = |kind, after_ms, every_ms| {
            let choices = Choices {
                kind,
                after_ms,
                every_ms,
                severity: None,
            };
            settings(&url, &choices).map(|settings| settings.kind)
        };
        assert_eq!(check(None, None, Some(5_000)), Ok(AlertType::Ping));
        assert!(check(None, Some(1), Some(5_000)).is_err());
        assert!(check(None, None, Some(999)).is_err());
        assert!(check(None, Some(u64::MAX), None).is_err());
        assert!(check(Some(AlertType::Slack), None, Some(5_000)).is_err());
        assert!(check(Some(AlertType::Ntfy), None, None).is_err());
    }
}
