//! Rows `edit-*`: from a changed line of a Flask application to its page, with one replica, `build:`, no init and no health check.
//!
//! `edit-backup` adds a migration and a restore point of 1 GB, which `edit-archive` takes from the log.
//! Before each of their edits, transactions change the large table. `edit-docker` has the peers.
//! `edit-examples` does the same for the routed applications in `docs/examples`.

mod examples;

use super::postgres::{SIZE_COMMAND, checked_megabytes};
use super::volumes::{Samples, sh};
use super::{System, checks::checked_count, docker::seconds, figure::Figure, swarm::Swarm};
use anyhow::{Context, Result, anyhow};
use cluster_tests::{Lab, paths, s3, wait_for, web::Client};
use serde_json::{Value, json};
use std::path::Path;
use std::time::{Duration, Instant};
use std::{fs, thread};

const URL: &str = "http://notes.test/";
const EDITS: usize = 5;
const PAUSE: Duration = Duration::from_millis(20);
/// Longest wait for the new page after the command's end.
const PAGE_LIMIT: Duration = Duration::from_secs(60);
const DOCKERFILE: &str = r#"FROM flask-redis:1
WORKDIR /dependencies
RUN ["python3", "-c", "import os\nfor n in range(5000): open(str(n), 'w').write(os.urandom(20000).hex())"]
WORKDIR /app
COPY . .
CMD ["app.py", "5000"]"#;

/// Changes each large file of the database, so that a backup has to read it.
const TRANSACTIONS: &str = "clusterctl exec notes_db sh -ec 'pgbench -U postgres -nt 100 postgres; psql -U postgres -c checkpoint'";

fn project() -> Value {
    json!({
        "services": {
            "web": {"build": "."},
            "db": {
                "image": "postgres:15", "environment": ["POSTGRES_HOST_AUTH_METHOD=trust"], "volumes": ["db:/var/lib/postgresql/data"],
                "healthcheck": {"test": "pg_isready -h 127.0.0.1", "start_period": "2m"},
            },
        },
        "volumes": {"db": {}},
    })
}

/// The project's folder on the first node of a lab.
struct Site<'a>(&'a Lab);

impl Site<'_> {
    fn sh(&self, script: &str) -> Result<String> {
        sh(
            self.0,
            self.0.node(1),
            &format!("export DOCKER_CONFIG=$PWD; cd notes; {script}"),
        )
    }

    /// Writes the project, and loads its images with a client.
    fn write(&self, client: &str, file: &Value) -> Result<()> {
        let dir = self.0.record().dir()?.join("notes");
        fs::create_dir_all(&dir)?;
        fs::write(dir.join("Dockerfile"), DOCKERFILE)?;
        fs::write(dir.join("app.py"), include_str!("edit.py"))?;
        fs::write(dir.join("compose.yml"), file.to_string())?;
        for image in ["flask-redis", "postgres"] {
            self.sh(&format!(
                "{client} image load -i '{}'",
                paths::image(image)?.display()
            ))?;
        }
        Ok(())
    }

    /// Changes the line and runs a command several times, while a client asks for the page.
    fn edit(&self, row: &str, file: &str, command: &str, samples: &mut Samples) -> Result<()> {
        self.edit_after("true", row, file, command, samples)
    }

    /// Does the same as [`Self::edit`], and runs the script `before` ahead of each edit.
    fn edit_after(
        &self,
        before: &str,
        row: &str,
        file: &str,
        command: &str,
        samples: &mut Samples,
    ) -> Result<()> {
        let client = Client::new(self.0.node(1).address());
        wait_for("the page", PAGE_LIMIT, || page(&client).map(|_| true))?;
        for version in (1..=EDITS).map(|number| format!("version-{row}-{number}")) {
            self.sh(&format!(
                "{before}; sed -i 's/version-[-a-z0-9]*/{version}/' {file}; sync"
            ))?;
            let (began, mut live, mut longest, mut failed) =
                (Instant::now(), None, Duration::ZERO, 0);
            let mut answered = 0;
            let ended = thread::scope(|scope| {
                let deploy = scope.spawn(|| {
                    self.sh(&format!("export VERSION={version}; {command}"))
                        .map(|_| began.elapsed())
                });
                let (mut asked, mut running) = (began, began);
                while !deploy.is_finished() || live.is_none() && running.elapsed() < PAGE_LIMIT {
                    match page(&client) {
                        Ok(page) => {
                            answered += 1;
                            live = live.or(page.contains(&version).then(|| began.elapsed()));
                            // The wait includes the failed attempts before a success.
                            (longest, asked) =
                                (longest.max(asked.elapsed()), Instant::now() + PAUSE);
                        }
                        Err(_) => failed += 1,
                    }
                    if !deploy.is_finished() {
                        running = Instant::now();
                    }
                    thread::sleep(PAUSE);
                }
                deploy
                    .join()
                    .map_err(|_| anyhow!("the deploy has panicked"))
            })??;
            samples.add(vec![
                (
                    format!("{row}-live"),
                    "s",
                    live.context("the new page was never served")?.as_secs_f64(),
                ),
                (format!("{row}-command"), "s", ended.as_secs_f64()),
                (format!("{row}-longest-wait"), "s", longest.as_secs_f64()),
                (format!("{row}-answered"), "requests", answered.into()),
                (format!("{row}-failed"), "requests", failed.into()),
            ]);
        }
        Ok(())
    }
}

/// Returns the home page.
fn page(client: &Client) -> Result<String> {
    Ok(client.get(URL)?.with_status(200)?.body)
}

