//! Edits of the Compose file, as people make them. Each ends with the usual shape of the stack.

use std::{
    io::{BufRead, BufReader},
    process::Stdio,
};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::{
    actions::backup,
    checks::{Check, serving, warnings},
    clients::now_ms,
    cluster::{Cluster, clusterctl, poll},
    stack::{self, Release, Store, WEB},
};
use crate::{pipeline::Pipeline, shell::Shell};

const ROLLBACK: &str = "stack rollback shop";

/// An edit, and its reversal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Edit {
    /// Renames the database's volume, and rolls back.
    RenameVolume,
    /// Pushes the same edit, which is refused, and then a good commit.
    PushRenamedVolume,
    /// Renames the web service in a release, and rolls back.
    RenameWeb(Release),
    /// Adds a service with data in a volume without a name, renames it, and rolls back twice.
    RenameQueue,
    /// Removes a key such as `x-standby` from the database's volume, and adds it again.
    Drop(&'static str),
    /// Deploys and removes a second stack that writes the ledger's volume.
    ShareLedger,
    /// Changes the web service with `service update`, and rolls the stack back.
    UpdateByHand,
    /// Backs up and deploys while a `service run` has the ledger's volume.
    OpenCommand,
    /// Deploys a good web service together with a crashing ledger. Both return without a further command.
    HalfBadRelease,
    /// Deploys only the web service, with `x-assets`, from a file whose ledger would crash.
    DeployOnlyWeb,
    /// Uploads a good and a crashing release with a deploy token, and rolls back with it.
    Upload,
}

impl Edit {
    /// Returns all edits, in groups that are equally likely.
    pub fn groups() -> [Vec<Self>; 3] {
        [
            vec![
                Self::RenameVolume,
                Self::PushRenamedVolume,
                Self::Drop("x-standby"),
                Self::Drop("x-backup"),
            ],
            vec![
                Self::RenameWeb(Release::Good),
                Self::RenameWeb(Release::Crashing),
                Self::RenameQueue,
                Self::HalfBadRelease,
            ],
            vec![
                Self::ShareLedger,
                Self::UpdateByHand,
                Self::OpenCommand,
                Self::DeployOnlyWeb,
                Self::Upload,
            ],
        ]
    }

    /// Returns the text of the step.
    pub fn text(self) -> String {
        match self {
            Self::RenameVolume => "rename-volume".into(),
            Self::PushRenamedVolume => "push renamed-volume".into(),
            Self::RenameWeb(release) => format!("rename-web {}", release.key()),
            Self::RenameQueue => "rename-queue".into(),
            Self::Drop(key) => format!("drop {key}"),
            Self::ShareLedger => "share-ledger".into(),
            Self::UpdateByHand => "update-by-hand".into(),
            Self::OpenCommand => "open-command".into(),
            Self::Upload => "upload".into(),
            Self::DeployOnlyWeb => "deploy-only-web".into(),
            Self::HalfBadRelease => "half-bad-release".into(),
        }
    }
}

pub fn apply(cluster: &mut Cluster<'_>, edit: Edit) -> Result<()> {
    match edit {
        Edit::RenameVolume => rename_volume(cluster),
        Edit::PushRenamedVolume => push_renamed_volume(cluster),
        Edit::RenameWeb(release) => rename_web(cluster, release),
        Edit::RenameQueue => rename_queue(cluster),
        Edit::Drop(key) => {
            let line = stack::edited_release(cluster, Release::Good, |file| {
                take(&mut file["volumes"]["db"], key);
            })?;
            let word = key.trim_start_matches("x-");
            warnings::check_consent(cluster, &line, &[&Store::Db.name(), word])?;
            deploy_usual(cluster)
        }
        Edit::ShareLedger => share_ledger(cluster),
        Edit::UpdateByHand => {
            deploy_usual(cluster)?;
            cluster.insist(&format!("service update --env-add RELEASE=by-hand {WEB}"))?;
            expect_file(cluster, WEB, "/www/index.html", "by-hand")?;
            cluster.insist(ROLLBACK)?;
            expect_file(
                cluster,
                WEB,
                "/www/index.html",
                &cluster.releases.to_string(),
            )
        }
        Edit::OpenCommand => open_command(cluster),
        Edit::Upload => upload(cluster),
        Edit::DeployOnlyWeb => deploy_only_web(cluster),
        Edit::HalfBadRelease => half_bad_release(cluster),
    }
}

/// Deploys a good release of the usual shape. Before an edit, that is the release to which a rollback returns.
fn deploy_usual(cluster: &mut Cluster<'_>) -> Result<()> {
    let line = stack::next_release(cluster, Release::Good)?;
    cluster.insist(&line).map(drop)
}

