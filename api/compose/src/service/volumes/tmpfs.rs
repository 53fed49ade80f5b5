//! `tmpfs:`, files in memory: `/run` or `/tmp:size=64m,mode=1777`.

use super::{add, check_target};
use crate::field::{Field, Report};
use crate::keys;
use api::model::{Mount, MountOptions, MountSource};
use api::yaml::shorten;

/// Options without a value.
const FLAGS: [&str; 16] = [
    "defaults",
    "exec",
    "noexec",
    "suid",
    "nosuid",
    "dev",
    "nodev",
    "sync",
    "async",
    "atime",
    "noatime",
    "diratime",
    "nodiratime",
    "relatime",
    "norelatime",
    "strictatime",
];
/// Options with a number.
const NUMBERS: [&str; 5] = ["mode", "uid", "gid", "nr_inodes", "nr_blocks"];

/// Reads one path, or a list of them.
pub(in crate::service) fn read(field: &Field<'_>, report: &mut Report<'_>) -> Vec<Mount> {
    let mut mounts = Vec::new();
    for (item, text) in field.strings(report, "a path such as /tmp, or a list") {
        let (target, options) = text.split_once(':').unwrap_or((&text, ""));
        let mut read_only = false;
        let mut kept = Vec::new();
        for option in options.split(',').filter(|option| !option.is_empty()) {
            match option {
                "ro" => read_only = true,
                "rw" => read_only = false,
                _ if is_known(option) => kept.push(option.to_owned()),
                _ => {
                    let problem = format!("unknown option {:?}", shorten(option));
                    let name = option.split('=').next().unwrap_or_default();
                    let known = FLAGS.iter().chain(&NUMBERS).chain(&["size"]);
                    match keys::nearest(name, known) {
                        Some(near) if near != name => {
                            report.refuse_with(&item, problem, format!("did you mean {near}?"));
                        }
                        _ => report.refuse_with(
                            &item,
                            problem,
                            "write options such as size=64m,mode=1777",
                        ),
                    }
                }
            }
        }
        if let Some(target) = check_target(&item, target, report) {
            let mount = Mount {
                source: MountSource::Tmpfs(kept),
                target,
                read_only,
                options: MountOptions::default(),
            };
            add(report, &item, &mut mounts, vec![mount]);
        }
    }
    mounts
}

fn is_known(option: &str) -> bool {
    match option.split_once('=') {
        Some(("size", size)) => {
            let percent = size.strip_suffix('%').map(|n| n.parse::<u8>().is_ok());
            percent.unwrap_or_else(|| api::syntax::size::bytes(size).is_some())
        }
        Some((name, value)) => {
            let digits = !value.is_empty() && value.bytes().all(|b| b.is_ascii_digit());
            NUMBERS.contains(&name) && digits
        }
        None => FLAGS.contains(&option),
    }
}
