//! `x-routes`.

use super::*;
use api::syntax::route::describe;

const SECRETS: &str = "secrets: {users: {content: a}, tls: {external: true}}";

fn described(service: &StackService) -> Vec<String> {
    service.spec.routes.iter().map(describe).collect()
}

fn routes(list: &str) -> Vec<String> {
    described(&taken(&(web(&format!("x-routes: {list}")) + SECRETS)).0)
}

#[test]
fn urls_are_normalised_and_sorted() {
    assert_eq!(
        routes(
            "['HTTPS://Shop.Test./Api/->80', 'http://10.0.0.1/ -> ${TWO}', 'https://*.a.test/é/%c3%a4 -> https://b.test/']"
        ),
        [
            "http://10.0.0.1 -> 2",
            "https://*.a.test/%C3%A9/%C3%A4 -> https://b.test/",
            "https://shop.test/Api -> 80"
        ]
    );
    assert_eq!(routes("https://a.test -> 1"), ["https://a.test -> 1"]);
}

#[test]
fn all_options_are_read() {
    let list = "[{url: 'https://a.test/v${TWO}', port: '${TWO}', strip_path: true, sticky_cookie: s, \
        allow: ['2001:DB8::/32', 10.0.0.1], basic_auth: users, max_body_size: 1k, wait_timeout: 0s, \
        response_timeout: 1m, idle_timeout: 1500ms, certificate: tls, key: tls, health_path: '/up?a=1'}, \
        {url: 'https://b.test', redirect: {to: 'https://a.test:8443', permanent: true}}]";
    assert_eq!(
        routes(list),
        [
            "https://a.test/v2 -> 2, strip_path: true, sticky_cookie: s, allow: 10.0.0.1/32 2001:db8::/32, \
             basic_auth: shop_users, max_body_size: 1024, wait_timeout: 0s, response_timeout: 60s, \
             idle_timeout: 1500ms, certificate: tls, key: tls, health_path: /up?a=1",
            "https://b.test -> https://a.test:8443, permanent: true"
        ]
    );
}

#[test]
fn a_start_period_without_a_test_extends_the_time_to_serve_a_route() {
    let service = taken(&web("healthcheck: {start_period: 5m}")).0;
    assert_eq!(service.spec.template.start_time_ms(), 360_000);
}

#[test]
fn each_mistake_is_one_error_with_its_line() {
    for (item, part) in [
        ("a.test -> 80", "start it with https://"),
        ("tcp://a.test -> 80", "publish a port"),
        ("https://a.test:8080", "the URL has a port"),
        ("https://a.test", "write \"https://a.test -> PORT\""),
        ("https://a.test -> 65536", "from 1 to 65535"),
        ("https://a.test?x=1 -> 80", "has a query"),
        ("https://me:pw@a.test -> 80", "use basic_auth"),
        ("https://bücher.test -> 80", "Punycode"),
        ("https://a.*.test -> 80", "first label"),
        ("https://a..test -> 80", "host name is not valid"),
        ("http://10.0.0.256 -> 80", "host name is not valid"),
        ("https://10.0.0.1 -> 80", "needs a host name"),
        ("https:// -> 80", "host name is missing"),
        ("https://a.test/api/* -> 80", "no wildcards"),
        ("https://a.test/x/../y -> 80", "path is not valid"),
        ("https://a.test/x%2Fy -> 80", "path is not valid"),
        ("https://a.test -> https://a.test/", "to itself"),
        ("{port: 80}", "add url:"),
        (
            "{url: 'http://a.test', port: 1, health_path: up}",
            "such as /up",
        ),
        (
            "{url: 'http://a.test', port: 1, health_path: '/a b'}",
            "such as /up",
        ),
        (
            "{url: 'http://a.test', redirect: 'http://b', health_path: /}",
            "reaches no task",
        ),
        ("{url: 'https://a.test'}", "add port:"),
        ("{url: 'https://a.test', port: 0}", "from 1 to 65535"),
        ("{url: 'https://a.test', prot: 1}", "did you mean port?"),
        (
            "{url: 'https://a.test', redirect: /new}",
            "[0].redirect: the target",
        ),
        (
            "{url: 'https://a.test', redirect: 'https://b', port: 1}",
            "[0].port: a redirect",
        ),
        (
            "{url: 'https://a.test', port: 1, allow: []}",
            "admits no client",
        ),
        (
            "{url: 'https://a.test', port: 1, allow: 10.0.0.1/8}",
            "did you mean 10.0.0.0/8",
        ),
        (
            "{url: 'https://a.test', port: 1, basic_auth: user}",
            "did you mean users?",
        ),
        (
            "{url: 'https://a.test', port: 1, sticky_cookie: true}",
            "sticky_cookie: NAME",
        ),
        (
            "{url: 'https://a.test', port: 1, idle_timeout: 0s}",
            "fails every request",
        ),
        (
            "{url: 'https://a.test', port: 1, wait_timeout: 50d}",
            "at most 49d",
        ),
        (
            "{url: 'https://a.test', port: 1, key: tls}",
            "add certificate:",
        ),
        (
            "{url: 'http://a.test', port: 1, certificate: tls}",
            "use https://",
        ),
    ] {
        let errors = refused(&(web(&format!("x-routes:\n  - {item}")) + SECRETS));
        assert_eq!(errors.len(), 1, "{item}: {errors:?}");
        let error = &errors[0];
        assert!(
            error.starts_with("stack.yml:5: services.web.x-routes[0]"),
            "{error}"
        );
        assert!(
            error.contains(part) && !error.contains("pw@"),
            "{item}: {error}"
        );
    }
}

