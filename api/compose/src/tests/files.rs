//! Tests of stacks that consist of several files: merging, env files and profiles.

use super::*;

/// Files in the folder `/home/me/shop`, by their path from there.
pub(super) struct Disk<'a>(pub &'a [(&'a str, &'a str)]);

impl Disk<'_> {
    fn read(&self, path: &Path, limit: usize) -> io::Result<Vec<u8>> {
        let named = |(name, _): &&(&str, &str)| Path::new("/home/me/shop").join(name) == path;
        let (_, text) = self.0.iter().find(named).ok_or(io::ErrorKind::NotFound)?;
        Ok(text.bytes().take(limit + 1).collect())
    }

    /// Reads the files with these names as a stack.
    pub(super) fn stack(
        &self,
        names: &[&str],
        profiles: &[&str],
    ) -> Result<(StackSpec, Vec<String>), Vec<String>> {
        let text = |name: &&str| self.0.iter().find(|(n, _)| n == name).expect(name).1;
        let files: Vec<(&str, &str)> = names.iter().map(|name| (*name, text(name))).collect();
        let env = |name: &str| match name {
            "HOME" => Some("/home/me".into()),
            _ => super::env(name),
        };
        shown(Input {
            profiles: profiles.iter().map(ToString::to_string).collect(),
            env: &env,
            read_file: &|path, limit| self.read(path, limit),
            ..input(&files)
        })
    }
}

/// Returns the service `web` of a valid stack, without warnings.
pub(super) fn web_of(files: &[(&str, &str)], names: &[&str]) -> StackService {
    match Disk(files).stack(names, &[]) {
        Ok((mut spec, warnings)) => {
            assert_eq!(warnings, Vec::<String>::new());
            spec.services.remove("shop_web").expect("a service web")
        }
        Err(errors) => panic!("{errors:#?}"),
    }
}

pub(super) fn errors_of(files: &[(&str, &str)], names: &[&str]) -> Vec<String> {
    Disk(files).stack(names, &[]).expect_err("an invalid stack")
}

#[test]
fn files_are_merged_by_the_rules_of_compose() {
    let base = "
services:
  web:
    image: web:1
    command: [serve, --debug]
    environment: {LEVEL: debug, KEEP: 1, PASSED: no}
    labels: [a=1, b=2]
    ports:
      - {target: 80, published: 8080, mode: host}
      - {target: 90, published: 9090, mode: host}
    volumes: [./conf:/etc/conf, data:/data]
    secrets: [key]
    networks: [front]
    deploy: {replicas: 1, labels: {c: 3}, placement: {constraints: [node.role==worker]}}
  db: {image: db}
networks: {front: , back: }
volumes: {data: }
secrets: {key: {environment: TAG}}
";
    let production = "
services:
  web:
    image: web:2
    command: serve
    environment: [LEVEL=info, PASSED]
    labels: {b: 4}
    ports:
      - {target: 80, published: 8080, mode: host, protocol: tcp}
      - {target: 81, published: 8081, mode: host}
    volumes: [{type: volume, source: data, target: /etc/conf, read_only: true}]
    secrets: [{source: key, target: /run/secrets/key, mode: 0400}]
    networks: {back: {aliases: [www]}}
    deploy: {replicas: 3, placement: {constraints: [node.labels.disk==ssd]}}
";
    let files = [("base.yml", base), ("production.yml", production)];
    let (spec, _) = Disk(&files)
        .stack(&["base.yml", "production.yml"], &[])
        .expect("valid");
    assert_eq!(spec.services.len(), 2);
    let web = &spec.services["shop_web"];
    let container = &web.spec.template.container;
    assert_eq!(container.image, "web:2");
    assert_eq!(container.command, Some(vec!["serve".into()]));
    assert_eq!(container.env, ["KEEP=1", "LEVEL=info", "PASSED=on"]);
    assert_eq!(
        serde_json::json!(container.labels),
        serde_json::json!({"a": "1", "b": "4"})
    );
    let ports: Vec<_> = web.spec.ports.iter().map(|port| port.published).collect();
    assert_eq!(ports, [8080, 9090, 8081]);
    let mounts: Vec<_> = container
        .mounts
        .iter()
        .map(|m| (m.target.as_str(), m.read_only))
        .collect();
    assert_eq!(mounts, [("/etc/conf", true), ("/data", false)]);
    let modes: Vec<_> = web.payloads.iter().map(|file| file.mode).collect();
    assert_eq!(modes, [0o400]);
    assert_eq!(
        web.networks.keys().collect::<Vec<_>>(),
        ["shop_back", "shop_front"]
    );
    assert_eq!(web.spec.mode.replicas(), Some(3));
    assert_eq!(web.spec.template.placement.constraints.len(), 2);
}

