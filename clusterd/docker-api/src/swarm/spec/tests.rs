use super::{Networks, read, show, updated};
use api::model::{Dependency, MountSource, ServiceSpec};
use serde_json::{Value, json};

/// Returns a spec with a value in each supported field.
fn full() -> Value {
    serde_json::from_str(include_str!("full_spec.json")).unwrap()
}

/// Returns a spec with settings that Docker's spec lacks.
fn stored() -> ServiceSpec {
    let mut spec = read(full(), &Networks::new()).unwrap();
    spec.depends_on.push(Dependency::default());
    spec.ingress_ports[0].addr = Some([127, 0, 0, 1].into());
    spec.update.monitor_ms = 0;
    spec.template.disconnect.exclusive = true;
    spec.template.placement.ignore_volumes = true;
    spec.template.payloads.reverse();
    let container = &mut spec.template.container;
    container.privileged = true;
    container.entrypoint = Some(Vec::new());
    container.resources.cpuset = Some("0".into());
    container.mounts[2].source = MountSource::Tmpfs(vec!["size=1m".into(), "noexec".into()]);
    spec
}

fn update(version: u32, edit: impl FnOnce(&mut Value)) -> ServiceSpec {
    let mut body = show(&stored());
    edit(&mut body);
    updated(&stored(), body, &Networks::new(), version).unwrap()
}

#[test]
fn each_supported_field_is_returned_as_it_was_posted() {
    let spec = read(full(), &Networks::new()).unwrap();
    assert_eq!(show(&spec), full());
    assert_eq!(spec.stack.as_deref(), Some("shop"));
    assert_eq!(spec.template.container.entrypoint.unwrap(), ["sh", "-c"]);
    assert_eq!(spec.template.container.stop_grace_ms, Some(3));
}

#[test]
fn an_update_changes_only_the_edited_settings() {
    let spec = update(44, |body| {
        body["Mode"]["Replicated"]["Replicas"] = 7.into();
        let template = &mut body["TaskTemplate"];
        template["Resources"]["Limits"]["Pids"].take();
        template["ContainerSpec"]["Labels"].take();
        template["ContainerSpec"]["Mounts"]
            .as_array_mut()
            .unwrap()
            .remove(0);
    });
    let mut expected = stored();
    expected.mode.scale(7);
    let container = &mut expected.template.container;
    container.resources.pids_max = None;
    container.labels.clear();
    container.mounts.remove(0);
    assert_eq!(spec, expected);
}

#[test]
fn an_old_client_that_sorts_lists_and_drops_new_fields_changes_nothing() {
    let spec = update(41, |body| {
        let container = &mut body["TaskTemplate"]["ContainerSpec"];
        container["Privileges"].take();
        container["OomScoreAdj"].take();
        container["Healthcheck"]["StartInterval"].take();
        container["Mounts"][0]["VolumeOptions"]["Subpath"].take();
        container["Mounts"][1]["BindOptions"]["CreateMountpoint"].take();
        container["Mounts"].as_array_mut().unwrap().reverse();
    });
    assert_eq!(spec, stored());
}

#[test]
fn keys_match_in_any_case() {
    let body = json!({"Mode": {"replicated": {"Replicas": 0}}});
    assert_eq!(
        read(body, &Networks::new()).unwrap().mode.replicas(),
        Some(0)
    );
}

#[test]
fn a_refusal_names_the_field() {
    for (body, expected) in [
        (
            r#"{"TaskTemplate": {"Runtime": "plugin"}}"#,
            "TaskTemplate.Runtime",
        ),
        (
            r#"{"TaskTemplate": {"PluginSpec": {"Name": "a"}}}"#,
            "TaskTemplate.PluginSpec",
        ),
        (r#"{"TaskTemplate": 1}"#, "TaskTemplate: expected"),
        (
            r#"{"EndpointSpec": {"Ports": [{"TargetPort": 70000}]}}"#,
            "Ports[0].TargetPort",
        ),
        (r#"{"UpdateConfig": {"Delay": -1}}"#, "UpdateConfig.Delay"),
        (
            r#"{"Mode": {"ReplicatedJob": {"MaxConcurrent": 1, "TotalCompletions": 2}}}"#,
            "MaxConcurrent",
        ),
        (
            r#"{"Networks": [{"Target": "back"}]}"#,
            "network back not found",
        ),
    ] {
        let error = read(serde_json::from_str(body).unwrap(), &Networks::new()).unwrap_err();
        assert!(error.message.contains(expected), "{body}: {error:?}");
    }
}
