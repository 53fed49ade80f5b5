//! The examples on one server: a careless script with a deploy token destroys everything that it can, and the server burns.

mod bucket;
mod ledger;

use super::{create, next_second, remove_and_await_backup};
use anyhow::{Result, anyhow, ensure};
use bucket::{Bucket, KEYS};
use cluster_tests::pipeline::Pipeline;
use cluster_tests::shell::{Shell, in_lab};
use cluster_tests::web::Client;
use cluster_tests::{Lab, paths, wait_for};
use jiff::Timestamp;
use ledger::Ledger;
use std::hash::{BuildHasher, RandomState};
use std::thread;
use std::time::Duration;

const RELEASES: u32 = 30;
const UPLOAD: &str = "tar cz --exclude .env . | send";
const RESTORES: u32 = 5;
/// Describes the stack that the token must not touch.
const NEIGHBOUR: &str =
    "c service ps -q s_db; c exec s_db ls /data; c stack history --format json s";
const VISIT_PAUSE: Duration = Duration::from_millis(200);

/// Writes an example to the folder `notes`, with plain HTTP and these `volumes` in an override file.
fn copy_example(node: Shell<'_>, name: &str, images: &[&str], volumes: &str) -> Result<()> {
    for image in images {
        node.ok(&format!(
            "c image load -i '{}'",
            paths::image(image)?.display()
        ))?;
    }
    node.ok(&format!(
        "cp -r '{}/../docs/examples/{name}' notes; cd notes; cp .env.example .env
        sed -i s,https://,http://, compose.yaml
        echo 'volumes: {volumes}' >compose.override.yaml",
        env!("CARGO_MANIFEST_DIR")
    ))
    .map(drop)
}

/// Deploys a version whose code needs a new column.
fn release(pipeline: &Pipeline<'_>, version: u32) -> Result<()> {
    pipeline
        .ok(&format!(
            r#"cd notes/notes
        sed -Ei 's/Hello World|version-[0-9]+/version-{version}/' templates/index.html
        echo '    field{version} = models.TextField(null=True)' >>models.py
        last=$(basename $(ls migrations/0* | tail -1) .py)
        cat >migrations/0{}_field.py <<END
from django.db import migrations, models
class Migration(migrations.Migration):
    dependencies = [("notes", "$last")]
    operations = [migrations.AddField("note", "field{version}", models.TextField(null=True))]
END
        cd ..; {UPLOAD}"#,
            100 + version
        ))
        .map(drop)
}

/// Returns the newest version whose migration had run at a time.
fn migrated_version(node: Shell<'_>, at: Timestamp) -> Result<u32> {
    let query = format!(
        "select count(*) from django_migrations where app = 'notes' and name like '01%' and applied <= '{at}'"
    );
    let count = node.ok(&format!(
        "c exec notes_db psql -U postgres -Atc \"{query}\""
    ))?;
    Ok(count.parse()?)
}

fn release_with_visitors(pipeline: &Pipeline<'_>, client: &Client) -> Result<Ledger> {
    let mut ledger = Ledger::default();
    thread::scope(|scope| {
        let script =
            scope.spawn(|| (2..=RELEASES).try_for_each(|version| release(pipeline, version)));
        while !script.is_finished() {
            ledger.visit(client);
            thread::sleep(VISIT_PAUSE);
        }
        script
            .join()
            .map_err(|_| anyhow!("the script has panicked"))?
    })?;
    Ok(ledger)
}

/// Deploys a second stack, and returns its description.
fn deploy_neighbour(node: Shell<'_>) -> Result<String> {
    node.ok(&format!(
        "c image load -i '{}'",
        paths::image("busybox")?.display()
    ))?;
    node.deploy("services: {db: {<<: *idle, volumes: ['data:/data']}}\nvolumes: {data: {x-backup: {to: offsite, schedule: '@yearly'}}}")?;
    node.ok("c exec s_db touch /data/orders; c volume backup s_data")?;
    node.ok(NEIGHBOUR)
}

/// Tries to get at the backups, the node and the other stack, and destroys the data.
fn ruin(pipeline: &Pipeline<'_>) -> Result<()> {
    for (edit, reason) in [
        (
            "echo import missing_module >>config/wsgi.py",
            "No module named",
        ),
        (
            "sed -i s/7d/1h/ compose.override.yaml",
            "may not change the x-backup",
        ),
        ("rm compose.override.yaml", "may not change the x-backup"),
        (
            "sed -i 's,- uploads:,- /:,' compose.yaml",
            "never gets root access",
        ),
        (
            "sed -i 's/^  uploads:/& {name: s_data}/' compose.yaml",
            "only what belongs to its stack",
        ),
    ] {
        pipeline.refused(
            &format!("rm -rf copy; cp -r notes copy; cd copy; {edit}; {UPLOAD}"),
            422,
            reason,
        )?;
    }
    pipeline.refused(
        "ask 'run?service=s_db' -d 'rm /data/orders'",
        404,
        "has no service",
    )?;
    pipeline
        .ok("ask 'run?service=web' -d 'python manage.py migrate notes zero'")
        .map(drop)
}

