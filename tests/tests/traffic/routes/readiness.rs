//! A task is ready only once it serves its route.

use cluster_tests::shell::in_lab;

fn site(address: &str, option: &str) -> String {
    format!(
        "services:
  web:
    <<: *idle
    command: httpd -f -h /www -p {address}:80
    volumes: ['/srv:/www:ro']
    healthcheck: {{start_period: 5m}}
    x-routes: [{{url: 'http://a.test', port: 80, {option}}}]
    deploy: {{update_config: {{monitor: 100ms, order: start-first}}}}"
    )
}

#[test]
fn a_task_waits_for_its_route_across_restarts_and_passes_only_once() {
    in_lab(1, |[node]| {
        node.write(&site("0.0.0.0", "health_path: /up"))?;
        node.ok("c deploy --detach s")?;
        node.prints_soon("c service ps s_web --no-trunc", "status 404 for GET /up")?;
        node.0.kill()?;
        node.0.start()?;
        node.prints_soon("sleep 1; c service ls", "0/1")?;
        node.ok("touch up")?;
        node.prints_soon("c service ls", "1/1")?;
        node.ok("rm up")?;
        node.0.kill()?;
        node.0.start()?;

        node.write(&site("127.0.0.1", "").replace("5m", "1s"))?;
        node.fails("c deploy s", "Let the program listen at 0.0.0.0")?;
        node.prints(
            "curl -s --noproxy '*' -H 'Host: a.test' 127.0.0.1",
            "404 Not Found",
        )
    });
}

/// Returns a stack in which `owner` has the route. The program of `new` listens on `port`, or ends.
fn two_programs(owner: &str, port: &str, route: &str) -> String {
    let routes = |name| match name == owner {
        true => format!(", x-routes: [{{url: 'http://a.test', {route}}}]"),
        false => String::new(),
    };
    let (old, new) = (routes("old"), routes("new"));
    format!(
        "x-app: &app {{<<: *idle, deploy: {{update_config: {{monitor: 2s, order: start-first}}}}}}
services:
  old: {{<<: *app, command: httpd -f -p 80{old}}}
  new: {{<<: *app, command: httpd -f -p {port}{new}}}"
    )
}

const STATUS: &str = "curl -s -m 5 --noproxy '*' -H 'Host: a.test' 127.0.0.1";

#[test]
fn a_failed_release_takes_neither_a_route_nor_its_guard_from_the_old_version() {
    in_lab(1, |[node]| {
        node.deploy(&two_programs("old", "81", "port: 80"))?;
        node.write(&two_programs("new", "no-port", "port: 82"))?;
        node.fails(
            "c deploy s",
            "back on release 1, and http://a.test answered 404",
        )?;
        node.prints(STATUS, "404 Not Found")?;

        node.deploy(&two_programs("new", "81", "port: 81, allow: [192.0.2.1]"))?;
        node.write(&two_programs("new", "no-port", "port: 81"))?;
        node.fails("c deploy s --accept open:http://a.test", "has failed")?;
        node.prints(&format!("{STATUS} -w '%{{http_code}}'"), "403")?;
        node.deploy_with_consent(&two_programs("new", "82", "port: 82"), "open:http://a.test")?;
        node.prints_soon(STATUS, "404 Not Found")?;

        node.deploy(&two_programs("new", "82", "port: 82, allow: [192.0.2.1]"))?;
        node.prints(
            "c stack rollback --plan s 2>&1",
            "rules of http://a.test stay in force",
        )?;

        let admin = "port: 82}, {url: 'http://a.test/admin', port: 82, allow: [192.0.2.1]";
        node.deploy_with_consent(&two_programs("new", "82", admin), "open:http://a.test")?;
        node.write(&two_programs("new", "no-port", "port: 82"))?;
        node.fails("c deploy s --accept open:http://a.test/admin", "has failed")?;
        node.prints(&format!("{STATUS}/admin/ -w '%{{http_code}}'"), "403")
    });
}

#[test]
fn a_change_by_hand_ends_a_waiting_release_and_its_count_is_no_part_of_a_rollback() {
    in_lab(1, |[node]| {
        let file = |version: u32| two_programs("old", &format!("8{version}"), "port: 80");
        node.deploy(&file(1))?;
        node.write(&file(2).replace("*app, command", "*app, image: '127.0.0.1:1/a', command"))?;
        node.ok("c deploy --detach s; c service update --env-add A=1 s_old")?;
        node.prints("c stack history s | head -2", "replaced")?;

        node.deploy(&file(3))?;
        node.ok("c service scale s_old=0")?;
        node.prints("c stack rollback --to 1 s", "service scale s_old=1")?;
        node.ok("c service scale s_old=1")?;
        node.deploy(&file(4))?;
        node.ok("c stack rollback s")?;
        node.prints("c service ls | grep s_old", "1/1")
    });
}
