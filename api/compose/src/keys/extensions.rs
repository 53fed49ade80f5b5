//! Extensions (`x-…`) that no reader takes.
//!
//! The extensions of other tools are ignored. An extension that resembles a key of this product is refused: ignoring `x-backups`
//! would leave a volume without a backup, and nobody would notice before a restore.

use super::{DEPLOY, Keys, PLACEMENT, PORT, Place, ROUTE, SERVICE, TOP, VOLUME, nearest};
use crate::field::{Field, Report};

/// An extension that this product reads.
struct Extension {
    key: &'static str,
    /// The mappings that have it.
    mappings: &'static [Keys],
    /// Its place, for a key that stands elsewhere.
    place: &'static str,
}

const IN_VOLUME: &str = "below the volume, in the section volumes:";
const AT_TOP: &str = "at the top of the file, beside services:";
const IN_SERVICE: &str = "in the service itself, beside image";

#[rustfmt::skip]
static OWN: [Extension; 12] = [
    Extension { key: "x-backup", mappings: &[VOLUME], place: "below the volume, in the section volumes:, or x-backup-all at the top of the file" },
    Extension { key: "x-standby", mappings: &[VOLUME], place: IN_VOLUME },
    Extension { key: "x-shared", mappings: &[VOLUME], place: IN_VOLUME },
    Extension { key: "x-backup-all", mappings: &[TOP], place: AT_TOP },
    Extension { key: "x-auto-update", mappings: &[TOP, SERVICE], place: AT_TOP },
    Extension { key: "x-routes", mappings: &[SERVICE], place: IN_SERVICE },
    Extension { key: "x-assets", mappings: &[SERVICE], place: IN_SERVICE },
    Extension { key: "x-allow", mappings: &[PORT], place: "in an item of ports" },
    Extension { key: "x-schedule", mappings: &[DEPLOY], place: "as deploy.x-schedule of a service" },
    Extension { key: "x-exclusive", mappings: &[DEPLOY], place: "as deploy.x-exclusive of a service" },
    Extension { key: "x-disconnect", mappings: &[DEPLOY], place: "as deploy.x-disconnect of a service" },
    Extension { key: "x-ignore-volumes", mappings: &[PLACEMENT], place: "below deploy.placement of a service" },
];

/// Words with a meaning of their own that differ from one of [`OWN`] by a single letter.
const OTHER_WORDS: [&str; 6] = [
    "assert",
    "router",
    "scheduler",
    "shard",
    "sharded",
    "shader",
];

/// Extensions of Uncloud, each with its level and with the way to get the same effect here.
#[rustfmt::skip]
const UNCLOUD: [(Place, &str, &str); 5] = [
    (Place::Top, "x-context", "choose the cluster with --context NAME"),
    (Place::Service, "x-machines", "write node.hostname==NAME in deploy.placement.constraints, or a label for several nodes"),
    (Place::Service, "x-ports", "write x-routes: [\"https://HOST -> PORT\"] for HTTP, and ports for TCP and UDP"),
    (Place::Service, "x-caddy", "write x-routes, which has redirects, headers and authentication"),
    (Place::Service, "x-pre_deploy", "make the command a service, and name it in depends_on with condition: service_completed_successfully"),
];

/// Refuses or ignores an extension that the reader of a mapping with these keys doesn't know.
pub(crate) fn check(report: &mut Report<'_>, field: &Field<'_>, keys: &Keys) {
    if let Some(cure) = limit_cure(field, keys) {
        return report.refuse_with(field, "unknown key", cure);
    }
    if let Some(own) = resembled(field) {
        if !field.node.has_anchor() {
            report.refuse_with(field, "unknown key", own.cure(keys));
        } else if keys.place != Place::Top {
            // Files keep their anchors at the top, so one below it is probably meant as a setting too.
            report.warn(field, format!("used only as an anchor; {}", own.cure(keys)));
        }
        return;
    }
    // A mapping at the top level holds an anchor.
    if let Some((place, _, cure)) = UNCLOUD.iter().find(|(_, known, _)| *known == field.key)
        && *place == keys.place
        && !(*place == Place::Top && field.is_map())
    {
        report.warn(field, format!("this key of Uncloud is ignored; {cure}"));
    }
}

/// Refuses an extension of this product that wrong indentation has made an entry of a section such as `services`. Returns true if
/// it has.
pub(crate) fn refuse_as_name(report: &mut Report<'_>, field: &Field<'_>, keys: &Keys) -> bool {
    let is_object = field.is_null() || keys.all().any(|key| field.get(key).is_some());
    let Some(own) = resembled(field).filter(|_| !is_object) else {
        return false;
    };
    let cure = format!("write {} {}", own.key, own.place);
    report.refuse_with(field, "this key is indented wrongly", cure);
    true
}

impl Extension {
    /// Returns the fix for a key that resembles this one, in a mapping with these keys.
    fn cure(&self, keys: &Keys) -> String {
        let mut mappings = self.mappings.iter();
        if mappings.any(|mapping| mapping.honoured == keys.honoured) {
            format!("did you mean {}?", self.key)
        } else {
            format!("write {} {}", self.key, self.place)
        }
    }
}

/// Returns a key without its prefix, its separators and its letter case.
fn letters(key: &str) -> String {
    let key = key.trim_start_matches("x-").to_ascii_lowercase();
    key.replace(['-', '_', '.', ' '], "")
}

/// Returns the extension of this product that a key spells, apart from separators, letter case, a plural and a typing error.
fn resembled(field: &Field<'_>) -> Option<&'static Extension> {
    let word = letters(field.key);
    if !field.key.starts_with("x-") || OTHER_WORDS.contains(&word.trim_end_matches('s')) {
        return None;
    }
    let spelled = OWN.iter().find(|own| {
        let known = letters(own.key);
        let slips_max = match known.len() {
            ..=5 => 0,
            6..=9 => 1,
            _ => 2,
        };
        [word.as_str(), word.trim_end_matches('s')]
            .iter()
            .any(|form| strsim::osa_distance(form, &known) <= slips_max)
    });
    // With our settings, even a name such as `x-backup-daily` is no key of another tool.
    let is_policy = word.contains("backup") && field.get("to").is_some();
    spelled.or_else(|| OWN.iter().find(|own| is_policy && own.key == "x-backup"))
}

/// Returns the fix for an extension that resembles a limit of clients. Ignoring it would admit everyone.
fn limit_cure(field: &Field<'_>, keys: &Keys) -> Option<String> {
    #[rustfmt::skip]
    const WORDS: [&str; 11] = ["allow", "allowed", "allowfrom", "allowedips", "allowlist", "whitelist", "deny", "auth", "basicauth", "forwardauth", "ratelimit"];
    let is_limit = |word: &str| {
        let slips = |known: &str| strsim::osa_distance(word, known);
        WORDS.iter().any(|known| slips(known) <= known.len() / 5)
    };
    let key = field.key.trim_start_matches("x-").to_ascii_lowercase();
    // Other tools have keys such as `x-allow-restart` in a service, and none in a port or a route.
    let is_strict = [PORT.honoured, ROUTE.honoured].contains(&keys.honoured);
    let has_limit = key.contains("allow") || key.split(['-', '_']).any(is_limit);
    if keys.place == Place::Top || !(is_limit(&letters(field.key)) || (is_strict && has_limit)) {
        return None;
    }
    Some(match nearest(&key, keys.honoured).filter(|_| is_strict) {
        Some(near) => format!("did you mean {near}?"),
        None => "write x-allow in an item of ports, or allow, basic_auth or forward_auth in an item of x-routes".into(),
    })
}
