//! Marks on the values that come from variables and env files.

use super::*;

#[test]
fn values_of_variables_and_env_files_are_marked_through_anchors_and_merges() {
    let base = "
x-env: &env {ANCHOR: 'a${TWO}', PLAIN: '2'}
services:
  web:
    image: nginx
    command: serve --token $PASSED
    entrypoint: 'echo $$HOME'
    env_file: app.env
    environment: {<<: *env, PASSED: null, DEFAULT: '${UNSET:-a}', REPLACED: $TWO}
    labels: [a=$TWO, b=2]
    deploy: {replicas: $TWO, endpoint_mode: vip}
    volumes: ['share:/data']
  db:
    image: redis
    environment: [PASSED, LIST=$TWO, PLAIN=2]
    volumes: ['plain:/data']
volumes:
  plain:
  share: {driver_opts: {type: cifs, device: //nas/a, o: 'password=$TWO'}}";
    let later = "services: {web: {environment: [LATER=$TWO, REPLACED=2]}}";
    let read_file = |path: &Path, limit| match path.ends_with("app.env") {
        true => Ok(b"FILE=1\nPLAIN=3\n".to_vec()),
        false => disk(path, limit),
    };
    let (spec, _) = shown(Input {
        read_file: &read_file,
        ..input(&[("a.yml", base), ("b.yml", later)])
    })
    .unwrap();
    let marks = |name: &str| {
        let keys = spec.services[name].spec.variables.0.clone();
        Vec::from_iter(keys.unwrap()).join(" ")
    };
    assert_eq!(
        marks("shop_web"),
        "command deploy.replicas environment.ANCHOR environment.FILE environment.LATER environment.PASSED labels.a volumes"
    );
    assert_eq!(marks("shop_db"), "environment.LIST environment.PASSED");
}
