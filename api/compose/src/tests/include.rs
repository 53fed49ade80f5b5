//! Tests of `extends` and `include`.

use super::files::{Disk, errors_of};

#[test]
fn services_extend_others_of_the_same_and_of_other_files() {
    let files = [
        (
            "stack.yml",
            "services:\n  web:\n    extends: {file: common/base.yml, service: app}\n    environment: {B: 2}\n  \
             worker: {extends: web, command: work}\n",
        ),
        (
            "common/base.yml",
            "services:\n  app:\n    extends: minimal\n    environment: {A: 1, B: 1}\n    volumes: [./html:/html]\n    \
             env_file: app.env\n  minimal: {image: \"app:${TAG}\"}\n",
        ),
        ("common/app.env", "A=0\nC=3\n"),
    ];
    let (spec, _) = Disk(&files).stack(&["stack.yml"], &[]).expect("valid");
    let container = |name: &str| spec.services[name].spec.template.container.clone();
    let web = container("shop_web");
    assert_eq!(web.image, "app:7.2");
    assert_eq!(web.env, ["A=1", "B=2", "C=3"]);
    let worker = container("shop_worker");
    assert_eq!(worker.command, Some(vec!["work".into()]));
    assert_eq!((worker.env, &worker.mounts), (web.env, &web.mounts));
    let source = api::model::MountSource::Bind("/home/me/shop/common/html".into());
    assert_eq!(web.mounts[0].source, source);
}

#[test]
fn invalid_extends_are_refused() {
    let stack = "services:
  a: {extends: b}
  b: {extends: {service: a}}
  c: {image: c, extends: {service: app, file: none.yml}}
  d: {image: d, extends: {service: ap, file: base.yml}}
  e: {image: e, extends: {file: base.yml}}
";
    let files = [
        ("stack.yml", stack),
        ("base.yml", "services: {app: {image: Wrong}}"),
    ];
    let errors = errors_of(&files, &["stack.yml"]);
    insta::assert_snapshot!(errors.join("\n"), @r#"
    stack.yml:2: services.a.extends: services extend each other in a cycle: a -> b -> a; remove one of these extends
    stack.yml:4: services.c.extends: can't read /home/me/shop/none.yml: entity not found; relative paths start at the Compose file's folder
    stack.yml:5: services.d.extends: there is no service "ap" in base.yml; did you mean app?
    stack.yml:6: services.e.extends: the service is missing; add service: NAME
    "#);
}

#[test]
fn included_files_have_their_own_folder_and_variables() {
    let files = [
        (
            "stack.yml",
            "include:\n  - db/compose.yml\n  - path: [web/a.yml, web/b.yml]\n    project_directory: .\n    env_file: web.env\n\
             services:\n  db: {command: \"${VERSION:-none}\"}\n",
        ),
        (
            "db/compose.yml",
            "name: other\nservices:\n  db: {image: \"db:${VERSION}\", environment: [VERSION, TAG], volumes: [./data:/data]}\n\
             configs: {c: {file: c.txt}}\n",
        ),
        ("db/.env", "VERSION=5\nTAG=ignored\n"),
        ("db/c.txt", "content"),
        (
            "web/a.yml",
            "services: {web: {image: \"web:$V\", volumes: [./html:/html]}}",
        ),
        ("web/b.yml", "services: {web: {command: b}}"),
        ("web.env", "V=6"),
    ];
    let (spec, warnings) = Disk(&files).stack(&["stack.yml"], &[]).expect("valid");
    assert_eq!(warnings, Vec::<String>::new());
    let container = |name: &str| &spec.services[name].spec.template.container;
    let bind = |path: &str| api::model::MountSource::Bind(path.into());
    let db = container("shop_db");
    assert_eq!(
        (db.image.as_str(), db.command.as_deref()),
        ("db:5", Some(&["none".to_owned()][..]))
    );
    assert_eq!(db.env, ["TAG=7.2", "VERSION=5"]);
    assert_eq!(db.mounts[0].source, bind("/home/me/shop/db/data"));
    let web = container("shop_web");
    assert_eq!(
        (web.image.as_str(), web.command.as_deref()),
        ("web:6", Some(&["b".to_owned()][..]))
    );
    assert_eq!(web.mounts[0].source, bind("/home/me/shop/html"));
    assert_eq!(spec.payloads[0].data.as_bytes(), b"content");
}

#[test]
fn two_files_may_include_the_same_one() {
    let files = [
        (
            "stack.yml",
            "include: [a.yml, b.yml]\nservices: {web: {image: w}}",
        ),
        ("a.yml", "include: [c.yml]"),
        ("b.yml", "include: [c.yml]"),
        (
            "c.yml",
            "services: {db: {image: d, ports: [{target: 1, published: 1, mode: host}]}}",
        ),
    ];
    let (spec, _) = Disk(&files).stack(&["stack.yml"], &[]).expect("valid");
    assert_eq!(spec.services["shop_db"].spec.ports.len(), 1);
}

#[test]
fn invalid_includes_are_refused() {
    let files = [
        (
            "stack.yml",
            "include:\n  - a.yml\n  - none.yml\n  - oci://example.com/x\n  - {pth: a}\nservices: {web: {image: w}}",
        ),
        ("a.yml", "include: [stack.yml]"),
    ];
    let errors = errors_of(&files, &["stack.yml"]);
    insta::assert_snapshot!(errors.join("\n"), @r#"
    stack.yml:3: include[1]: can't read /home/me/shop/none.yml: entity not found; relative paths start at the Compose file's folder
    stack.yml:4: include[2]: oci://example.com/x is not on this machine; download it, and include the file
    stack.yml:5: include[3]: the path is missing; add path: FILE
    stack.yml:5: include[3].pth: unknown key; use path, project_directory and env_file
    a.yml:1: include[0]: files include each other in a cycle: stack.yml -> a.yml -> stack.yml; remove one of these includes
    "#);
}

#[test]
fn the_build_context_of_an_included_file_defaults_to_its_folder() {
    let files = [
        ("stack.yml", "include: [web/c.yml]"),
        ("web/c.yml", "services: {web: {build: {target: a}}}"),
        ("web/Dockerfile", "FROM scratch AS a"),
    ];
    // A service without an image is refused if its Dockerfile isn't found.
    let (spec, _) = Disk(&files).stack(&["stack.yml"], &[]).expect("valid");
    assert_eq!(
        spec.services["shop_web"].spec.template.container.image,
        "shop-web"
    );
}