#[test]
fn misplaced_routes_are_errors() {
    const ROUTE: &str = "['https://a.test -> 80']";
    for (lines, part) in [
        (format!("x-route: {ROUTE}"), "did you mean x-routes?"),
        (format!("routes: {ROUTE}"), "did you mean x-routes?"),
        (format!("deploy: {{x-routes: {ROUTE}}}"), "beside image"),
        (
            format!("x-routes: {ROUTE}\nnetwork_mode: host"),
            "remove the network mode",
        ),
        (
            format!("x-routes: {ROUTE}\ndeploy: {{mode: replicated-job}}"),
            "of a job",
        ),
        (
            "x-routes: ['http://a -> 1', 'http://A/ -> 2']".into(),
            "listed twice",
        ),
    ] {
        let errors = refused(&web(&lines));
        assert!(errors[0].contains(part), "{lines}: {errors:?}");
    }
    let two = "services:\n  a: {image: a, x-routes: ['http://a -> 1']}\n  b: {image: a, x-routes: ['http://a -> 2']}";
    let errors = refused(two);
    assert!(
        errors[0].starts_with(
            "stack.yml:3: services.b.x-routes: service a also has the route http://a;"
        ),
        "{errors:?}"
    );
}

#[test]
fn a_later_file_replaces_the_route_with_the_same_url() {
    let first = "x-all: &all ['https://a.test -> ${TWO}', 'https://b.test -> 1']\n\
        services: {web: {image: a, x-routes: *all}}";
    let second =
        "services: {web: {x-routes: [{url: 'https://B.test/', port: 3}, 'https://c.test -> 4']}}";
    let (stack, _) = shown(input(&[("a.yml", first), ("b.yml", second)])).unwrap();
    assert_eq!(
        described(&stack.services["shop_web"]),
        [
            "https://a.test -> 2",
            "https://b.test -> 3",
            "https://c.test -> 4"
        ]
    );
    let extended = "services:\n  base: {image: a, profiles: [never], x-routes: ['http://a -> 1']}\n  \
        web: {extends: base, profiles: !reset [], x-routes: ['http://b -> 2']}";
    assert_eq!(
        described(&taken(extended).0),
        ["http://a -> 1", "http://b -> 2"]
    );
}

#[test]
fn keys_of_uncloud_get_a_notice_with_the_equivalent() {
    for (text, equivalent) in [
        (web("x-machines: [one]"), "deploy.placement.constraints"),
        (web("x-ports: [example.com:80/https]"), "x-routes"),
        (web("x-caddy: Caddyfile"), "x-routes"),
        (web("x-pre_deploy: {command: migrate}"), "depends_on"),
        (web("") + "x-context: prod", "--context"),
    ] {
        let (_, warnings) = taken(&text);
        assert!(
            matches!(&warnings[..], [one] if one.contains(equivalent)),
            "{warnings:?}"
        );
    }
    let anchors = web("") + "x-ports: &ports [80]\nx-context: &build {context: .}";
    assert_eq!(taken(&anchors).1, [""; 0]);
}

#[test]
fn a_misspelled_misplaced_or_empty_limit_is_an_error() {
    let route = |key: &str| format!("x-routes: [{{url: 'https://a.test', port: 1, {key}}}]");
    let port = |key: &str| format!("ports: [{{target: 1, {key}}}]");
    for key in [
        "x-allow",
        "x-alow",
        "x-Allowed_IPs",
        "x-basic-auth",
        "x-forward_auth",
        "x-ip-whitelist",
    ] {
        refused(&web(&route(&format!("{key}: 10.0.0.1"))));
    }
    for lines in [
        route("allow: null"),
        route("allow: '${NONE:-}'"),
        route("basic_auth: null"),
        route("forward_auth: null"),
        port("x-allow: null"),
        port("x-allow: '${NONE:-}'"),
        port("x-whitelist: 10.0.0.1"),
        "x-allow: 10.0.0.1".into(),
        "x-allow-from: 10.0.0.1".into(),
        "x-basic_auth: users".into(),
        "deploy: {x-allow: 10.0.0.1}".into(),
    ] {
        refused(&web(&lines));
    }
    for lines in [
        route("x-author: me"),
        port("x-allow: '10.0.0.${TWO}'"),
        "x-allow-restart: true".into(),
    ] {
        taken(&web(&lines));
    }
}

#[test]
fn a_later_file_keeps_the_limits_of_a_port_or_route_unless_it_resets_them() {
    let first = web(
        "ports: [{target: 1, published: 2, x-allow: 10.0.0.1}]\nx-routes: [{url: 'http://a', port: 1, allow: 10.0.0.1}]",
    );
    for (port, route, limits) in [
        ("'2:1'", "'http://a -> 3'", 1),
        (
            "{target: 1, published: 2, mode: host}",
            "{url: 'http://a', port: 3}",
            1,
        ),
        (
            "{target: 1, published: 2, x-allow: !reset null}",
            "!override {url: 'http://a', port: 3}",
            0,
        ),
    ] {
        let second = web(&format!("ports: [{port}]\nx-routes: [{route}]"));
        let (stack, _) = shown(input(&[("a.yml", &first), ("b.yml", &second)])).unwrap();
        let spec = &stack.services["shop_web"].spec;
        let found = (
            spec.port_access.len(),
            spec.routes[0].allow.len(),
            spec.routes[0].port,
        );
        assert_eq!(found, (limits, limits, 3), "{second}");
    }
}
