use super::*;
use crate::testing::{self, apply};
use api::model::{LEVEL, Role};
use api::proto::StringList;

fn cluster() -> State {
    let nodes = [(1, "boss", Role::Manager), (2, "hand", Role::Worker)].map(|(id, name, role)| {
        let mut node = testing::node(id, name);
        (node.spec.role, node.cert.role) = (role, role);
        node.description.level = LEVEL;
        Op::CreateNode(Box::new(node))
    });
    let mut web = testing::service(1, "web");
    web.spec.routes = vec![syntax::short("https://shop.test -> 80").unwrap()];
    let mut ops = Vec::from(nodes);
    ops.extend([Op::RaiseLevel(LEVEL), Op::CreateService(Box::new(web))]);
    testing::state_of(ops)
}

/// Sets one option, and returns the remarks or the refusal.
fn update(state: &mut State, option: &str, value: &str) -> Result<String, String> {
    let mut change = RouteSettingsChange::default();
    let text = Some(value.to_owned());
    let list = Some(StringList {
        values: vec![value.to_owned()],
    });
    match option {
        "email" => change.acme_email = text,
        "directory" => change.acme_directory = text,
        "ca" => change.acme_ca_pem = text,
        "constraint" => change.constraints = list,
        "proxy" => change.trusted_proxies = list,
        _ => change.dashboard = text,
    }
    let settings = changed(state, &change).map_err(|refusal| refusal.text.to_string())?;
    let ops = vec![state.put_record("", settings)];
    let notes = review(state, &ops).map_err(|refusal| refusal.text.to_string())?;
    apply(state, ops);
    Ok(Message::list(notes).to_string())
}

#[test]
fn invalid_settings_are_refused() {
    for (option, value, part) in [
        ("email", "admin", "such as admin@example.com"),
        ("email", "a@b.test,c@d.test", "not valid"),
        ("directory", "http://ca.test/dir", "https://ca.example.com"),
        ("ca", "hello", "PEM"),
        ("ca", "-----BEGIN PRIVATE KEY-----", "private key"),
        ("constraint", "edge", "KEY==VALUE"),
        ("constraint", "node.labels.edge==true", "no node"),
        ("proxy", "10.0.0.0/33", "not an address"),
        ("dashboard", "http://admin.test", "needs HTTPS"),
        ("dashboard", "https://admin.test/ui", "without a path"),
        (
            "dashboard",
            "https://shop.test",
            "service web has the route",
        ),
    ] {
        let error = update(&mut cluster(), option, value).unwrap_err();
        assert!(error.contains(part), "{value}: {error}");
    }
    let error = update(&mut testing::cluster_state(), "proxy", "10.0.0.1").unwrap_err();
    assert!(error.contains("upgrade clusterd"), "{error}");
}

#[test]
fn the_dashboard_needs_a_manager_that_serves_routes() {
    let mut state = cluster();
    let notes = update(&mut state, "dashboard", "https://Admin.Example.com/").unwrap();
    for part in [
        "https://admin.example.com.",
        "managers only: boss",
        "user add",
        "--acme-email",
    ] {
        assert!(notes.contains(part), "{notes}");
    }
    let error = update(&mut state, "constraint", "node.role==worker").unwrap_err();
    assert!(error.contains("only managers serve it"), "{error}");
    update(&mut state, "dashboard", "").unwrap();
    let notes = update(&mut state, "constraint", "node.role==worker").unwrap();
    assert!(
        notes.contains("served by boss; point their DNS names at hand"),
        "{notes}"
    );
}

#[test]
fn strict_workers_are_told_to_stop_serving_routes() {
    let state = cluster();
    let mut strict = (**state.cluster().unwrap()).clone();
    strict.spec.strict_workers = true;
    let op = Op::UpdateCluster {
        at_revision: strict.meta.revision,
        cluster: Box::new(strict),
    };
    let notes = Message::list(review(&state, &[op]).unwrap()).to_string();
    assert!(
        notes.contains("no longer served by hand") && notes.contains("Strict"),
        "{notes}"
    );
}
