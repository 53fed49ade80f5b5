//! `clusterctl dashboard`.

use super::browser::Browser;
use super::{Process, in_lab};
use anyhow::{Context, Result, ensure};
use cluster_tests::shell::{LIMIT, Shell, contains};
use cluster_tests::{Lab, lab::links::Cut, wait_for};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::json;
use std::io::{BufRead, BufReader};
use std::process::Stdio;

const MARKUP: &str = "<img id=injected src=x onerror=alert(1)>";
const PAGES: [&str; 10] = [
    "./",
    "services",
    "stack?name=s",
    "service?name=s_talker",
    "node?name=node1",
    "volumes",
    "routes",
    "jobs",
    "events",
    "deploy",
];

/// Starts the command on the neighbour, for the first node, and opens its link.
fn open(lab: &Lab) -> Result<(Process, String, Browser)> {
    let mut command = lab
        .neighbour()?
        .command(["clusterctl", "dashboard", "-H"])?;
    let mut process = Process(
        command
            .arg(lab.node(1).socket()?)
            .stdout(Stdio::piped())
            .spawn()?,
    );
    let mut link = String::new();
    BufReader::new(process.0.stdout.take().context("no output")?).read_line(&mut link)?;
    let link = link.trim().to_owned();
    ensure!(link.starts_with("http://127.0.0.1:"), "{link:?}");
    let mut browser = Browser::start(lab.neighbour()?, "EXCLUDE 127.0.0.1")?;
    browser.open(&link)?;
    browser.shows("#connection", "Live")?;
    Ok((process, link, browser))
}

fn others_get_nothing(neighbour: Shell<'_>, link: &str, browser: &mut Browser) -> Result<()> {
    let home = browser.eval("location.href")?;
    let home = home.as_str().context("no address")?;
    let origin = home.rsplitn(3, '/').last().context("no origin")?;
    let cookies = browser.call("Network.getCookies", json!({}))?;
    let cookie = &cookies["cookies"][0];
    ensure!(
        cookie["httpOnly"] == true && cookie["path"] == home[origin.len()..],
        "{cookies}"
    );
    let cookie = format!("-b dashboard={}", cookie["value"]);
    let scale = format!("{cookie} -d 'do=scale&name=nothing&value=1' {home}action");
    for (arguments, code) in [
        (link.to_owned(), "403"),
        (home.to_owned(), "403"),
        (format!("{cookie} {origin}/"), "403"),
        (format!("{cookie} {home}"), "200"),
        (format!("{cookie} -H 'Host: other.test' {home}"), "403"),
        (scale.clone(), "403"),
        (format!("-H 'Origin: http://127.0.0.1:1' {scale}"), "403"),
        (format!("-H 'Origin: {origin}' {scale}"), "404"),
        (
            format!(
                "-H 'Origin: {origin}' -d more={} {scale}",
                "x".repeat(20_000)
            ),
            "413",
        ),
    ] {
        let got = neighbour.ok(&format!(
            "curl -s --noproxy '*' -o /dev/null -w '%{{http_code}}' {arguments}"
        ))?;
        ensure!(got == code, "{got} instead of {code}: {arguments}");
    }
    Ok(())
}

fn a_pasted_file_is_deployed_after_its_plan(
    manager: Shell<'_>,
    browser: &mut Browser,
) -> Result<()> {
    browser.open("deploy?name=s")?;
    browser.fill(
        "[name=file]",
        "services: {w: {image: 'busybox:1', env_file: /srv/private.env}}",
    )?;
    manager.ok("echo A=1 >private.env")?;
    browser.click("#deploy", "Show the plan")?;
    browser.shows(".outcome", "a pasted file can't use other files")?;
    let file = format!(
        "services:
  web: {{image: 'busybox:1', command: sleep 100000, stop_signal: SIGKILL, deploy: {{replicas: 2}}}}
  talker:
    image: busybox:1
    command: [sh, -c, 'echo \"$$TEXT\"; echo second line; sleep 100000']
    environment: {{TEXT: '{MARKUP}'}}
    stop_signal: SIGKILL
    volumes: ['data:/data', 'more:/more']
    deploy: {{labels: {{note: '{MARKUP}'}}, placement: {{constraints: [node.role==manager]}}}}
volumes: {{data: , more: }}"
    );
    browser.fill("[name=file]", &file)?;
    browser.click("#deploy", "Show the plan")?;
    browser.shows("#plan", "service s_web")?;
    ensure!(
        manager.ok("c service ls -q")?.is_empty(),
        "the plan has deployed"
    );
    browser.click("#plan", "Deploy")?;
    browser.shows("#deployed", "clusterctl deploy -c compose.yml s")?;
    manager.runs_on("s_talker", "node1")?;
    manager.runs_on("s_web", "node2")
}

