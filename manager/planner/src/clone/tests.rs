use super::close::judge;
use super::*;
use crate::deploy;
use crate::testing::{self, apply, state_of};
use api::model::LEVEL;
use api::proto::CloneStackRequest;

const NOW: Timestamp = Timestamp(1_000);
const SHOP: &str = "services:
  web:
    image: web
    ports: ['8080:80']
    labels: [traefik.enable=true]
    logging: {driver: syslog}
    volumes: ['/etc/localtime:/etc/localtime:ro']
    deploy: {replicas: 2, resources: {reservations: {memory: 1G}}}
  db: {image: db, volumes: ['data:/data']}
  mail: {image: mail, deploy: {x-schedule: '@daily'}}
  proxy: {image: proxy, volumes: ['/var/run/docker.sock:/var/run/docker.sock']}
volumes: {data: {name: orders}}";

fn with_shop() -> State {
    let mut state = state_of(vec![Op::RaiseLevel(LEVEL)]);
    testing::deploy(&mut state, &testing::stack("shop", SHOP), "");
    state
}

fn clone(state: &mut State, name: &str, without: &[&str]) -> Result<(), String> {
    let without = without.iter().map(ToString::to_string).collect();
    let request = CloneStackRequest {
        id: vec![7; 16].into(),
        source: "shop".into(),
        name: name.into(),
        lifetime_ms: 60_000,
        without,
        ..Default::default()
    };
    let begun = request::draft(state, &request, NOW)
        .and_then(|(draft, _)| draft.begin(state, &[], String::new(), NOW, crate::testing::new_id));
    apply(state, begun.map_err(|refusal| refusal.text.to_string())?.0);
    apply(state, job::advance(state, name, NOW));
    Ok(())
}

/// Returns the refusal of a file that reaches the plan as it is.
fn refusal(state: &State, stack: &str, file: &str) -> String {
    let (ops, _) = deploy::plan(
        state,
        &testing::stack(stack, file),
        &Default::default(),
        NOW,
        crate::testing::new_id,
    )
    .unwrap();
    judge(state, &ops, NOW).unwrap_err().text.to_string()
}

#[test]
fn a_copy_keeps_only_harmless_settings() {
    let mut state = with_shop();
    let refused = clone(&mut state, "trial", &[]).unwrap_err();
    assert!(
        refused.contains("/var/run/docker.sock") && refused.ends_with("--without proxy"),
        "{refused}"
    );
    clone(&mut state, "trial", &["shop_proxy"]).unwrap();
    assert_eq!(state.services_of_stack("trial").count(), 2);
    let web = &state.service_by_name("trial_web").unwrap().spec;
    let container = &web.template.container;
    assert_eq!(
        (
            web.published().count(),
            container
                .labels
                .keys()
                .filter(|key| *key != api::model::BACKGROUND_LABEL)
                .count(),
            &*container.logging.driver
        ),
        (0, 0, "")
    );
    assert_eq!(
        (
            web.mode.replicas(),
            container.resources.memory_bytes_reserved
        ),
        (Some(2), None)
    );
    assert!(
        state
            .network_by_name("trial_default")
            .unwrap()
            .spec
            .internal
    );
    let volume = &find(&state, "trial").unwrap().volumes[0];
    assert_eq!([&volume.name, &volume.source], ["trial_orders", "orders"]);
}

#[test]
fn the_file_of_the_source_changes_nothing_in_a_copy() {
    let mut state = with_shop();
    clone(&mut state, "shop_test", &["proxy"]).unwrap();
    let (file, _) = admit(&state, testing::stack("shop_test", SHOP)).unwrap();
    let (_, reply) = deploy::plan(
        &state,
        &file,
        &Default::default(),
        NOW,
        crate::testing::new_id,
    )
    .unwrap();
    assert_eq!(
        [reply.created, reply.updated, reply.removed].concat(),
        [""; 0]
    );
}

#[test]
fn no_change_opens_a_copy_or_shares_its_parts() {
    let mut state = with_shop();
    clone(&mut state, "trial", &["proxy"]).unwrap();
    for (stack, keys, reason) in [
        ("trial", "ports: ['10.0.0.1:81:80']", "publishes a port"),
        ("trial", "networks: [default, real]", "to the outside"),
        (
            "trial",
            "x-routes: ['http://open.test -> 80']",
            "has a route",
        ),
        ("trial", "privileged: true", "is privileged"),
        ("trial", "volumes: ['orders:/data']", "isn't the copy's"),
        (
            "other",
            "volumes: ['trial_orders:/data']",
            "belongs to the temporary copy",
        ),
    ] {
        let file = format!(
            "services: {{web: {{image: web, {keys}}}}}
networks: {{default: {{internal: true}}, real: {{external: true, name: shop_default}}}}
volumes: {{orders: {{external: true}}, trial_orders: {{external: true}}}}"
        );
        let text = refusal(&state, stack, &file);
        assert!(text.contains(reason), "{keys}: {text}");
    }
}

#[test]
fn a_copy_takes_no_volume_of_others_and_expires() {
    let mut state = with_shop();
    let other = "services: {db: {image: db, volumes: ['data:/data']}}\nvolumes: {data: {name: taken_orders}}";
    testing::deploy(&mut state, &testing::stack("other", other), "");
    assert!(
        clone(&mut state, "taken", &["proxy"])
            .unwrap_err()
            .contains("in use")
    );
    clone(&mut state, "trial", &["proxy"]).unwrap();
    assert!(job::advance(&state, "trial", NOW.plus_ms(59_999)).is_empty());
    let end = job::advance(&state, "trial", NOW.plus_ms(60_000));
    apply(&mut state, end);
    assert!(!state.stacks().contains_key("trial"));
    assert!(
        admit(&state, testing::stack("trial", SHOP)).is_err(),
        "its volumes may still exist"
    );
}