/// Uses a second stack, because the ledger mounts a path of its node, which a token may not.
fn upload(cluster: &mut Cluster<'_>) -> Result<()> {
    let pipeline = Pipeline::create(Shell(cluster.entry()), "pages", "--allow image:busybox")?;
    for version in ["first", "second"] {
        pipeline.ok(&upload_script(&format!(
            "echo {version} >/version; exec sleep 9999"
        )))?;
        expect_file(cluster, "pages_app", "/version", version)?;
    }
    pipeline.ok("ask rollback -X POST")?;
    pipeline.refused(&upload_script("exit 1"), 422, "has failed")?;
    expect_file(cluster, "pages_app", "/version", "first")?;
    for line in [
        "user rm ci",
        "stack rm pages",
        "cluster update --dashboard none",
    ] {
        cluster.insist(line)?;
    }
    Ok(())
}

fn upload_script(command: &str) -> String {
    let app =
        json!({"image": "busybox:1", "command": ["sh", "-c", command], "stop_signal": "SIGKILL"});
    let file = json!({"services": {"app": app}});
    format!(
        "mkdir -p pages; echo '{file}' >pages/compose.yml; tar c -C pages . | send '' --retry 5"
    )
}

fn take(section: &mut Value, key: &str) -> Value {
    let taken = section.as_object_mut().and_then(|it| it.remove(key));
    taken.unwrap_or_default()
}

/// Gives the database's volume another key.
fn rename_db(file: &mut Value, key: &str) {
    file["volumes"][key] = take(&mut file["volumes"], "db");
    file["services"]["db"]["volumes"] = json!([format!("{key}:/var/lib/postgresql")]);
}

fn rename_volume(cluster: &mut Cluster<'_>) -> Result<()> {
    deploy_usual(cluster)?;
    let (key, name) = (format!("rows{}", cluster.releases), Store::Db.name());
    let renamed = format!("shop_{key}");
    let line = stack::edited_release(cluster, Release::Good, |file| rename_db(file, &key))?;
    let began_ms = now_ms();
    warnings::check_consent(cluster, &line, &[&format!("stays in volume {name}")])?;
    serving::check(cluster)?;
    warnings::check_consent(cluster, ROLLBACK, &[&format!("stays in volume {renamed}")])?;
    // The other volume has these writes.
    let meanwhile = began_ms..=now_ms();
    (cluster.clients.record(&name).acknowledged).retain(|_, at_ms| !meanwhile.contains(at_ms));
    (cluster.clients.record(&name).ledger).retain(|own| !meanwhile.contains(&own.confirmed_ms));
    cluster.insist(&format!("volume rm {renamed}")).map(drop)
}

fn push_renamed_volume(cluster: &mut Cluster<'_>) -> Result<()> {
    stack::edited_release(cluster, Release::Good, |file| rename_db(file, "rows"))?;
    let line = stack::push_file(cluster, "rename the volume")?;
    let output = cluster.attempt(&line)?;
    let said = format!("{}{}", output.stdout, output.stderr);
    if output.success() || !said.contains(&format!("stays in volume {}", Store::Db.name())) {
        return Check::Warnings.fail(format!("the commit was not refused for its data: {said}"));
    }
    let line = stack::push(cluster, Release::Good)?;
    cluster.insist(&line).map(drop)
}

fn rename_web(cluster: &mut Cluster<'_>, release: Release) -> Result<()> {
    deploy_usual(cluster)?;
    serving::check(cluster)?;
    let failed = cluster.clients.record(WEB).failed;
    let line = stack::edited_release(cluster, release, |file| {
        file["services"]["site"] = take(&mut file["services"], "web");
    })?;
    if release == Release::Good {
        cluster.insist(&line)?;
        wait_for_removal(cluster, WEB)?;
    } else {
        cluster.attempt(&line)?;
    }
    serving::check(cluster)?;
    cluster.insist(ROLLBACK)?;
    wait_for_removal(cluster, "shop_site")?;
    serving::check(cluster)?;
    match cluster.clients.record(WEB).failed - failed {
        0 => Ok(()),
        count => Check::Serving.fail(format!(
            "{count} requests have failed during the rename of {WEB}"
        )),
    }
}

fn half_bad_release(cluster: &mut Cluster<'_>) -> Result<()> {
    deploy_usual(cluster)?;
    let working = cluster.releases.to_string();
    let line = stack::next_release(cluster, Release::CrashingStore)?;
    if cluster.attempt(&line)?.success() {
        return Check::Edits.fail("a release with a crashing ledger has succeeded".into());
    }
    expect_file(cluster, WEB, "/www/index.html", &working)?;
    if !serving::check(cluster)? {
        return Check::Serving.fail("a service is down after the stack has returned".into());
    }

    // Pipelines roll back after each failed deploy. That must not go further back.
    cluster.insist(ROLLBACK)?;
    expect_file(cluster, WEB, "/www/index.html", &working)
}