#[test]
fn tags_reset_and_override_earlier_values() {
    let base = "
services:
  web:
    image: a
    command: b
    environment: {A: 1, B: 2}
    ports: [{target: 1, published: 1, mode: host}]
    labels: {a: 1}
";
    let other = "
services:
  web:
    command: !reset null
    environment: {A: !reset null}
    ports: !override
      - {target: 2, published: 2, mode: host}
    labels: !override {b: 2}
";
    let web = web_of(&[("a.yml", base), ("b.yml", other)], &["a.yml", "b.yml"]);
    let container = &web.spec.template.container;
    assert_eq!(container.command, None);
    assert_eq!(container.env, ["B=2"]);
    assert_eq!(container.labels.keys().collect::<Vec<_>>(), ["b"]);
    assert_eq!(
        web.spec
            .ports
            .iter()
            .map(|port| port.target)
            .collect::<Vec<_>>(),
        [2]
    );
}

#[test]
fn errors_name_the_file_that_they_come_from() {
    let files = [
        (
            "a.yml",
            "services:\n  web:\n    image: Web\n    deploy: {replicas: x}\n    ports: [a]\n",
        ),
        (
            "b.yml",
            "services:\n  web:\n    labels: [=]\n    deploy:\n      replicas: y\n",
        ),
    ];
    let errors = errors_of(&files, &["a.yml", "b.yml"]);
    let starts = [
        "a.yml:3: services.web.image: ",
        "a.yml:5: services.web.ports",
        "b.yml:3: services.web.labels[0]: ",
        "b.yml:5: services.web.deploy.replicas: ",
    ];
    assert_eq!(errors.len(), starts.len(), "{errors:#?}");
    for (error, start) in errors.iter().zip(starts) {
        assert!(error.starts_with(start), "{error}");
    }
    let files = [
        (
            "a.yml",
            "services:\n  web:\n    image: a\n    deploy:\n      placement: {constraints: []}\n",
        ),
        ("b.yml", "services:\n  web:\n    deploy: []\n"),
    ];
    assert_eq!(
        errors_of(&files, &["a.yml", "b.yml"]),
        [
            "b.yml:3: services.web.deploy: a list can't be merged with a mapping at a.yml:5; write !override before the value to replace the earlier one"
        ]
    );
}

#[test]
fn documents_of_one_file_are_merged() {
    let text = "---\nservices: {web: {image: a}}\n---\nservices: {web: {image: b}}\n---\n";
    assert_eq!(
        web_of(&[("a.yml", text)], &["a.yml"])
            .spec
            .template
            .container
            .image,
        "b"
    );
}

#[test]
fn env_files_set_variables_of_containers() {
    let files = [
        (
            "stack.yml",
            "services:\n  web:\n    image: a\n    environment: [OWN=1, FROM=$SECRET]\n    env_file:\n      - one.env\n      \
             - {path: two.env, format: raw}\n      - {path: none.env, required: false}\n    label_file: labels\n    \
             labels: {b: own}\n",
        ),
        (
            "one.env",
            "A=$SECRET-$OWN\nB='x y' # comment\nOWN=2\nexport PASSED\n",
        ),
        ("two.env", "B=\"raw\"\n"),
        ("labels", "a=1\nb=2\n"),
        (".env", "SECRET=s3cret\nTAG=ignored\n"),
    ];
    let web = web_of(&files, &["stack.yml"]);
    let container = &web.spec.template.container;
    assert_eq!(
        container.env,
        [
            "A=s3cret-1",
            "B=\"raw\"",
            "FROM=s3cret",
            "OWN=1",
            "PASSED=on"
        ]
    );
    assert_eq!(
        serde_json::json!(container.labels),
        serde_json::json!({"a": "1", "b": "own"})
    );
}

