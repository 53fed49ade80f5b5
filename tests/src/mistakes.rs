//! Measures the time from the start of a deploy until it has printed the cause of an everyday mistake.
//!
//! The node's first sign of each mistake comes after the start of the command, so that time is an upper bound of the delay.

use crate::shell::Shell;
use crate::web::{Client, Load};
use crate::{Lab, paths};
use anyhow::{Result, ensure};
use serde_json::{Value, json};
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::Stdio;
use std::time::{Duration, Instant};

const URL: &str = "http://notes.test/";
const APP: &str = "
import os, time, flask
app = flask.Flask('notes')
app.route('/')(lambda: eval(os.environ.get('PAGE', 'str()')))
exec(os.environ.get('FIRST', ''))
app.run(os.environ.get('HOST', '0.0.0.0'), int(os.environ.get('PORT', 5000)))";
/// Starts a worker again and again that needs more memory than its limit.
const WORKERS: &str = "
while os.fork(): os.wait(); time.sleep(1)
b'x' * 300_000_000";

fn check(path: &str) -> Value {
    json!([
        "CMD",
        "python3",
        "-c",
        format!("import urllib.request as u; u.urlopen('http://127.0.0.1:5000{path}')")
    ])
}

/// Returns each mistake's name, its service, the keys that it changes, and a text that names its cause.
fn mistakes() -> [(&'static str, &'static str, Value, &'static str); 10] {
    let with = |name: &str, value: &str| json!({"environment": {name: value}});
    let slow = json!({"environment": {"FIRST": "time.sleep(600)"}, "healthcheck": {"test": check("/"), "interval": "1s", "retries": 20}});
    let greedy = json!({"environment": {"FIRST": WORKERS}, "mem_limit": "128m", "healthcheck": {"test": check("/")}});
    let migration = json!({"command": ["-c", "raise SystemExit('column title exists already')"]});
    [
        (
            "health-check",
            "web",
            json!({"healthcheck": {"test": check("/typo")}}),
            "HTTP Error 404",
        ),
        ("memory", "web", greedy, "out of memory (limit 128 MiB)"),
        ("slow-start", "web", slow, "raise healthcheck.start_period"),
        (
            "status-500",
            "web",
            with("PAGE", "1 / 0"),
            "ZeroDivisionError",
        ),
        (
            "wrong-port",
            "web",
            with("PORT", "8000"),
            "listens on port 8000, not on 5000",
        ),
        (
            "loopback",
            "web",
            with("HOST", "127.0.0.1"),
            "listen at 0.0.0.0",
        ),
        (
            "crash",
            "web",
            with("FIRST", "import flsk"),
            "No module named 'flsk'",
        ),
        (
            "variable",
            "web",
            with("FIRST", "os.environ['DATABASE_URL']"),
            "KeyError: 'DATABASE_URL'",
        ),
        (
            "migration",
            "migrate",
            migration,
            "column title exists already",
        ),
        (
            "stop-signal",
            "web",
            json!({"init": false, "environment": {"RELEASE": "2"}}),
            "ignores SIGTERM",
        ),
    ]
}

fn write(lab: &Lab, service: &str, keys: &Value) -> Result<()> {
    let mut services = json!({
        "web": {
            "image": "flask-redis:1", "init": true, "command": ["-c", APP], "x-routes": [format!("{URL} -> 5000")],
            "depends_on": {"migrate": {"condition": "service_completed_successfully"}},
        },
        "migrate": {"image": "flask-redis:1", "command": ["-c", "pass"]},
    });
    for (key, value) in keys.as_object().into_iter().flatten() {
        services[service][key] = value.clone();
    }
    let script = format!(
        "cat >compose.yml <<'END'\n{}\nEND",
        json!({"services": services})
    );
    Shell(lab.node(1)).ok(&script).map(drop)
}

/// Returns the seconds until a deploy prints a text.
fn seconds_until(lab: &Lab, cause: &str) -> Result<f64> {
    let mut command = lab
        .node(1)
        .command("clusterctl deploy --timeout 45 -c /srv/compose.yml notes".split(' '))?;
    let (began, mut printed) = (Instant::now(), String::new());
    let mut deploy = command
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()?;
    let pipe = deploy.stderr.take().map(BufReader::new);
    let lines = pipe
        .into_iter()
        .flat_map(BufRead::lines)
        .map_while(Result::ok);
    let is_named = lines
        .inspect(|line| printed += &format!("{line}\n"))
        .any(|line| line.contains(cause));
    let seconds = began.elapsed().as_secs_f64();
    deploy.kill()?;
    deploy.wait()?;
    ensure!(is_named, "the deploy didn't print {cause:?}:\n{printed}");
    Ok(seconds)
}

/// Makes each mistake in a release of a Flask application. Returns their names, each with the seconds until its cause appeared.
pub fn make_all(bin_dir: &Path) -> Result<Vec<(&'static str, f64)>> {
    let lab = Lab::builder().nodes(1).bin_dir(bin_dir.into()).up()?;
    let node = Shell(lab.node(1));
    for image in ["busybox", "flask-redis"] {
        node.ok(&format!(
            "clusterctl image load -i '{}'",
            paths::image(image)?.display()
        ))?;
    }
    let mut times = Vec::new();
    for (name, service, keys, cause) in mistakes() {
        // The release before has the task that ignores its signal.
        write(
            &lab,
            "web",
            &json!({"init": keys["init"] != false, "stop_grace_period": "10s"}),
        )?;
        node.ok("clusterctl deploy notes")?;
        let visitor = vec![Client::new(lab.node(1).address())];
        // Only this mistake needs visitors to show.
        let load = (name == "status-500")
            .then(|| Load::start(visitor, "GET", URL, Duration::from_millis(200)));
        load.iter().try_for_each(|load| load.advance(5))?;
        write(&lab, service, &keys)?;
        times.push((name, seconds_until(&lab, cause)?));
        drop(load.map(Load::stop));
        node.ok("clusterctl stack rm notes")?;
    }
    Ok(times)
}
