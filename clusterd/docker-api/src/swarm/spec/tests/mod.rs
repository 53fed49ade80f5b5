mod as_written;

use super::{Networks, created, show, updated, warnings};
use crate::protocol::{Result, typed};
use api::model::{Dependency, MountSource, ServiceSpec};
use serde_json::{Value, json};

/// Returns a spec in its normal form, with a value in each field that has an effect.
fn full() -> Value {
    serde_json::from_str(include_str!("full_spec.json")).unwrap()
}

fn read(body: &Value) -> Result<ServiceSpec> {
    created(typed(body)?, &Networks::new())
}

/// Returns a spec from another tool, with settings that Docker's spec lacks.
fn stored() -> ServiceSpec {
    let mut spec = read(&full()).unwrap();
    spec.docker_form = None;
    spec.depends_on.push(Dependency::default());
    spec.ingress_ports[0].addr = Some([127, 0, 0, 1].into());
    spec.update.monitor_ms = 0;
    spec.template.force = 4;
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

/// Returns the spec after an update, without the traces of the request.
fn update(version: u32, edit: impl FnOnce(&mut Value)) -> ServiceSpec {
    let mut body = json!(show(&stored(), false));
    edit(&mut body);
    let mut spec = updated(
        &stored(),
        1,
        typed(&body).unwrap(),
        &Networks::new(),
        version,
    )
    .unwrap();
    (spec.docker_form, spec.template.container.pinned_image) = (None, None);
    spec
}

#[test]
fn each_field_with_an_effect_reaches_the_model() {
    let spec = read(&full()).unwrap();
    assert_eq!(spec.docker_form.as_ref().unwrap().spelling, "");
    assert_eq!(json!(show(&spec, false)), full());
    assert_eq!(spec.stack.as_deref(), Some("shop"));
    assert_eq!(spec.template.container.entrypoint.unwrap(), ["sh", "-c"]);
    assert_eq!(spec.template.container.stop_grace_ms, Some(3));
}

#[test]
fn an_update_changes_only_the_edited_settings() {
    let spec = update(51, |body| {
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
        container["Privileges"] =
            json!({"SELinuxContext": container["Privileges"]["SELinuxContext"]});
        container["OomScoreAdj"].take();
        container["Healthcheck"]["StartInterval"].take();
        container["Mounts"][0]["VolumeOptions"]["Subpath"].take();
        container["Mounts"][1]["BindOptions"]["CreateMountpoint"].take();
        container["Mounts"][2]["TmpfsOptions"]["Options"].take();
        container["Mounts"].as_array_mut().unwrap().reverse();
    });
    assert_eq!(spec, stored());
}

#[test]
fn keys_match_in_any_case_and_unknown_ones_are_skipped() {
    let body = json!({
        "Mode": {"replicated": {"Replicas": 0}}, "version": 7, "registryId": 1,
        "TaskTemplate": {"Resources": {"Reservation": {"MemoryBytes": 1_000_000}}},
    });
    let spec = read(&body).unwrap();
    assert_eq!(spec.mode.replicas(), Some(0));
    assert_eq!(spec.template, Default::default());
}

#[test]
fn a_job_has_swarms_defaults() {
    for (job, expected) in [
        (json!({}), (1, None)),
        (json!({"MaxConcurrent": 3}), (3, None)),
        (json!({"TotalCompletions": 3}), (3, Some(1))),
        (
            json!({"MaxConcurrent": 9, "TotalCompletions": 3}),
            (3, None),
        ),
    ] {
        let spec = read(&json!({"Mode": {"ReplicatedJob": job}})).unwrap();
        assert_eq!(
            (spec.mode.replicas().unwrap(), spec.max_concurrent),
            expected
        );
    }
}

#[test]
fn settings_without_an_effect_get_a_warning() {
    let body = json!({"TaskTemplate": {
        "Networks": [{"Target": "host", "DriverOpts": {"a": "b"}}],
        "Placement": {"Preferences": [{"Spread": {"SpreadDescriptor": "zone"}}]},
        "ContainerSpec": {"Privileges": {"CredentialSpec": {"File": "a.json"}}},
    }});
    assert_eq!(warnings(&typed(&body).unwrap()).len(), 3);
    assert!(warnings(&typed(&full()).unwrap()).is_empty());
}

#[test]
fn a_refusal_names_the_field() {
    let mount = |mount| json!({"TaskTemplate": {"ContainerSpec": {"Mounts": [mount]}}});
    for (body, expected) in [
        (
            json!({"TaskTemplate": {"Runtime": "plugin"}}),
            "TaskTemplate.Runtime",
        ),
        (
            json!({"TaskTemplate": {"PluginSpec": {"Name": "a"}}}),
            "PluginSpec",
        ),
        (json!({"TaskTemplate": 1}), "TaskTemplate: expected"),
        (
            json!({"TaskTemplate": {"ContainerSpec": {"Isolation": "hyperv"}}}),
            "Isolation",
        ),
        (
            json!({"EndpointSpec": {"Ports": [{"TargetPort": 70000}]}}),
            "Ports.TargetPort",
        ),
        (json!({"UpdateConfig": {"Delay": -1}}), "UpdateConfig.Delay"),
        (
            json!({"Mode": {"Global": {}, "Replicated": {}}}),
            "only one service mode",
        ),
        (
            json!({"Networks": [{"Target": "back"}]}),
            "network back not found",
        ),
        (
            mount(json!({"BindOptions": {"NonRecursive": true}})),
            "bind-recursive",
        ),
        (
            mount(json!({"VolumeOptions": {"Subpath": "a"}})),
            "VolumeOptions",
        ),
        (
            mount(json!({"Type": "volume", "VolumeOptions": {"DriverConfig": {"Name": "ebs?"}}})),
            "ebs",
        ),
    ] {
        let error = read(&body).unwrap_err();
        assert!(error.message.contains(expected), "{body}: {error:?}");
    }
}