fn markup_stays_text(manager: Shell<'_>, browser: &mut Browser) -> Result<()> {
    manager.ok(&format!("c node update --label-add 'note={MARKUP}' node1"))?;
    let unknown = "service?name=%22%3E%3C/title%3E%3Cimg+id=injected%3E";
    for page in PAGES.into_iter().chain([unknown]) {
        browser.open(page)?;
        browser.until("text('#connection') == 'Live' && !$('.loading')")?;
        match page {
            "service?name=s_talker" => {
                browser.shows("#settings", MARKUP)?;
                browser.shows("#log", MARKUP)?;
            }
            "node?name=node1" => browser.shows("#machine", MARKUP)?,
            _ => {}
        }
        ensure!(
            browser.eval("!$('#injected')")? == true,
            "{page} has the markup"
        );
        let error = browser.eval("$('main .notice.bad')?.textContent")?;
        ensure!(error.is_null() != (page == unknown), "{page}: {error}");
    }
    Ok(())
}

fn updates_keep_what_the_user_does(manager: Shell<'_>, browser: &mut Browser) -> Result<()> {
    browser.open("service?name=s_talker")?;
    browser.shows("#log", "injected")?;
    browser.fill("[name=grep]", "sec.nd")?;
    browser.until("text('#log').includes('second line') && !text('#log').includes('injected')")?;
    browser.open("service?name=s_web")?;
    browser.eval("window.isSame = true")?;
    browser.click("#heading", "Scale")?;
    browser.fill("dialog [name=value]", "3")?;
    browser.shows("dialog .command", "clusterctl service scale s_web=3")?;
    manager.ok("c service scale -d s_web=1")?;
    browser.shows("#replicas", "of 1 task")?;
    browser.until("$('dialog').open && document.activeElement.value == '3'")?;
    browser.click("dialog", "Scale")?;
    browser.shows("#replicas", "3 of 3 tasks")?;
    browser.until("window.isSame && !$('dialog').open")?;
    manager.prints("c service ls", "3/3")
}

/// Checks that the dialog has each line that a command has printed.
fn shows_plan(browser: &mut Browser, printed: &str) -> Result<()> {
    ensure!(!printed.is_empty());
    let mut lines = printed.lines();
    lines.try_for_each(|line| browser.shows("dialog #plan", line.trim()))
}

fn a_stack_is_rolled_back_to_a_named_release(
    manager: Shell<'_>,
    browser: &mut Browser,
) -> Result<()> {
    for version in [1, 2] {
        let settings =
            format!("environment: [V={version}], deploy: {{update_config: {{monitor: 1ms}}}}");
        manager.write(&format!("services: {{app: {{<<: *idle, {settings}}}}}"))?;
        manager.ok(&format!("c deploy -m '{MARKUP}' r"))?;
    }
    browser.open("stack?name=r")?;
    browser.shows("#release-2", MARKUP)?;
    browser.click("#heading", "Roll back to release 1")?;
    browser.shows("dialog .command", "clusterctl stack rollback --to 1 r")?;
    shows_plan(
        browser,
        &manager.ok("c stack rollback --plan --to 1 r 2>/dev/null | grep -v '^=\\|deployed'")?,
    )?;
    browser.shows("dialog #plan", "+ environment.V: 1")?;
    fits_a_phone(browser)?;
    browser.click("dialog", "Roll back")?;
    browser.shows("#release-3", "rollback to 1")?;
    browser.shows("#service-r_app", "release 3")?;
    manager.prints_soon("c exec r_app env", "V=1")
}