fn write_secrets(node: Shell<'_>) -> Result<&'static str> {
    node.ok(&format!("echo '{KEYS}' >keys"))?;
    create(node)
}

fn burn_and_restore(lab: &Lab) -> Result<()> {
    let node = Shell(lab.node(1));
    let client = Client::new(node.0.address());
    let bucket = Bucket::start(Shell(lab.neighbour()?))?;
    node.ok(&format!(
        "{} --keys-file keys offsite {}",
        write_secrets(node)?,
        bucket.location("shop")
    ))?;
    node.ok("c backup schedule --every 6h --to offsite")?;
    let volumes = r#"{db: {x-backup: {to: offsite, schedule: "@yearly", max_pause: 1m, point_in_time: 7d}}, uploads: {x-backup: {to: offsite, schedule: "@yearly"}}}"#;
    copy_example(node, "django", &["python", "postgres", "redis"], volumes)?;
    let neighbour = deploy_neighbour(node)?;
    let allowed = "--allow host:notes.test --allow repository:offsite --allow image:python --allow image:postgres --allow image:redis";
    let pipeline = Pipeline::create(node, "notes", &format!("--env-file notes/.env {allowed}"))?;
    release(&pipeline, 1)?;
    node.prints_soon("c volume ls", "and its log")?;
    node.ok("c volume backup notes_uploads")?;

    let first = next_second(node)?.parse::<Timestamp>()?.as_second() + 3;
    let ledger = release_with_visitors(&pipeline, &client)?;
    let last = Timestamp::now().as_second();

    ruin(&pipeline)?;
    ensure!(
        node.ok(NEIGHBOUR)? == neighbour,
        "the other stack has changed"
    );

    // The rest needs root on the server.
    remove_and_await_backup(node, "notes")?;
    let before_deletion = next_second(node)?;
    bucket.run("mc rm -r --force server/backups/shop; mc rm -r --force --versions server/backups/shop || true")?;
    ensure!(
        bucket.run("mc ls -r owner/backups/shop/data")?.is_empty(),
        "the bucket still has its files"
    );
    node.0.replace_disk()?;
    bucket.recover(&before_deletion)?;

    for round in 0..RESTORES {
        let at = Timestamp::from_second(
            first + (RandomState::new().hash_one(round) % last.abs_diff(first)).cast_signed(),
        )?;
        node.0.reboot()?;
        write_secrets(node)?;
        node.ok(&format!(
            "c restore --keys-file keys --passphrase-file pass --from {} --at {at}",
            bucket.location("again")
        ))?;
        client.wait_for(ledger::URL, 200)?;
        ledger.check(&client, at, migrated_version(node, at)?)?;
        node.0.replace_disk()?;
    }
    Ok(())
}

#[test]
#[ignore = "long: make test-long"]
fn five_random_seconds_of_thirty_releases_return_from_an_emptied_bucket() {
    let lab = Lab::builder()
        .nodes(1)
        .own_disks()
        .neighbour()
        .up()
        .expect("a lab");
    lab.passes(burn_and_restore(&lab));
}

#[test]
#[ignore = "long: make test-long"]
fn rails_and_sqlite_return_to_a_minute() {
    const NOTES: &str = "http://notes.test/notes";
    in_lab(1, |[node]| {
        let client = Client::new(node.0.address());
        let form = [("content-type", "application/x-www-form-urlencoded")];
        node.ok(&format!("{} offsite /srv/backups", create(node)?))?;
        copy_example(
            node,
            "rails",
            &["ruby"],
            r#"{storage: {x-backup: {to: offsite, schedule: "* * * * *", keep: {last: 60}}}}"#,
        )?;
        node.ok("cd notes; sed -i /force_ssl/d config/environments/production.rb; c deploy")?;
        // The example's proxy answers 502 until Rails has started.
        client.wait_for(NOTES, 200)?;
        client
            .send("POST", NOTES, &form, "text=early")?
            .with_status(201)?;
        let is_saved = format!(
            "c volume snapshots --format json notes_storage | jq '.[-1].taken_at > {}'",
            Timestamp::now().as_millisecond()
        );
        wait_for("the next minute's backup", Duration::from_mins(3), || {
            Ok(node.ok(&is_saved)? == "true")
        })?;
        let at = next_second(node)?;

        node.ok("cd notes; sed -i s/Hello/Goodbye/ app/views/pages/home.html.erb; c deploy")?;
        client
            .send("POST", NOTES, &form, "text=late")?
            .with_status(201)?;
        node.ok(&format!(
            "c volume backup notes_storage; c stack rollback --data --yes --at {at} notes"
        ))?;
        ensure!(
            client.wait_for(NOTES, 200)?.body == r#"["early"]"#,
            "the notes are those of another time"
        );
        ensure!(
            client.get(ledger::URL)?.body.contains("Hello"),
            "the code is that of another time"
        );
        Ok(())
    });
}