#[test]
fn problems_of_env_files_are_reported_once() {
    let files = [
        (
            "stack.yml",
            "services:\n  a: {image: a, env_file: bad.env}\n  b: {image: b, env_file: [bad.env, none.env]}\n  \
             c: {image: c, env_file: none.env}\n",
        ),
        ("bad.env", "A=1\nnot valid=2\n"),
    ];
    assert_eq!(
        errors_of(&files, &["stack.yml"]),
        [
            "stack.yml:3: services.b.env_file[1]: can't read /home/me/shop/none.env: entity not found; relative paths start at \
             the Compose file's folder (also in service c)",
            "bad.env:2: ' ' is not allowed in the name of a variable",
        ]
    );
}

#[test]
fn a_broken_default_env_file_is_refused() {
    let stack = "services: {web: {image: a, environment: ['P=${P:-admin}', 'Q=${Q:?}']}}";
    for (text, error) in [
        (
            "P=\"secret\nQ=1\n",
            ".env:1: the value of P has a \" that is not closed",
        ),
        (
            "Q=1\nnot valid=2\n",
            ".env:2: ' ' is not allowed in the name of a variable",
        ),
    ] {
        let files = [("stack.yml", stack), (".env", text)];
        assert_eq!(errors_of(&files, &["stack.yml"]), [error]);
    }

    let files = [
        ("stack.yml", "include: [db/stack.yml]"),
        ("db/stack.yml", "services: {db: {image: a}}"),
        ("db/.env", "P='secret"),
    ];
    assert!(errors_of(&files, &["stack.yml"])[0].starts_with("db/.env:1: "));
}

#[test]
fn an_unreadable_default_env_file_is_refused_unless_it_is_a_folder() {
    let read = |kind: io::ErrorKind| {
        shown(Input {
            read_file: &|_, _| Err(kind.into()),
            ..input(&[("stack.yml", &web(""))])
        })
    };
    assert_eq!(
        read(io::ErrorKind::PermissionDenied).unwrap_err(),
        [".env: can't read the file: permission denied"]
    );
    assert!(read(io::ErrorKind::IsADirectory).is_ok());
}

#[test]
fn given_env_files_replace_the_default_one() {
    let files = [
        (
            "stack.yml",
            "services: {web: {image: \"$A:$B\", command: $TAG$COMPOSE_PROJECT_NAME}}",
        ),
        (".env", "A=default\n"),
        ("a.env", "A=a\nB=1\nTAG=ignored\n"),
        ("b.env", "B=2$A\n"),
    ];
    let disk = Disk(&files);
    let env_files = ["/home/me/shop/a.env", "/home/me/shop/b.env"];
    let (spec, _) = shown(Input {
        env_files: env_files.map(PathBuf::from).into(),
        read_file: &|path, limit| disk.read(path, limit),
        ..input(&files[..1])
    })
    .expect("valid");
    let container = &spec.services["shop_web"].spec.template.container;
    assert_eq!(container.image, "a:2a");
    assert_eq!(container.command, Some(vec!["7.2shop".into()]));
}

#[test]
fn services_without_an_active_profile_are_not_deployed() {
    let text = "services:
  web: {image: a, profiles: []}
  test: {image: Invalid, restart: 1, profiles: [test, ci]}
  debug: {image: d, profiles: [debug]}
  trace: {image: t, profiles: [debug], depends_on: [debug]}
";
    let files = [("stack.yml", text)];
    let names = |profiles: &[&str]| {
        let (spec, warnings) = Disk(&files).stack(&["stack.yml"], profiles).expect("valid");
        (spec.services.into_keys().collect::<Vec<_>>(), warnings)
    };
    let (services, warnings) = names(&[]);
    assert_eq!(services, ["shop_web"]);
    assert!(warnings.is_empty(), "{warnings:?}");
    assert_eq!(
        names(&["debug"]).0,
        ["shop_debug", "shop_trace", "shop_web"]
    );

    let text = "services:\n  a: {image: a, depends_on: [b]}\n  b: {image: b, profiles: [x]}\n";
    assert_eq!(
        errors_of(&[("stack.yml", text)], &["stack.yml"]),
        [
            "stack.yml:2: services.a.depends_on: the service \"b\" is not deployed, because its profile is not active; add --profile x"
        ]
    );
    let text = "services: {b: {image: b, profiles: [x]}}\n";
    assert_eq!(
        errors_of(&[("stack.yml", text)], &["stack.yml"]),
        ["stack.yml:1: services: no service has an active profile; add --profile x"]
    );
    // The option would replace the profiles of the variable.
    let files = [("stack.yml", text), (".env", "COMPOSE_PROFILES=y")];
    assert_eq!(
        errors_of(&files, &["stack.yml"]),
        ["stack.yml:1: services: no service has an active profile; add x to COMPOSE_PROFILES"]
    );
    let files = [("stack.yml", text), (".env", "COMPOSE_PROFILES=y, x")];
    assert!(Disk(&files).stack(&["stack.yml"], &[]).is_ok());
}

