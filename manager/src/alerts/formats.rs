//! The request that each type of receiver expects. Pure.
//!
//! Findings contain names, and the output of containers. That text mentions nobody, and becomes neither markup nor a
//! header.

use super::message::{Message, Phase};
use api::model::{AlertType, Finding, Severity, Timestamp};
use serde::Serialize;

// Sizes of the findings' text in bytes, which are never fewer than the characters that the services count.
/// Slack allows 3,000 characters in a section.
const SLACK_MAX: usize = 2_900;
/// Discord allows 2,000 characters, including the heading.
const DISCORD_MAX: usize = 1_800;
/// ntfy makes an attachment of more than 4,096 bytes.
const NTFY_MAX: usize = 3_800;
const JSON_TEXT_MAX: usize = 4_000;
/// Maximum number of findings in JSON.
const JSON_FINDINGS_MAX: usize = 200;
/// Discord's flag that turns off the previews of links.
const SUPPRESS_EMBEDS: u32 = 1 << 2;

/// Origin of a message.
#[derive(Debug)]
pub struct Sender {
    /// Id of the cluster.
    pub cluster: String,
    /// Name of the cluster; empty if it has none.
    pub name: String,
    /// Host name of the manager.
    pub manager: String,
    /// Name of the alert.
    pub alert: String,
    pub at: Timestamp,
}

#[derive(Debug, Default)]
pub struct Request {
    pub headers: Vec<(&'static str, String)>,
    /// Body of a POST; absent for a GET.
    pub body: Option<String>,
}

pub fn request(kind: AlertType, message: &Message, sender: &Sender) -> Request {
    let id: String = sender.cluster.chars().take(12).collect();
    let name = if sender.name.is_empty() {
        &id
    } else {
        &sender.name
    };
    let title = format!("Cluster {name}: {}", message.title());
    match kind {
        AlertType::Json => generic(title, message, sender),
        AlertType::Slack => slack(&title, message),
        AlertType::Discord => discord(&title, message),
        AlertType::Ntfy => ntfy(title, message),
        AlertType::Ping => Request::default(),
    }
}

fn json(body: &impl Serialize) -> Request {
    Request {
        headers: vec![("content-type", "application/json".into())],
        // Structs of strings and numbers always have a JSON form.
        body: Some(serde_json::to_string(body).unwrap_or_default()),
    }
}

fn time(at: Timestamp) -> String {
    let at = jiff::Timestamp::from_second(at.0 / 1_000);
    at.unwrap_or_default().to_string()
}

fn generic(title: String, message: &Message, sender: &Sender) -> Request {
    #[derive(Serialize)]
    struct Body<'a> {
        status: Phase,
        severity: Option<Severity>,
        title: String,
        text: String,
        cluster: &'a str,
        cluster_name: &'a str,
        manager: &'a str,
        alert: &'a str,
        time: String,
        findings: Vec<Row<'a>>,
        omitted: usize,
    }
    #[derive(Serialize)]
    struct Row<'a> {
        #[serde(flatten)]
        finding: &'a Finding,
        since: String,
        until: Option<String>,
        caused_by: Option<&'a str>,
    }
    let items = message.items.iter().take(JSON_FINDINGS_MAX);
    let rows = items.map(|item| Row {
        finding: &item.finding,
        since: time(item.since),
        until: item.until.map(time),
        caused_by: item.caused_by(),
    });
    json(&Body {
        status: message.phase,
        severity: message.severity(),
        title,
        text: message.text(JSON_TEXT_MAX, str::to_owned),
        cluster: &sender.cluster,
        cluster_name: &sender.name,
        manager: &sender.manager,
        alert: &sender.alert,
        time: time(sender.at),
        findings: rows.collect(),
        omitted: message.items.len().saturating_sub(JSON_FINDINGS_MAX),
    })
}

/// Uses blocks of plain text, in which Slack finds no links. Receivers that ignore blocks get the text in a code block.
fn slack(title: &str, message: &Message) -> Request {
    #[derive(Serialize)]
    struct Body<'a> {
        text: &'a str,
        blocks: [Block<'a>; 2],
    }
    #[derive(Serialize)]
    struct Block<'a> {
        r#type: &'static str,
        text: Text<'a>,
    }
    #[derive(Serialize)]
    struct Text<'a> {
        r#type: &'static str,
        text: &'a str,
        emoji: bool,
    }
    let text = message.text(SLACK_MAX, |line| {
        let line = line.replace('&', "&amp;");
        line.replace('<', "&lt;").replace('>', "&gt;")
    });
    let blocks = [("header", title), ("section", text.as_str())].map(|(r#type, text)| Block {
        r#type,
        text: Text {
            r#type: "plain_text",
            text,
            emoji: false,
        },
    });
    json(&Body {
        text: &format!("{title}\n```\n{}\n```", text.replace('`', "'")),
        blocks,
    })
}