/// Accepts the effect that a form lists. Before that, the form can't be sent.
fn accept(browser: &mut Browser, form: &str, effect: &str) -> Result<()> {
    browser.shows(&format!("{form} .consent"), effect)?;
    browser.until(&format!("!$('{form}').checkValidity()"))?;
    fits_a_phone(browser)?;
    browser
        .eval(&format!("$('{form} [name=accept]').click()"))
        .map(drop)
}

fn effects_are_accepted_in_their_form(manager: Shell<'_>, browser: &mut Browser) -> Result<()> {
    let settings = "image: 'busybox:1', command: sleep 100000, stop_signal: SIGKILL, deploy: {update_config: {monitor: 1ms}, placement: {constraints: [node.role==manager]}}";
    manager.write(&format!(
        "services: {{app: {{{settings}, volumes: ['a:/data']}}}}\nvolumes: {{a: }}"
    ))?;
    manager.ok("c deploy e; c exec e_app touch /data/a")?;

    browser.open("deploy?name=e")?;
    let file = format!(
        "services: {{app: {{{settings}, volumes: ['b:/data']}}, extra: {{{settings}}}}}\nvolumes: {{b: }}"
    );
    browser.fill("[name=file]", &file)?;
    browser.click("#deploy", "Show the plan")?;
    accept(browser, "#deploy", "leave-data:e_a")?;
    browser.click("#plan", "Deploy")?;
    browser.shows("#deployed", "--accept leave-data:e_a")?;
    manager.prints_soon(
        "c exec e_app sh -c 'test ! -e /data/a && touch /data/b'",
        "",
    )?;

    browser.open("stack?name=e")?;
    browser.click("#heading", "Roll back to release 1")?;
    browser.shows("dialog #plan", "- service e_extra")?;
    browser.shows("dialog .consent", "leave-data:e_b")?;

    // This dialog has no plan, so the effect comes with the refusal.
    browser.open("service?name=e_app")?;
    browser.click("#heading", "Roll back")?;
    browser.click("dialog", "Roll back")?;
    accept(browser, "dialog form", "leave-data:e_b")?;
    browser.click("dialog", "Roll back")?;
    browser.shows("#toasts", "--accept leave-data:e_b")?;
    manager.prints_soon("c exec e_app ls /data/a", "/data/a")?;
    manager.ok("c stack rm e").map(drop)
}

fn a_failing_release_shows_its_reason_and_output(
    manager: Shell<'_>,
    browser: &mut Browser,
) -> Result<()> {
    browser.until("!text('#unready')")?;
    manager.write(&format!(
        "services: {{app: {{<<: *idle, command: [sh, -c, 'echo \"{MARKUP}\"; exit 3'], deploy: {{update_config: {{failure_action: pause}}}}}}}}"
    ))?;
    manager.ok("c deploy -d r")?;
    for page in ["stack?name=r", "service?name=r_app"] {
        browser.open(page)?;
        browser.shows("#unready-r_app p", "code 3")?;
        browser.shows("#unready-r_app .output", MARKUP)?;
        fits_a_phone(browser)?;
    }
    manager.ok("c stack rm r").map(drop)
}

fn a_backup_outlives_its_page(manager: Shell<'_>, browser: &mut Browser) -> Result<()> {
    manager.ok("c repository create --generate-key spare /mnt/backups")?;
    browser.open("volumes")?;
    browser.click("#detail", "Back up")?;
    browser.click("dialog", "Back up")?;
    browser.shows("#toasts", "clusterctl volume backup --node node1 s_data")?;
    browser.open("jobs")?;
    manager.prints_soon("c volume snapshots", "s_data")?;
    browser.open("stack?name=s")?;
    browser.shows("#stack-totals", "in spare")?;
    browser.shows("#stack-totals", "Memory of all tasks")
}

fn a_restore_shows_its_plan_first(manager: Shell<'_>, browser: &mut Browser) -> Result<()> {
    browser.open("volume?name=s_data")?;
    browser.click("#snapshots", "Restore")?;
    // The button names its snapshot, so the command does too. The age of the snapshot changes.
    browser.shows("dialog .command", "--snapshot")?;
    let snapshot = browser.eval("text('dialog .command').match(/--snapshot (.{8})/)[1]")?;
    let printed = manager.ok(&format!(
        "c volume restore --plan --from spare --snapshot {snapshot} s_data | sed 's/ (.*//; /^Nothing was/d'"
    ))?;
    contains(
        &printed,
        &[
            "on node node1 from snapshot",
            "s_talker stops",
            "volume s_more goes back",
        ],
    )?;
    shows_plan(browser, &printed)?;
    ensure!(
        !manager
            .ok("c events --filter type=volume")?
            .contains("restore"),
        "the plan has restored"
    );
    browser.click("dialog", "Restore")?;
    browser.shows("#restore", "Restored as of")
}