#[test]
fn paths_start_in_the_home_folder_or_beside_the_file() {
    let text = "
services:
  web:
    image: a
    volumes: [~/site:/srv, .env:/app/.env, .config/x:/x:ro, {type: bind, source: ~/y, target: /y}]
    secrets: [s]
secrets: {s: {file: ~/shop/s.txt}}
";
    let files = [("stack.yml", text), ("s.txt", "secret")];
    let web = web_of(&files, &["stack.yml"]);
    let sources: Vec<_> = web
        .spec
        .template
        .container
        .mounts
        .iter()
        .map(|mount| mount.source.clone())
        .collect();
    let paths = [
        "/home/me/site",
        "/home/me/shop/.env",
        "/home/me/shop/.config/x",
        "/home/me/y",
    ];
    assert_eq!(
        sources,
        paths.map(|path| api::model::MountSource::Bind(path.into()))
    );
}

#[test]
fn many_services_may_share_one_anchor() {
    let variables: String = (0..50).map(|n| format!("  V{n}: value\n")).collect();
    let services: String = (0..100)
        .map(|n| format!("  s{n}: {{image: a, environment: *env}}\n"))
        .collect();
    let text = format!("x-env: &env\n{variables}services:\n{services}");
    let (spec, _) = read_file(&text).expect("valid");
    assert!(
        spec.services
            .values()
            .all(|s| s.spec.template.container.env.len() == 50)
    );
}

#[test]
fn a_problem_of_many_services_is_one_line() {
    let services: String = (10..50)
        .map(|n| format!("  s{n}: {{image: a, credential_spec: {{file: x}}}}\n"))
        .collect();
    let errors = refused(&format!("services:\n{services}"));
    let others: Vec<String> = (11..50).map(|n| format!("s{n}")).collect();
    assert_eq!(errors.len(), 1, "{errors:#?}");
    assert!(
        errors[0].starts_with("stack.yml:2: services.s10.credential_spec: "),
        "{errors:?}"
    );
    assert!(
        errors[0].ends_with(&format!(" (also in services {})", others.join(", "))),
        "{errors:?}"
    );
}

#[test]
fn files_in_utf_16_are_read_and_other_encodings_refused() {
    let text = web("labels: {a: ü}");
    let utf_16: Vec<u8> = [0xfeff]
        .into_iter()
        .chain(text.encode_utf16())
        .flat_map(u16::to_le_bytes)
        .collect();
    let latin: Vec<u8> = text
        .chars()
        .map(|c| u8::try_from(u32::from(c)).expect("latin"))
        .collect();
    let read = |bytes| {
        shown(Input {
            files: vec![("a.yml".into(), bytes)],
            ..input(&[])
        })
    };
    assert_eq!(read(utf_16), read(text.into_bytes()));
    assert_eq!(
        read(latin).expect_err("latin"),
        ["a.yml:4: the text is not UTF-8; save the file as UTF-8"]
    );
}

#[test]
fn labels_of_the_service_are_inserted_into_its_environment() {
    let text = r#"
services:
  web:
    image: web
    deploy: {labels: {tier: front}}
    environment:
      A: '{{index .Service.Labels "com.docker.stack.namespace"}}/{{ index .Service.Labels "tier" }}'
      B: '{{index .Service.Labels "none"}}{{.Task.Slot}} {{index .Labels "tier"}}'
"#;
    let (spec, _) = Disk(&[("stack.yml", text)])
        .stack(&["stack.yml"], &[])
        .expect("valid");
    assert_eq!(
        spec.services["shop_web"].spec.template.container.env,
        [
            "A=shop/front",
            r#"B={{.Task.Slot}} {{index .Labels "tier"}}"#
        ]
    );
}
