//! Sends a release to machines, and installs it.

use super::all_or_errors;
use super::facts::{Facts, Machine, PackageFormat};
use super::offer::{Item, Offer, Step};
use super::payload::Payload;
use super::session::Session;
use crate::ssh::quote;
use anyhow::{Context, Result, ensure};
use std::rc::Rc;
use tokio::process::Child;

/// Held during an installation, which continues when its connection ends. The next one and the removal of files wait for it.
const LOCK: &str = "/run/clusterd-machine.lock";

/// Installs the .deb. A new server may lack the lists of the packages that it depends on.
const DEB: &str = r#"
export DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1
add() { apt-get install -qy --reinstall --no-install-recommends -o DPkg::Lock::Timeout=300 "$PWD/clusterd.deb"; }
# Lock::Timeout doesn't cover the lists, which a new server's own update holds.
update() { for _ in $(seq 60); do apt-get update -q 2>&1 | grep /var/lib/apt/lists/lock || break; sleep 5; done; }
add || { update; add; }"#;
const RPM: &str = "
if command -v dnf; then dnf install -y ./clusterd.rpm
else zypper --non-interactive install --allow-unsigned-rpm ./clusterd.rpm; fi";
/// A package doesn't start the daemon where the system's policy forbids it.
const START: &str = r#"
systemctl enable clusterd
pid=$(systemctl show --value --property MainPID clusterd)
[ "$(readlink "/proc/$pid/exe")" = "$(readlink -f "$(command -v clusterd)")" ] || restart"#;
const RESTART: &str = "restart() {
systemctl reset-failed clusterd || true
systemctl restart clusterd || { journalctl --unit clusterd --lines 10 --output cat --no-pager; false; }
}";

/// Returns the step of each machine, with the files that it needs.
///
/// # Errors
/// All reasons for which machines can't get the release.
pub async fn plan(offer: &Offer, machines: &[&Facts]) -> Result<Vec<Step<Rc<Payload>>>> {
    let steps = all_or_errors(machines.iter().map(|facts| offer.step(facts)))?;
    let mut loaded: Vec<(&Item, Rc<Payload>)> = Vec::new();
    let mut planned = Vec::new();
    for (step, facts) in steps.into_iter().zip(machines) {
        planned.push(match step {
            Step::Keep => Ok(Step::Keep),
            Step::Restart => Ok(Step::Restart),
            Step::Install(item) => {
                let payload = match loaded.iter().find(|(other, _)| *other == item) {
                    Some((_, payload)) => payload.clone(),
                    None => {
                        let own = item.clone();
                        let payload = Rc::new(
                            support::task::spawn_blocking(move || Payload::load(&own)).await??,
                        );
                        loaded.push((item, payload.clone()));
                        payload
                    }
                };
                payload.check(facts).map(|()| match payload.runs_on(facts) {
                    true => Step::Keep,
                    false => Step::Install(payload),
                })
            }
        });
    }
    all_or_errors(planned)
}

/// Files on a machine, which deletes them when this is dropped or the connection ends.
pub struct Upload {
    folder: String,
    format: Option<PackageFormat>,
    _holder: Child,
}

/// Sends the files of a step, and checks them on the machine. Nothing is installed.
pub async fn upload(machine: &Machine, step: &Step<Rc<Payload>>) -> Result<Step<Upload>> {
    match step {
        Step::Keep => Ok(Step::Keep),
        Step::Restart => Ok(Step::Restart),
        Step::Install(payload) => send(&machine.session, payload)
            .await
            .map(Step::Install)
            .with_context(|| format!("can't send clusterd to {}", machine.facts.name)),
    }
}

async fn send(session: &Session, payload: &Payload) -> Result<Upload> {
    session.line.show("sending clusterd");
    // Not in /tmp or /var/tmp, which may forbid running programs.
    let (holder, folder) = session
        .hold(&format!(
            r#"d=$(mktemp -d /var/lib/clusterd-upload.XXXXXX); trap 'flock {LOCK} rm -rf "$d"' EXIT; trap exit HUP PIPE TERM
            chmod 755 "$d"; echo "$d"; cat >/dev/null"#
        ))
        .await?;
    let folder = quote(&folder);
    for file in &payload.files {
        let (name, sum) = (file.name, &file.sum);
        let (filter, mode) = if payload.format.is_some() {
            ("cat", 644)
        } else {
            ("gzip -d", 755)
        };
        let script =
            format!("cd {folder}; {filter} >{name}; chmod {mode} {name}; sha256sum {name}");
        let found = session.send(&script, &file.data).await?;
        ensure!(
            found.starts_with(sum),
            "{name} has another checksum there; run the command again"
        );
    }
    if payload.format.is_none() {
        let script = format!("cd {folder}; ./clusterd --version; ./clusterctl --version");
        session
            .run(&script)
            .await
            .context("the programs don't run there")?;
    }
    session.line.show("clusterd is sent");
    Ok(Upload {
        folder,
        format: payload.format,
        _holder: holder,
    })
}

/// Carries out a step. Returns when the new daemon runs.
pub async fn apply(machine: &Machine, step: &Step<Upload>) -> Result<()> {
    let (status, commands) = match step {
        Step::Keep => return Ok(()),
        Step::Restart => (
            "starting clusterd",
            "systemctl enable clusterd; restart".to_owned(),
        ),
        Step::Install(upload) => {
            let commands = match upload.format {
                None => "./clusterd install".to_owned(),
                Some(PackageFormat::Deb) => format!("{DEB}{START}"),
                Some(PackageFormat::Rpm) => format!("{RPM}{START}"),
            };
            (
                "installing clusterd",
                format!("cd {}\n{commands}", upload.folder),
            )
        }
    };
    machine.session.line.show(status);
    // The output is collected first: writing to a connection that has ended would stop the installation halfway.
    let locked = quote(&format!("{RESTART}\n{commands}"));
    let script =
        format!(r#"log=$(flock -o {LOCK} sh -ec {locked} 2>&1) || {{ echo "$log" >&2; exit 1; }}"#);
    let outcome = machine.session.run(&script).await;
    outcome
        .map(drop)
        .with_context(|| format!("can't install clusterd on {}", machine.facts.name))
}

/// Adds a login with sudo to the group `clusterd`, because a context connects without sudo.
pub async fn admit_user(session: &Session) -> Result<()> {
    let Some(user) = &session.sudo_user else {
        return Ok(());
    };
    let quoted = quote(user);
    let script = format!("if getent group clusterd; then gpasswd --add {quoted} clusterd; fi");
    let outcome = session.run(&script).await;
    outcome.map(drop).with_context(|| {
        format!(
            "can't add {user} to the group clusterd on {}",
            session.destination
        )
    })
}
