//! A careless script ruins the site of the production guide, and a server burns. The guide's commands undo all of it.

use crate::reader::{CURL, Reader};
use crate::shared::{LIMIT, contains, same};
use anyhow::{Result, ensure};
use cluster_tests::capture::Capture;
use cluster_tests::machines::{Client, Machines};
use cluster_tests::wait_for;
use std::sync::Mutex;
use std::thread;
use std::time::{Duration, UNIX_EPOCH};

/// Start of each row.
const MARKER: &str = "confidential-row-";
/// Edits whose releases fail: a broken migration, a crash, and a page that raises an error.
const BAD_EDITS: [&str; 3] = [
    "s/create table/create tabel/",
    "s/^app = /application = /; s/^@app/@application/",
    "s/select text/select txet/",
];

/// One attempt of the client to add a row. The times are Unix times.
struct Entry {
    row: String,
    sent: Duration,
    confirmed: Option<Duration>,
}

type Ledger = Mutex<Vec<Entry>>;

#[test]
fn the_release_and_the_data_of_a_named_second_return_after_every_mistake_and_a_fire() {
    let machines = Machines::up(4).expect("machines");
    machines.passes(scenario(&machines));
}

fn scenario(machines: &Machines) -> Result<()> {
    let (mut reader, client) = (Reader::new(machines)?, machines.client());
    reader.first_day()?;
    reader.follows("Grow to three")?;
    reader.point_to(&[1, 2, 3])?;
    let (burnt, capture) = (
        reader.database_machine()?,
        Capture::start(machines.lab(), &[MARKER])?,
    );

    let ledger = Ledger::default();
    let second = thread::scope(|scope| {
        let script = scope.spawn(|| ruin(&mut reader, client, &ledger));
        for number in (0..).take_while(|_| !script.is_finished()) {
            let (row, sent) = (format!("{MARKER}{number}"), UNIX_EPOCH.elapsed()?);
            let is_saved = client.run(&format!("{CURL} -d text={row}"))?.success();
            let confirmed = is_saved.then_some(UNIX_EPOCH.elapsed()?);
            ledger.lock().expect("no panic").push(Entry {
                row,
                sent,
                confirmed,
            });
            thread::sleep(Duration::from_millis(100));
        }
        script.join().expect("no panic")
    })?;

    // The machine is never started again, so its disk and its bin are gone. So is the folder with the good version.
    machines.machine(burnt).power_off()?;
    client.ok("rm notes/app.py")?;
    reader.awaits("clusterctl node ls --format json", "\"down\"")?;
    reader.own.push(("node2".into(), format!("node{burnt}")));
    reader.runs("Lose a server")?;
    reader.runs("Undo a mistake")?;
    reader.point_to(&[4])?;
    reader.awaits(CURL, MARKER)?;

    let page = client.ok(CURL)?;
    let (lines, ledger) = (Vec::from_iter(page.lines()), ledger.into_inner()?);
    same(lines[0], "Good notes")?;
    for Entry {
        row,
        sent,
        confirmed,
    } in &ledger
    {
        match lines.contains(&row.as_str()) {
            true => ensure!(*sent <= second, "{row} is from after the named second"),
            false => ensure!(confirmed.is_none_or(|at| at > second), "{row} is lost"),
        }
    }
    println!(
        "{} of {} attempted rows are from before the named second",
        lines.len() - 1,
        ledger.len()
    );
    client.ok(&format!("{CURL} -d text=again"))?;
    reader.awaits("clusterctl volume snapshots notes_db", "to now")?;

    let counts = capture.take();
    ensure!(counts.all > 1_000 && counts.marked == 0, "{counts:?}");
    let search = format!(
        "grep -rl {MARKER} '{}'",
        reader.bucket.folder("notes").display()
    );
    ensure!(
        client.run(&search)?.code() == 1,
        "the bucket has rows in clear"
    );
    // The capture does find a row that travels in clear.
    let other = machines.machine(burnt % 3 + 1).address();
    machines
        .machine(4)
        .ok(&format!("bash -c 'echo {MARKER} >/dev/udp/{other}/9'"))?;
    wait_for("the capture has the clear row", LIMIT, || {
        Ok(capture.take().marked > 0)
    })
}

/// Runs the careless script. Returns a second after its failed releases, and before it destroys data.
fn ruin(reader: &mut Reader<'_>, client: Client<'_>, ledger: &Ledger) -> Result<Duration> {
    let saved = || {
        ledger
            .lock()
            .expect("no panic")
            .iter()
            .filter(|entry| entry.confirmed.is_some())
            .count()
    };
    let site_works = || {
        let before = saved();
        wait_for("the site saves rows", LIMIT, || Ok(saved() >= before + 10))
    };
    reader.types(
        r#"sed -i 's/"Notes"/"Good notes"/' app.py; cp app.py ../good.py; clusterctl deploy"#,
    )?;
    for edit in BAD_EDITS {
        reader.types(&format!(
            "sed '{edit}' ../good.py >app.py; ! clusterctl deploy"
        ))?;
        site_works()?;
    }
    let second = Duration::from_secs(reader.names_a_second()?);
    site_works()?;

    reader.types("sed 's/Good/Ruined/; s/create table/drop table notes; &/' ../good.py >app.py; clusterctl deploy")?;
    site_works()?;
    client.ok("clusterctl exec notes_db psql -U postgres -c 'drop table notes'")?;
    contains(
        &reader.types("clusterctl stack rm notes")?,
        &["clusterctl stack rollback notes"],
    )?;
    reader.types("clusterctl volume rm notes_db; clusterctl image prune -af")?;
    Ok(second)
}