/// Checks at a phone's width that the page doesn't scroll sideways, and that each cell's label ends before its value.
fn fits_a_phone(browser: &mut Browser) -> Result<()> {
    let phone = json!({"width": 360, "height": 740, "deviceScaleFactor": 1, "mobile": false});
    browser.call("Emulation.setDeviceMetricsOverride", phone)?;
    browser.until(
        "document.documentElement.scrollWidth <= 360 && ![...document.querySelectorAll('td:not(.actions)')].some((cell) =>
           parseFloat(getComputedStyle(cell, '::before').width) > parseFloat(getComputedStyle(cell).paddingLeft)
           && getComputedStyle(cell, '::before').display != 'none')",
    )?;
    browser
        .call("Emulation.clearDeviceMetricsOverride", json!({}))
        .map(drop)
}

fn charts_show_requests_and_the_node_its_disk(
    manager: Shell<'_>,
    browser: &mut Browser,
) -> Result<()> {
    manager.ok("c service create --name site --stop-signal KILL --route 'http://site.test -> 80' busybox:1 httpd -f -h /etc")?;
    browser.open("./")?;
    browser.shows("#sites", "http://site.test")?;
    fits_a_phone(browser)?;
    // httpd doesn't implement this method.
    let curl = "curl -s --noproxy '*' -H 'Host: site.test' http://127.0.0.1";
    manager.prints_soon(&format!("{curl}/broken -X PATCH"), "501")?;
    manager.prints(&format!("{curl}/absent"), "404")?;
    browser.open("route?name=http://site.test")?;
    browser.shows("#failed", "PATCH /broken")?;
    browser.until("$('#slow') && !text('#failed').includes('/absent')")?;
    fits_a_phone(browser)?;
    browser
        .until("$('#requests rect') && /\\d\\d/.test(text('#requests .axis')) && $('#usage')")?;
    browser.eval(
        "$('#requests rect').dispatchEvent(new PointerEvent('pointermove', {bubbles: true}))",
    )?;
    browser.shows("#tip", "/s")?;
    browser.open("node?name=node1")?;
    browser.shows("#disk-usage", "images")?;
    browser.shows("#usage .limit", "installed")?;
    browser.until("$('#usage .release')")?;
    manager.ok("c service rm site").map(drop)
}

fn tasks_move_on_the_screen(lab: &Lab, browser: &mut Browser) -> Result<()> {
    Shell(lab.node(1)).runs_on("s_web", "node2")?;
    browser.open("./")?;
    browser.eval(
        "window.card = (name) => [...document.querySelectorAll('.node')].find((card) => card.textContent.startsWith(name));
         window.running = (name) => card(name).querySelectorAll('.chip.good[href$=s_web]').length;",
    )?;
    browser.until("running('node2') > 0 && running('node1') < 3")?;
    browser.until("/CPU \\d+ %Memory \\d+ %Disk .+ free/.test(card('node2').textContent)")?;
    lab.node(2).cut(Cut::Silent)?;
    browser.until("running('node1') == 3 && running('node2') == 0 && card('node2').textContent.includes('down')")?;
    browser.until("!card('node2').querySelector('.load')")?;
    browser.shows("#findings", "node2")
}

