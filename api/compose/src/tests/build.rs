//! `build:`

use super::*;

fn builds(text: &str) -> Vec<Build> {
    read_with_builds(input(&[("stack.yml", text)])).unwrap().2
}

#[test]
fn a_built_image_is_named_after_stack_and_service() {
    let text = "
services:
  web:
    build:
      context: ./app
      args: [A=1, PASSED, UNSET]
      target: slim
      extra_hosts: ['db:10.0.0.9']
      secrets: [{source: password, target: token}]
secrets:
  password: {file: password.txt}";
    assert_eq!(taken(text).0.spec.template.container.image, "shop-web");
    let build = &builds(text)[0];
    assert_eq!(build.tags, ["shop-web"]);
    assert_eq!(build.context, Path::new("/home/me/shop/app"));
    assert_eq!(Vec::from_iter(build.args.values()), ["1", "on"]);
    assert_eq!(build.target.as_deref(), Some("slim"));
    assert_eq!(build.extra_hosts, ["db:10.0.0.9"]);
    assert_eq!(build.secrets["token"].as_bytes(), b"hunter2\n");
}

#[test]
fn a_service_that_cannot_be_built_runs_its_image() {
    assert_eq!(builds(&web("build: app"))[0].tags, ["nginx"]);
    for (lines, reason) in [
        ("build: .", "there is no /home/me/shop/Dockerfile"),
        ("build: https://example.com/a.git", "is a URL"),
        ("build: {context: app, ssh: [default]}", "the key ssh"),
        ("build: app\npull_policy: always", "pull_policy"),
    ] {
        assert_eq!(builds(&web(lines)), []);
        assert!(taken(&web(lines)).1[0].contains(reason), "{lines}");
        let without_image = web(lines).replace("image: nginx", "");
        assert!(refused(&without_image)[0].contains(reason), "{lines}");
    }
}

#[test]
fn an_image_that_services_share_is_built_once() {
    let text = "
services:
  web: {build: app}
  worker: {build: {context: ./app}}
  a: {build: app, image: app}
  b: {build: app, image: app}
  debug: {build: {context: app, target: debug}}";
    let tags: Vec<_> = builds(text).iter().map(|it| it.tags.join(" ")).collect();
    assert_eq!(tags, ["shop-web shop-worker app", "shop-debug"]);
}
