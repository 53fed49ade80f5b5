//! Tests of `depends_on`.

use super::*;

/// Returns a Compose file with these services and the values of their `depends_on`.
fn services(all: &[(&str, &str)]) -> String {
    let lines = all
        .iter()
        .map(|(name, on)| format!("  {name}: {{image: a, depends_on: {on}}}\n"));
    format!("services:\n{}", lines.collect::<String>())
}

#[test]
fn dependencies_get_their_full_names() {
    let text = services(&[("web", "[db, cache]"), ("db", "[cache]"), ("cache", "[]")]);
    let (spec, warnings) = read_file(&text).expect("a valid file");
    assert_eq!(warnings, Vec::<String>::new());
    let on = |name: &str| -> Vec<String> {
        let depends_on = spec.services[name].spec.depends_on.iter();
        depends_on.map(|on| on.service.clone()).collect()
    };
    assert_eq!(on("shop_web"), ["shop_cache", "shop_db"]);
    assert_eq!(on("shop_db"), ["shop_cache"]);
    assert_eq!(on("shop_cache"), Vec::<String>::new());
}

#[test]
fn invalid_dependencies_are_refused() {
    let on = "services.web.depends_on";
    for (written, want) in [
        (
            "[web]",
            "[0]: a service can't depend on itself; remove this item",
        ),
        ("[bd]", "[0]: there is no service \"bd\"; did you mean db?"),
        (
            "[other]",
            "[0]: there is no service \"other\"; declare it under services:",
        ),
        (
            "[db, db]",
            "[1]: the service \"db\" is listed twice; remove one of the two",
        ),
        (
            "db",
            ": expected a list of services, found the string \"db\"",
        ),
        (
            "{db: {condition: healthy}}",
            ".db.condition: expected one of service_started, service_healthy, service_completed_successfully, found \"healthy\"",
        ),
        (
            "{bd: {condition: service_started}}",
            ".bd: there is no service \"bd\"; did you mean db?",
        ),
    ] {
        let text = services(&[("db", "[]"), ("web", written)]);
        assert_eq!(refused(&text), [format!("stack.yml:3: {on}{want}")]);
    }
}

#[test]
fn dependency_cycles_are_refused() {
    let text = services(&[
        ("a", "[b]"),
        ("b", "[c, d]"),
        ("c", "[b]"),
        ("d", "[]"),
        ("e", "[a, f]"),
        ("f", "[e]"),
    ]);
    let cure = "remove one of these dependencies";
    assert_eq!(
        refused(&text),
        [
            format!("stack.yml:4: services.c.depends_on[0]: dependency cycle: b -> c -> b; {cure}"),
            format!("stack.yml:7: services.f.depends_on[0]: dependency cycle: e -> f -> e; {cure}"),
        ]
    );
}

#[test]
fn a_dependency_that_is_not_required_may_be_missing() {
    let text = services(&[
        (
            "web",
            "{db: {condition: service_started}, proxy: {condition: service_started, required: false}}",
        ),
        ("db", "[]"),
    ]);
    let (spec, warnings) = read_file(&text).expect("a valid file");
    assert_eq!(warnings, Vec::<String>::new());
    let on = &spec.services["shop_web"].spec.depends_on;
    assert_eq!(on.len(), 1);
    assert_eq!(on[0].service, "shop_db");
}

#[test]
fn only_a_service_without_a_restart_setting_and_without_clients_may_finish() {
    for (lines, may_finish) in [
        ("", true),
        ("restart: always", false),
        ("deploy: {restart_policy: {delay: 1s}}", false),
        ("ports: ['8080:80']", false),
        ("x-routes: ['http://shop.test -> 80']", false),
    ] {
        let (service, _) = super::taken(&super::web(lines));
        assert_eq!(service.spec.may_finish, may_finish, "{lines}");
    }
}