fn deploy_only_web(cluster: &mut Cluster<'_>) -> Result<()> {
    deploy_usual(cluster)?;
    let line = stack::edited_release(cluster, Release::CrashingStore, |file| {
        file["services"]["web"]["x-assets"] = "/etc".into();
    })?;
    cluster.insist(&format!("{line} --only web"))?;
    expect_file(
        cluster,
        WEB,
        "/www/index.html",
        &cluster.releases.to_string(),
    )
}

fn rename_queue(cluster: &mut Cluster<'_>) -> Result<()> {
    const QUEUE: &str = "shop_queue";
    let deploy_as = |cluster: &mut Cluster<'_>, key: &str| {
        let line = stack::edited_release(cluster, Release::Good, |file| {
            file["services"][key] = idle_service("/data");
        })?;
        cluster.insist(&line)
    };
    deploy_usual(cluster)?;
    deploy_as(cluster, "queue")?;
    cluster.insist(&format!("exec {QUEUE} cp /etc/hostname /data/job"))?;
    let job = cluster
        .insist(&format!("exec {QUEUE} cat /data/job"))?
        .stdout;
    warnings::check_note(&deploy_as(cluster, "broker")?, &[QUEUE, "set aside"])?;
    wait_for_removal(cluster, QUEUE)?;
    cluster.insist(ROLLBACK)?;
    expect_file(cluster, QUEUE, "/data/job", job.trim())?;
    warnings::check_note(&cluster.insist(ROLLBACK)?, &[QUEUE, "set aside"])?;
    wait_for_removal(cluster, QUEUE)?;
    let aside = poll("the queue's files are set aside", || {
        let names = clusterctl(cluster.entry(), &format!("volume ls -q -f name={QUEUE}"))?;
        Ok(names
            .stdout
            .lines()
            .next()
            .context("none is listed")?
            .to_owned())
    });
    let aside = Check::Edits.require(aside)?;
    cluster.insist(&format!("volume rm {aside}")).map(drop)
}

fn share_ledger(cluster: &mut Cluster<'_>) -> Result<()> {
    let file = json!({
        "services": {"editor": idle_service("ledger:/data")},
        "volumes": {"ledger": {"external": true, "name": Store::Ledger.name()}},
    });
    let file = stack::write(cluster, "tools.yml", &file.to_string())?;
    cluster.insist(&format!("deploy -c {} tools", file.display()))?;
    cluster.insist("exec tools_editor cp /etc/hostname /data/note")?;
    let note = cluster.insist("exec tools_editor cat /data/note")?.stdout;
    cluster.insist("stack rm tools")?;
    wait_for_removal(cluster, "tools_editor")?;
    expect_file(cluster, &Store::Ledger.name(), "/data/note", note.trim())
}

fn open_command(cluster: &mut Cluster<'_>) -> Result<()> {
    // The ledger's entrypoint runs Python. The time limit ends a command whose input is never closed.
    let script = "import select; print('open', flush=True); select.select([0], [], [], 300)";
    let name = Store::Ledger.name();
    let words = [
        "timeout",
        "330",
        "clusterctl",
        "service",
        "run",
        &name,
        "--",
        script,
    ];
    let mut command = cluster.entry().command(words)?;
    let mut console = command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()?;
    let mut meanwhile = || {
        let mut first = String::new();
        BufReader::new(console.stdout.as_mut().context("no output")?).read_line(&mut first)?;
        ensure!(first.trim() == "open", "the command has not started");
        cluster.ok(&backup(Store::Ledger))?;
        let line = stack::next_release(cluster, Release::Good)?;
        cluster.ok(&line)?;
        ensure!(console.try_wait()?.is_none(), "the command has ended early");
        Ok(())
    };
    let result = meanwhile();
    // This closes the input first.
    let status = console.wait()?;
    Check::Edits.require(result)?;
    match status.success() {
        true => Ok(()),
        false => Check::Edits.fail(format!("the open command has failed ({status})")),
    }
}

fn idle_service(volume: &str) -> Value {
    json!({"image": "busybox:1", "command": ["sleep", "1000"], "stop_signal": "SIGKILL", "volumes": [volume]})
}

fn expect_file(cluster: &Cluster<'_>, service: &str, path: &str, content: &str) -> Result<()> {
    Check::Edits.require(poll(&format!("{service} has {content} in {path}"), || {
        let found =
            clusterctl(cluster.entry(), &format!("exec {service} cat {path}"))?.checked()?;
        ensure!(found.stdout.trim() == content, "found {}", found.stdout);
        Ok(())
    }))
}

fn wait_for_removal(cluster: &Cluster<'_>, service: &str) -> Result<()> {
    Check::Edits.require(poll(&format!("{service} is removed"), || {
        let listed = clusterctl(cluster.entry(), "service ls")?.checked()?;
        ensure!(
            !listed.stdout.split_whitespace().any(|word| word == service),
            "it is listed"
        );
        Ok(())
    }))
}
