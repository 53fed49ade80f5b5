//! The dashboard as a route, with a login.

use super::browser::Browser;
use super::in_lab;
use anyhow::{Result, ensure};
use cluster_tests::shell::Shell;
use serde_json::json;

const PASSWORD: &str = "a long password of the test";
const STACK: &str = "services:\n  web: {<<: *idle, environment: [KEY=private-value]}";

fn log_in(browser: &mut Browser, name: &str, password: &str) -> Result<()> {
    browser.fill("[name=name]", name)?;
    browser.fill("[name=password]", password)?;
    browser.click("form", "Log in")
}

/// Sends a form from the page, as no button would, and checks the status of the response.
fn post_gets(browser: &mut Browser, path: &str, form: &str, code: u16) -> Result<()> {
    let got = browser.eval(&format!(
        "fetch('{path}', {{method: 'POST', body: '{form}'}}).then((reply) => reply.status)"
    ))?;
    ensure!(got == code, "{got} instead of {code}: {path} {form}");
    Ok(())
}

#[test]
fn a_login_has_the_rights_of_its_user_until_the_user_is_removed() {
    in_lab(1, 1, |lab| {
        let (manager, neighbour) = (Shell(lab.node(1)), Shell(lab.neighbour()?));
        manager.write(STACK)?;
        manager.ok(&format!(
            "c deploy -d s; c deploy -d other; c cluster update --name prod-eu --dashboard https://dash.test
             echo '{PASSWORD}' | c user add vera --role viewer --stack s --password-stdin
             echo '{PASSWORD}' | c user add otto --role operator --password-stdin"
        ))?;
        let addr = lab.node(1).address();
        let curl = format!(
            "curl -sk --noproxy '*' --resolve dash.test:443:{addr} -o /dev/null -w '%{{http_code}}'"
        );
        neighbour.prints_soon(&format!("{curl} https://dash.test/"), "303")?;
        // With HTTP/2, curl can fail if the refusal arrives before it has sent the body.
        neighbour.prints(
            &format!("{curl} --http1.1 -H 'Origin: https://other.test' -d name=otto https://dash.test/login"),
            "403",
        )?;

        let mut browser = Browser::start(neighbour.0, &format!("MAP dash.test {addr}"))?;
        browser.open("https://dash.test/service?name=s_web")?;
        post_gets(&mut browser, "action", "do=restart&name=s_web", 401)?;
        log_in(&mut browser, "vera", "wrong")?;
        browser.until("$('.notice.bad')")?;
        browser.until("!text('html').includes('prod-eu')")?;
        log_in(&mut browser, "vera", PASSWORD)?;
        browser.until("text('.brand') == 'prod-eu' && document.title == 's_web · prod-eu'")?;
        browser.shows("#settings", "KEY=(hidden)")?;
        browser
            .until("!$('[data-action]') && !document.body.innerHTML.includes('private-value')")?;
        let cookies = browser.call("Network.getCookies", json!({}))?;
        let cookie = &cookies["cookies"][0];
        let has_flags =
            cookie["secure"] == true && cookie["httpOnly"] == true && cookie["sameSite"] == "Lax";
        ensure!(
            has_flags && cookie["name"] == "__Host-dashboard",
            "{cookies}"
        );
        post_gets(&mut browser, "action", "do=scale&name=s_web&value=0", 403)?;
        post_gets(&mut browser, "deploy", "stack=s", 403)?;
        for page in [
            "node?name=node1",
            "volumes",
            "routes",
            "jobs",
            "events",
            "services",
            "./",
        ] {
            browser.open(page)?;
            browser.until("text('#connection') == 'Live' && !$('.loading')")?;
            let shown = browser.eval("text('main')")?.to_string();
            ensure!(
                !shown.contains("other_web") && browser.eval("!$('main .notice.bad')")? == true,
                "{page}: {shown}"
            );
        }
        browser.shows("#nodes", "s_web.1")?;
        manager.ok("c user rm vera")?;
        browser.shows("h1", "Log in")?;

        log_in(&mut browser, "otto", PASSWORD)?;
        browser.shows("#nodes", "other_web.1")?;
        browser.open("service?name=other_web")?;
        browser.click("#heading", "Restart")?;
        browser.click("dialog", "Restart")?;
        browser.shows("#toasts", "clusterctl service restart other_web")?;
        post_gets(&mut browser, "action", "do=drain&name=node1", 403)?;
        browser.open("events?search=other_web+otto")?;
        browser.shows("#detail", "otto")?;
        let cookies = browser.call("Network.getCookies", json!({}))?;
        let with_cookie = format!(
            "{curl} -b __Host-dashboard={} https://dash.test/",
            cookies["cookies"][0]["value"]
        );
        neighbour.prints(&with_cookie, "200")?;
        browser.click("aside", "Log out")?;
        browser.shows("h1", "Log in")?;
        neighbour.prints(&with_cookie, "303")?;
        ensure!(browser.faults.is_empty(), "{:#?}", browser.faults);
        Ok(())
    });
}

#[test]
fn a_second_factor_takes_each_code_once_and_can_be_replaced() {
    cluster_tests::shell::in_lab(1, |[node]| {
        node.ok(&format!("c cluster update --dashboard https://dash.test; echo '{PASSWORD}' | c user add ann --role admin --password-stdin"))?;
        let log_in = |password: &str, code: &str| {
            format!(
                "curl -sk --noproxy '*' --resolve dash.test:443:127.0.0.1 -o /dev/null -w '%{{http_code}}' -H 'Origin: https://dash.test' \
                 -d 'name=ann&password={password}&code={code}' https://dash.test/login"
            )
        };
        node.prints_soon(&log_in(PASSWORD, ""), "303")?;
        let new_code = || {
            node.ok("oathtool --totp -b $(clusterctl user update ann --totp 2>/dev/null | head -1)")
        };
        let code = new_code()?;
        for (password, code, status) in [
            (PASSWORD, "", "401"),
            ("wrong", &code, "401"),
            (PASSWORD, &code, "303"),
            (PASSWORD, &code, "401"),
        ] {
            node.prints(&log_in(password, code), status)?;
        }
        node.prints("c user ls --format json | jq -c '.[0].totp'", "true")?;
        node.prints(&log_in(PASSWORD, &new_code()?), "303")?;
        for password in ["wrong", PASSWORD, PASSWORD, PASSWORD] {
            node.prints(&log_in(password, "1234567"), "401")?;
        }
        node.prints_soon("c status 2>&1 || true", "3 logins of user ann")?;
        node.prints_soon("c events", "wrong second factor")?;
        node.ok(&format!(
            "echo '{PASSWORD}' | c user update ann --password-stdin"
        ))?;
        node.ok("! c status 2>&1 | grep 'user ann'")?;
        node.ok("c user update ann --no-totp")?;
        node.prints(&log_in(PASSWORD, ""), "303")
    });
}
