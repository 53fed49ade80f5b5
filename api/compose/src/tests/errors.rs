//! Tests of invalid files and of unsupported and unknown keys.

use super::*;

#[test]
fn all_errors_are_reported_in_the_files_order() {
    let text = "\
services:
  web:
    image: Nginx
    dependson: [db]
    use_api_socket: true
    deploy:
      replica: 2
      replicas: many
  db:
    image: redis
    restart: sometimes
    ports: [80, \"8080:80\", \"8080:81\"]
    networks: [fornt]
networks:
  front:
    driver: macvlan
models:
  a: {file: b}
nonsense: 1
";
    insta::assert_snapshot!(refused(text).join("\n"), @r#"
    stack.yml:3: services.web.image: "Nginx" is not an image reference: "Nginx" has capital letters; use lower case
    stack.yml:4: services.web.dependson: unknown key; did you mean depends_on?
    stack.yml:5: services.web.use_api_socket: the service would get no access to Docker's API; mount the socket: volumes: [/var/run/docker.sock:/var/run/docker.sock]
    stack.yml:7: services.web.deploy.replica: unknown key; did you mean replicas?
    stack.yml:8: services.web.deploy.replicas: expected a whole number from 0 to 4294967295, found the string "many"
    stack.yml:11: services.db.restart: "sometimes" is not a restart policy; use no, always, unless-stopped, on-failure or on-failure:3
    stack.yml:12: services.db.ports[2]: port 8080/tcp is published twice
    stack.yml:13: services.db.networks[0]: the network "fornt" is not declared; did you mean front?
    stack.yml:16: networks.front.driver: the driver "macvlan" is not supported, so containers would have no address in your local network; publish their ports, or add network_mode: host to the services
    stack.yml:17: models: language models can't be run by the cluster, so services would find none; run a model server as a service, and pass its address in environment
    stack.yml:19: nonsense: unknown key
    "#);
}

#[test]
fn an_error_contains_its_file_position_and_path() {
    let errors = read(input(&[("a/stack.yml", &web("use_api_socket: true"))]))
        .expect_err("the key is refused");
    let want = ComposeError {
        file: "a/stack.yml".into(),
        at: Some(Position {
            file: 0,
            line: 4,
            column: 5,
        }),
        path: "services.web.use_api_socket".into(),
        problem: "the service would get no access to Docker's API".into(),
        cure: Some("mount the socket: volumes: [/var/run/docker.sock:/var/run/docker.sock]".into()),
        also: vec![],
    };
    assert_eq!(errors, [want]);
}

#[test]
fn an_error_in_an_anchor_is_reported_at_the_line_of_the_anchor() {
    let text = "x-a: &a\n  use_api_socket: true\nservices:\n  web:\n    <<: *a\n    image: nginx\n";
    assert_eq!(
        refused(text),
        [
            "stack.yml:2: services.web.use_api_socket: the service would get no access to Docker's API; mount the socket: volumes: [/var/run/docker.sock:/var/run/docker.sock]"
        ]
    );
}

#[test]
fn a_misspelled_image_key_causes_only_one_error() {
    assert_eq!(
        refused("services:\n  web:\n    imagee: nginx\n"),
        ["stack.yml:3: services.web.imagee: unknown key; did you mean image?"]
    );
}

#[test]
fn empty_files_and_invalid_yaml_are_refused() {
    for (text, want) in [
        ("", "stack.yml: the file is empty; add services:"),
        (
            "# only words\n",
            "stack.yml: the file is empty; add services:",
        ),
        (
            "services:\n  web: {image: a\n",
            "stack.yml:2: invalid YAML: ",
        ),
        (
            "services:\n  web:\n    image: a: b\n",
            "stack.yml:3: invalid YAML: ",
        ),
        ("services:\n\tweb: 1\n", "stack.yml:2: invalid YAML: "),
        (
            "services:\n  web: *nope\n",
            "stack.yml:2: invalid YAML: alias references unknown anchor",
        ),
        (
            "a: &a [*a]",
            "stack.yml:1: invalid YAML: recursive references",
        ),
        (
            "services:\n  web: !env WEB\n",
            "stack.yml:2: services.web: unsupported tag `!env`; remove it; !reset and !override are supported",
        ),
        ("~: 1", "stack.yml:1: the key is empty"),
        (
            "- a",
            "stack.yml:1: expected a mapping with services, found a list",
        ),
        (
            "hello",
            "stack.yml:1: expected a mapping with services, found the string \"hello\"",
        ),
    ] {
        let errors = refused(text);
        assert_eq!(errors.len(), 1, "{text}: {errors:?}");
        assert!(errors[0].starts_with(want), "{text}: {}", errors[0]);
    }
}

#[test]
fn a_file_without_a_service_with_an_image_is_refused() {
    for (text, want) in [
        (
            "networks: {a: }",
            "stack.yml: services: the section is missing; add services: with at least one service",
        ),
        (
            "services: {}",
            "stack.yml:1: services: the section is empty; add at least one service",
        ),
        (
            "services:",
            "stack.yml:1: services: expected a mapping of services, found no value",
        ),
        (
            "services: [a]",
            "stack.yml:1: services: expected a mapping of services, found a list",
        ),
        (
            "services: {web: }",
            "stack.yml:1: services.web: expected a mapping with an image, found no value",
        ),
        (
            "services: {web: {}}",
            "stack.yml:1: services.web: the image is missing; add image: NAME",
        ),
        (
            "services: {web: nginx}",
            "stack.yml:1: services.web: expected a mapping with an image, found the string \"nginx\"",
        ),
    ] {
        assert_eq!(refused(text), [want], "{text}");
    }
}

#[test]
fn duplicate_keys_are_all_reported() {
    let text = "services:\n  web:\n    image: a\n    image: b\n  db:\n    image: c\n  web:\n    image: d\n";
    let cure = "remove one of the two";
    assert_eq!(
        refused(text),
        [
            format!(
                "stack.yml:4: services.web.image: duplicate key, already set on line 3; {cure}"
            ),
            format!("stack.yml:7: services.web: duplicate key, already set on line 2; {cure}"),
        ]
    );
}

#[test]
fn errors_for_unknown_keys_suggest_the_nearest_known_key() {
    for (lines, want) in [
        (
            "dependson: x",
            "services.web.dependson: unknown key; did you mean depends_on?",
        ),
        (
            "enviroment: {}",
            "services.web.enviroment: unknown key; did you mean environment?",
        ),
        ("bananas: 1", "services.web.bananas: unknown key"),
        (
            "replicas: 2",
            "services.web.replicas: unknown key; did you mean deploy.replicas?",
        ),
        (
            "constraints: []",
            "services.web.constraints: unknown key; did you mean deploy.placement.constraints?",
        ),
        (
            "deploy: {replica: 2}",
            "services.web.deploy.replica: unknown key; did you mean replicas?",
        ),
        (
            "deploy: {placement: {constraint: []}}",
            "services.web.deploy.placement.constraint: unknown key; did you mean constraints?",
        ),
        (
            "deploy: {restart_policy: {conditions: any}}",
            "services.web.deploy.restart_policy.conditions: unknown key; did you mean condition?",
        ),
        (
            "networks: {default: {alias: []}}",
            "services.web.networks.default.alias: unknown key; did you mean aliases?",
        ),
        (
            "volumes: [{typ: bind, type: volume, target: /x}]",
            "services.web.volumes[0].typ: unknown key; did you mean type?",
        ),
    ] {
        assert_eq!(refused(&web(lines)), [format!("stack.yml:4: {want}")]);
    }
    for (text, want) in [
        (
            "service: {}",
            "service: unknown key; did you mean services?",
        ),
        (
            "db: {image: redis}",
            "db: unknown key; did you mean services.db?",
        ),
        (
            "networks: {a: {intern: true}}",
            "networks.a.intern: unknown key; did you mean internal?",
        ),
        (
            "volumes: {a: {label: {}}}",
            "volumes.a.label: unknown key; did you mean labels?",
        ),
    ] {
        assert_eq!(refused(&(web("") + text)), [format!("stack.yml:4: {want}")]);
    }
}

#[test]
fn too_large_files_and_invalid_stack_names_are_refused() {
    let large = " ".repeat(FILE_LIMIT + 1);
    assert_eq!(
        shown(input(&[("a.yml", &large)])).expect_err("too large"),
        ["a.yml: the file has 1048577 bytes, but the limit is 1048576"]
    );
    let input = Input {
        stack: "my.shop",
        ..input(&[("a.yml", &web(""))])
    };
    let errors = shown(input).expect_err("an invalid name");
    assert_eq!(
        errors[0],
        "a.yml: the stack name \"my.shop\" contains '.'; use only letters, digits, - and _"
    );
}

#[test]
fn too_many_values_from_aliases_and_too_deep_nesting_are_refused() {
    let mut text = "a0: &a0 [x, x, x, x, x, x, x, x, x, x]\n".to_owned();
    for i in 1..10 {
        let before = format!("*a{}", i - 1);
        text += &format!("a{i}: &a{i} [{}]\n", vec![before; 10].join(", "));
    }
    let want = "too many values, or values nested too deeply; check the YAML aliases (*name), which may expand to many values";
    let errors = refused(&text);
    assert!(errors.len() == 1 && errors[0].ends_with(want), "{errors:?}");
    for open in ["[", "{a: ", "- ", "a:\n "] {
        let errors = refused(&format!("services: {}", open.repeat(10_000)));
        assert_eq!(errors.len(), 1, "{errors:?}");
    }
}

#[test]
fn the_number_of_reported_errors_is_limited() {
    let lines: String = (0..500).map(|i| format!("bad{i:04}: 1\n")).collect();
    let errors = refused(&lines);
    assert_eq!(errors.len(), 201);
    assert_eq!(errors[200], "stack.yml: 301 more errors are not shown");
}

#[test]
fn a_file_with_errors_keeps_its_name() {
    for rest in [
        "services: {web: [",
        "services: {web: {image: '${UNSET:?}'}}",
    ] {
        let text = format!("name: shop$TWO # comment\n{rest}");
        let mut unnamed = input(&[("a.yml", &text)]);
        unnamed.stack = "";
        assert_eq!(stack_name(&unnamed).unwrap(), "shop2");
    }
}