/// Puts the text into a code block, which only a backtick could end.
fn discord(title: &str, message: &Message) -> Request {
    #[derive(Serialize)]
    struct Body {
        content: String,
        allowed_mentions: Mentions,
        flags: u32,
    }
    #[derive(Serialize)]
    struct Mentions {
        parse: [&'static str; 0],
    }
    let text = message.text(DISCORD_MAX, |line| line.replace('`', "'"));
    json(&Body {
        content: format!("**{title}**\n```\n{text}\n```"),
        allowed_mentions: Mentions { parse: [] },
        flags: SUPPRESS_EMBEDS,
    })
}

fn ntfy(title: String, message: &Message) -> Request {
    let (priority, tag) = match (message.phase, message.severity()) {
        (Phase::Firing, Some(Severity::Fault)) => ("high", "rotating_light"),
        (Phase::Firing, _) => ("default", "warning"),
        (Phase::Resolved | Phase::Test, _) => ("default", "white_check_mark"),
    };
    Request {
        headers: vec![
            ("content-type", "text/plain; charset=utf-8".into()),
            ("title", title),
            ("priority", priority.into()),
            ("tags", tag.into()),
        ],
        body: Some(message.text(NTFY_MAX, str::to_owned)),
    }
}

#[cfg(test)]
mod tests {
    use super::super::message::Item;
    use super::*;
    use api::model::{FindingKind, Subject, SubjectKind};
    use serde_json::Value;

    fn item(kind: FindingKind, cause: &str) -> Item {
        let object = Subject::named(SubjectKind::Service, "web", None);
        Item {
            finding: Finding {
                cause: cause.into(),
                ..object.finding(Severity::Fault, kind, "", cause)
            },
            since: Timestamp(0),
            until: None,
        }
    }

    fn render(kind: AlertType, items: Vec<Item>) -> Request {
        let sender = Sender {
            name: String::new(),
            cluster: "0123456789abcdef".into(),
            manager: "node1".into(),
            alert: "ops".into(),
            at: Timestamp(0),
        };
        request(kind, &Message::new(Phase::Firing, items), &sender)
    }

    fn field(request: &Request, pointer: &str) -> String {
        let body: Value = serde_json::from_str(request.body.as_ref().unwrap()).unwrap();
        match body.pointer(pointer).unwrap() {
            Value::String(text) => text.clone(),
            other => other.to_string(),
        }
    }

    #[test]
    fn effects_stand_below_their_cause() {
        let mut node = item(FindingKind::NodeDown, "a");
        (node.finding.object.name, node.finding.severity) = ("node2".into(), Severity::Warning);
        let mut effect = item(FindingKind::TasksMissing, "b");
        effect.finding.follows_from = Some(node.finding.as_cause());
        let mut other = item(FindingKind::Backup, "c");
        other.finding.severity = Severity::Warning;
        let items = vec![other, effect, node];
        let json = render(AlertType::Json, items);
        assert_eq!(
            field(&json, "/title"),
            "Cluster 0123456789ab: 1 fault, 1 warning"
        );
        assert_eq!(
            field(&json, "/text"),
            "Fault: a.\n  B.\n\n  A.\n\nWarning: c.\n  C."
        );
        assert_eq!(field(&json, "/findings/0/caused_by"), "null");
        assert_eq!(field(&json, "/findings/1/caused_by"), "node2");
        assert_eq!(field(&json, "/findings/1/object/name"), "web");
    }

    #[test]
    fn text_of_users_stays_text() {
        let cause = "@everyone <!channel> <https://a.test|b> ``` \r\nActions: view";
        let items = || vec![item(FindingKind::TasksMissing, cause)];
        let slack = render(AlertType::Slack, items());
        let whole = field(&slack, "/text");
        assert!(
            whole.starts_with("Cluster 0123456789ab: 1 fault\n```\nFault: "),
            "{whole}"
        );
        assert_eq!(whole.matches('`').count(), 6);
        assert_eq!(field(&slack, "/blocks/1/text/type"), "plain_text");
        assert!(!slack.body.unwrap().contains(['<', '>']));
        let discord = render(AlertType::Discord, items());
        assert_eq!(field(&discord, "/allowed_mentions/parse"), "[]");
        assert_eq!(field(&discord, "/content").matches('`').count(), 6);
        let ntfy = render(AlertType::Ntfy, items());
        assert!(!format!("{:?}", ntfy.headers).contains("Actions"));
        // The cause and the cure.
        assert_eq!(ntfy.body.unwrap().lines().count(), 2);
    }

    #[test]
    fn messages_keep_to_the_limits_of_their_receivers() {
        for cause in ["short".to_owned(), "&".repeat(999), "🔥".repeat(999)] {
            let items = || vec![item(FindingKind::TasksMissing, &cause); 1_500];
            let slack = field(&render(AlertType::Slack, items()), "/blocks/1/text/text");
            let discord = field(&render(AlertType::Discord, items()), "/content");
            let ntfy = render(AlertType::Ntfy, items()).body.unwrap();
            for (text, limit) in [(slack, 3_000), (discord, 2_000), (ntfy, 4_096)] {
                assert!(text.len() <= limit, "{}", text.len());
                assert!(text.contains("Fault: ") && text.contains(" more"), "{text}");
            }
            assert_eq!(field(&render(AlertType::Json, items()), "/omitted"), "1300");
        }
    }
}