pub fn measure(bin_dir: &Path, row: &str) -> Result<Vec<Figure>> {
    let mut samples = Samples::default();
    match row {
        "edit-docker" => peers(bin_dir, &mut samples)?,
        "edit-examples" => examples::measure(bin_dir, &mut samples)?,
        _ => ours(bin_dir, row, &mut samples)?,
    }
    Ok(samples.figures())
}

fn ours(bin_dir: &Path, row: &str, samples: &mut Samples) -> Result<()> {
    let lab = Lab::builder().nodes(1).bin_dir(bin_dir.into()).up()?;
    let (site, mut file) = (Site(&lab), project());
    file["services"]["web"]["x-routes"] = json!([format!("{URL} -> 5000")]);
    site.write("clusterctl", &file)?;
    site.sh("clusterctl deploy")?;
    samples.add(vec![(
        "edit-dependencies".into(),
        "MB",
        checked_dependencies(&site)?,
    )]);
    let mut before = "true";
    if row != "edit-plain" {
        before = TRANSACTIONS;
        site.sh("clusterctl exec notes_db sh -ec 'pgbench -U postgres -qis 64 postgres; psql -U postgres -c checkpoint'
            CLUSTERCTL_PASSPHRASE=only-for-this-bench clusterctl repository create bench /srv/backups")?;
        let size = site.sh(&format!("clusterctl exec notes_db {SIZE_COMMAND}"))?;
        samples.add(vec![(
            format!("{row}-database"),
            "MB",
            checked_megabytes(&size, 64)?,
        )]);
        file["services"]["migrate"] = json!({"build": ".", "command": ["app.py", "migrate"]});
        file["services"]["web"]["depends_on"] =
            json!({"migrate": {"condition": "service_completed_successfully"}});
        let backup = &mut file["volumes"]["db"]["x-backup"];
        *backup = json!({"to": "bench", "schedule": "0 0 29 2 *", "max_pause": "1m", "before_release": true});
        let mut sign = " ago";
        if row == "edit-archive" {
            (backup["point_in_time"], sign) = (json!("1d"), "and its log");
        }
        site.write("clusterctl", &file)?;
        site.sh(&format!(
            "clusterctl deploy; until clusterctl volume ls | grep '{sign}'; do sleep 1; done"
        ))?;
    }
    site.edit_after(before, row, "app.py", "clusterctl deploy", samples)?;
    if row == "edit-backup" {
        restic_backups(&site, samples)?;
    }
    for _ in 0..EDITS {
        let floor = site.sh("clusterctl exec notes_web python3 app.py floor")?;
        samples.add(vec![("edit-floor".into(), "s", floor.trim().parse()?)]);
    }
    Ok(())
}

/// Returns the megabytes of the image's dependencies. Fails unless the Dockerfile has written all of them.
fn checked_dependencies(site: &Site<'_>) -> Result<f64> {
    let program =
        r#"import os; print(sum(file.stat().st_size for file in os.scandir("/dependencies")))"#;
    let bytes = site.sh(&format!("clusterctl exec notes_web python3 -c '{program}'"))?;
    Ok(checked_count("bytes of dependencies", bytes.trim().parse()?, 200_000_000)? / 1e6)
}

/// Measures restic's backups of the database after its first one, with the same changes in between.
fn restic_backups(site: &Site<'_>, samples: &mut Samples) -> Result<()> {
    let restic = format!(
        "RESTIC_PASSWORD=only-for-this-bench '{}' --quiet --cache-dir /srv/cache --repo /srv/restic",
        s3::tool("restic")?.display()
    );
    let backup = format!("{restic} backup /var/lib/clusterd/volumes/notes_db/_data");
    site.sh(&format!("{restic} init; {backup}"))?;
    for _ in 0..EDITS {
        site.sh(&format!("{TRANSACTIONS}; sync"))?;
        samples.add(vec![(
            "edit-backup-restic".into(),
            "s",
            seconds(|| site.sh(&backup))?,
        )]);
    }
    Ok(())
}

/// Measures Compose and Swarm on the first of the peer's nodes. They have no proxy, so the application publishes its port.
fn peers(bin_dir: &Path, samples: &mut Samples) -> Result<()> {
    let swarm = Swarm::up(bin_dir.into())?;
    let (site, mut file) = (Site(swarm.lab()), project());
    let docker = "docker -H unix:///run/docker/docker.sock";
    std::os::unix::fs::symlink(
        paths::docker_plugins()?,
        site.0.record().dir()?.join("cli-plugins"),
    )?;
    file["services"]["web"]["ports"] = json!([{"target": 5000, "published": 80, "mode": "host"}]);
    site.write(docker, &file)?;
    let up = format!("{docker} compose up -d --build");
    site.sh(&up)?;
    site.edit("edit-compose", "app.py", &up, samples)?;
    site.sh(&format!("{docker} compose down"))?;

    file["version"] = json!("3.8");
    file["services"]["web"]["image"] = json!("notes:${VERSION:-first}");
    for name in ["web", "db"] {
        file["services"][name]["deploy"] = json!({"endpoint_mode": "dnsrr", "placement": {"constraints": ["node.hostname==node1"]}});
    }
    site.write(docker, &file)?;
    site.sh(&format!(
        "{docker} compose build; {docker} stack deploy --resolve-image never -c compose.yml notes"
    ))?;
    let update = format!(
        "{docker} compose build; {docker} service update -q --no-resolve-image --image notes:$VERSION notes_web"
    );
    site.edit("edit-swarm", "app.py", &update, samples)
}