#[test]
fn the_link_opens_a_live_dashboard_once() {
    in_lab(2, 1, |lab| {
        let (manager, neighbour) = (Shell(lab.node(1)), Shell(lab.neighbour()?));
        manager.ok("c cluster update --replace-after 4s")?;
        Shell(lab.node(2)).fails("c dashboard", "run this on node1")?;
        let (mut process, link, mut browser) = open(lab)?;
        others_get_nothing(neighbour, &link, &mut browser)?;
        a_pasted_file_is_deployed_after_its_plan(manager, &mut browser)?;
        markup_stays_text(manager, &mut browser)?;
        updates_keep_what_the_user_does(manager, &mut browser)?;
        a_stack_is_rolled_back_to_a_named_release(manager, &mut browser)?;
        a_failing_release_shows_its_reason_and_output(manager, &mut browser)?;
        a_backup_outlives_its_page(manager, &mut browser)?;
        a_restore_shows_its_plan_first(manager, &mut browser)?;
        effects_are_accepted_in_their_form(manager, &mut browser)?;
        charts_show_requests_and_the_node_its_disk(manager, &mut browser)?;
        tasks_move_on_the_screen(lab, &mut browser)?;
        ensure!(browser.faults.is_empty(), "{:#?}", browser.faults);

        browser.eval("document.body.append(Object.assign(document.createElement('script'), {text: 'window.hasRun = true'}))")?;
        wait_for("the policy refuses an inline script", LIMIT, || {
            Ok(browser.eval("window.hasRun")?.is_null() && !browser.faults.is_empty())
        })?;

        kill(Pid::from_raw(process.0.id().try_into()?), Signal::SIGINT)?;
        ensure!(process.0.wait()?.success());
        browser.shows("#outdated", "The connection is lost")
    });
}

mod long {
    use super::*;

    #[test]
    #[ignore = "long: make test-long"]
    fn actions_reach_the_cluster_and_pages_survive_the_loss_of_the_quorum() {
        in_lab(2, 2, |lab| {
            let manager = Shell(lab.node(1));
            let stack = |version| {
                format!(
                    "services:\n  db: {{<<: *idle, environment: [V={version}], volumes: ['data:/data']}}\nvolumes: {{data: }}"
                )
            };
            manager.ok("c node update --availability pause node2")?;
            manager.deploy(&stack(1))?;
            manager.deploy(&stack(2))?;
            let (_process, _, mut browser) = open(lab)?;
            let mut act = |page: &str, label: &str| {
                browser.open(page)?;
                browser.click("main", label)?;
                browser.click("dialog", label)?;
                browser.shows("#toasts", "clusterctl ")
            };
            act("service?name=s_db", "Roll back")?;
            manager.prints("c service inspect s_db | jq -c '.[0].spec'", "V=1")?;
            act("node?name=node2", "Activate")?;
            act("volumes", "Move")?;
            manager.runs_on("s_db", "node2")?;
            act("node?name=node1", "Drain")?;
            contains(&manager.ok("c node ls")?.to_lowercase(), &["drain"])?;
            let before = manager.ok("c service ps -q s_db")?;
            act("service?name=s_db", "Restart")?;
            wait_for("a new task", LIMIT, || {
                Ok(manager.ok("c service ps -q s_db")? != before)
            })?;

            lab.node(2).stop()?;
            browser.shows("#stale", "No leader answers")?;
            browser.open("./")?;
            browser.until("$('#stale') && text('#nodes').includes('node2')")?;
            lab.node(1).stop()?;
            browser.shows("#connection", "Not live")?;
            lab.node(1).start()?;
            lab.node(2).start()?;
            browser.until("text('#connection') == 'Live' && !$('#stale')")?;
            ensure!(browser.faults.is_empty(), "{:#?}", browser.faults);
            Ok(())
        });
    }
}

#[test]
#[ignore = "long: make test-long"]
fn the_page_of_a_volume_restores_a_second() {
    in_lab(1, 1, |lab| {
        let db =
            crate::data::volume_backups::point_in_time::Database::with_folder(Shell(lab.node(1)))?;
        let time = db.insert(1)?;
        db.sql("drop table t")?;
        let (_process, _, mut browser) = open(lab)?;
        browser.open("volume?name=s_db")?;
        browser.shows("#snapshots", "offsite")?;
        browser.shows("#window", "now")?;
        browser.click("#window", "Restore")?;
        browser.fill("dialog input[name=value]", &time)?;
        browser.until(&format!(
            "text('dialog .command').includes('{time}') && $('dialog #plan')"
        ))?;
        browser.click("dialog", "Restore")?;
        browser.shows("#restore", &format!("Restored as of {time}"))?;
        db.has_rows("1")
    });
}
