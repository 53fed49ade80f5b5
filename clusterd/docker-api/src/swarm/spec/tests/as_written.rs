//! A spec reads back as it was written, for as long as that is true.

use super::super::{Networks, created, merge, service, show, updated};
use crate::protocol::typed;
use api::model::{Meta, Network, NetworkId, NetworkSpec, ServiceSpec};
use proptest::prelude::*;
use proptest::sample::{select, subsequence};
use serde_json::{Value, json};

const ID_1: &str = "0000000000000000000000001";
const ID_2: &str = "0000000000000000000000002";

/// Returns two networks whose names have another order than their ids.
fn networks() -> Networks {
    let network = |(id, name): (u128, &str)| Network {
        id: NetworkId(id),
        meta: Meta::default(),
        spec: NetworkSpec {
            name: name.into(),
            ..NetworkSpec::default()
        },
        vni: 1,
        subnet: "10.0.0.0/24".parse().unwrap(),
        containers: Vec::new(),
        proxies: Vec::new(),
    };
    let all = [(1, "front"), (2, "back")].map(network);
    all.map(|network| (network.id, network)).into()
}

/// Returns an object with some of the fields, and all of `always`.
fn object(
    always: Value,
    fields: Vec<(&'static str, BoxedStrategy<Value>)>,
) -> BoxedStrategy<Value> {
    let entry = |(key, value): (&'static str, BoxedStrategy<Value>)| {
        (Just(key), proptest::option::of(value))
    };
    let entries: Vec<_> = fields.into_iter().map(entry).collect();
    let fill = move |entries: Vec<(&str, Option<Value>)>| {
        let mut object = always.clone();
        for (key, value) in entries {
            value.into_iter().for_each(|value| object[key] = value);
        }
        object
    };
    entries.prop_map(fill).boxed()
}

fn one_of(values: Value) -> BoxedStrategy<Value> {
    select(values.as_array().unwrap().clone()).boxed()
}

/// Returns a list of some of the values, in any order.
fn list_of(values: Value) -> BoxedStrategy<Value> {
    let all = values.as_array().unwrap().clone();
    let len = all.len();
    subsequence(all, 1..=len)
        .prop_shuffle()
        .prop_map(Value::Array)
        .boxed()
}

fn container() -> BoxedStrategy<Value> {
    let file = |name| json!({"Name": name, "UID": "0", "GID": "00", "Mode": 292});
    object(
        json!({"Image": "web", "Isolation": "default"}),
        vec![
            ("Image", one_of(json!(["web:latest", "web:2"]))),
            ("Command", one_of(json!([[""], ["sh"]]))),
            (
                "Env",
                list_of(json!([
                    "A=1",
                    "BARE",
                    "T={{index .Service.Labels \"tier\"}}"
                ])),
            ),
            ("Init", one_of(json!([true, false]))),
            ("Hosts", list_of(json!(["10.0.0.1 a b", "10.0.0.2\tc"]))),
            (
                "CapabilityAdd",
                list_of(json!(["NET_ADMIN", "cap_sys_time", "CAP_CHOWN"])),
            ),
            (
                "StopGracePeriod",
                any::<u32>().prop_map(Value::from).boxed(),
            ),
            (
                "Healthcheck",
                one_of(json!([{}, {"Test": ["NONE"], "Retries": 0}, {"Interval": 1_500_001}])),
            ),
            ("DNSConfig", one_of(json!([{}, {"Search": ["a"]}]))),
            (
                "Privileges",
                one_of(
                    json!([{}, {"CredentialSpec": {"File": "a"}}, {"Seccomp": {"Mode": "default"}}]),
                ),
            ),
            (
                "Secrets",
                list_of(json!([
                    {"SecretID": ID_1, "SecretName": "key", "File": file("/run/secrets/key")},
                    {"SecretID": ID_2, "SecretName": "cert", "File": file("cert")},
                ])),
            ),
            (
                "Configs",
                list_of(json!([{"ConfigID": ID_1, "ConfigName": "app", "File": file("app")}])),
            ),
            (
                "Mounts",
                list_of(json!([
                    {"Type": "bind", "Source": "/a", "Target": "/a", "Consistency": "cached"},
                    {"Type": "volume", "Source": "b", "Target": "/b", "VolumeOptions": {"DriverConfig": {"Name": "local"}}},
                    {"Type": "tmpfs", "Target": "/c", "TmpfsOptions": {}},
                ])),
            ),
        ],
    )
}

/// Returns specs that have the values which dockerd fills in, so that they read back without any change.
fn spec() -> BoxedStrategy<Value> {
    let policy = || {
        let always = json!({"Parallelism": 1, "FailureAction": "pause", "MaxFailureRatio": 0.0, "Order": "stop-first"});
        object(
            always,
            vec![
                ("Parallelism", one_of(json!([0, 2]))),
                ("Delay", one_of(json!([0, 5]))),
                ("Monitor", one_of(json!([0, 5_000_000_000_u64, 7]))),
                ("MaxFailureRatio", one_of(json!([0.4, 0.33333]))),
            ],
        )
    };
    let placement = object(
        json!({}),
        vec![
            (
                "Constraints",
                list_of(json!(["node.role == manager", "node.labels.a!=b"])),
            ),
            (
                "Preferences",
                list_of(
                    json!([{"Spread": {"SpreadDescriptor": "zone"}}, {"Spread": {"SpreadDescriptor": "node.id"}}]),
                ),
            ),
            (
                "Platforms",
                list_of(json!([{"Architecture": "amd64", "OS": "linux"}, {"OS": "linux"}])),
            ),
        ],
    );
    let task = object(
        json!({"ContainerSpec": {"Image": "web", "Isolation": "default"}, "ForceUpdate": 0, "Runtime": "container"}),
        vec![
            ("ContainerSpec", container()),
            ("ForceUpdate", any::<u64>().prop_map(Value::from).boxed()),
            (
                "LogDriver",
                one_of(
                    json!([{"Name": "json-file"}, {"Name": "local", "Options": {"max-size": "1m"}}, {"Name": "none"}]),
                ),
            ),
            (
                "Resources",
                one_of(json!([{}, {"Limits": {"Pids": -1}}, {"Reservations": {"NanoCPUs": 5}}])),
            ),
            (
                "RestartPolicy",
                one_of(
                    json!([{"Condition": "any", "MaxAttempts": 0}, {"Condition": "none", "Delay": 5, "MaxAttempts": 2, "Window": 0}]),
                ),
            ),
            ("Placement", placement),
            (
                "Networks",
                list_of(
                    json!([{"Target": ID_1, "DriverOpts": {"a": "b"}}, {"Target": ID_2, "Aliases": ["db"]}]),
                ),
            ),
        ],
    );
    let ports = list_of(json!([
        {"Protocol": "tcp", "TargetPort": 80, "PublishMode": "ingress"},
        {"Protocol": "tcp", "TargetPort": 80, "PublishedPort": 32_000, "PublishMode": "ingress", "Name": "http"},
        {"Protocol": "udp", "TargetPort": 53, "PublishedPort": 53, "PublishMode": "host"},
    ]));
    let rest = object(
        json!({"Name": "web", "Labels": {}, "Mode": {"Replicated": {"Replicas": 1}}}),
        vec![
            (
                "Labels",
                one_of(json!([{"tier": "front"}, {"com.docker.stack.namespace": "shop"}])),
            ),
            ("UpdateConfig", policy()),
            ("RollbackConfig", policy()),
            (
                "EndpointSpec",
                object(json!({"Mode": "vip"}), vec![("Ports", ports)]),
            ),
        ],
    );
    let join = |(mut spec, task): (Value, Value)| {
        spec["TaskTemplate"] = task;
        spec
    };
    (rest, task).prop_map(join).boxed()
}

/// Makes the changes that the leader makes to a spec.
fn store(mut spec: ServiceSpec) -> ServiceSpec {
    let open = spec
        .ingress_ports
        .iter_mut()
        .filter(|port| port.published == 0);
    open.zip(30_000..)
        .for_each(|(port, number)| port.published = number);
    let networks = networks();
    spec.template
        .networks
        .sort_by_key(|on| &networks[&on.network].spec.name);
    spec.template.container.pinned_image = None;
    spec
}

fn create(body: &Value) -> ServiceSpec {
    store(created(typed(body).unwrap(), &networks()).unwrap())
}

fn update(stored: &ServiceSpec, body: &Value) -> ServiceSpec {
    store(updated(stored, 7, typed(body).unwrap(), &networks(), 51).unwrap())
}

/// Returns the settings of a spec that have an effect, in a form that can be compared.
fn meaning(mut spec: ServiceSpec) -> ServiceSpec {
    (spec.docker_form, spec.template.force) = (None, 0);
    merge::canonical(spec)
}

proptest! {
    #[test]
    fn a_spec_reads_back_after_a_creation_and_after_an_update(first in spec(), mut second in spec()) {
        let stored = create(&first);
        prop_assert_eq!(&json!(show(&stored, false)), &first);
        second["Labels"] = first["Labels"].clone();
        prop_assert_eq!(json!(show(&update(&stored, &second), false)), second);
    }

    #[test]
    fn posting_a_spec_again_changes_only_the_traces(body in spec(), defaults: bool) {
        let mut stored = create(&body);
        stored.template.force = 3;
        let again = update(&stored, &json!(show(&stored, defaults)));
        prop_assert_ne!(&again.docker_form, &stored.docker_form);
        prop_assert_eq!(ServiceSpec { docker_form: stored.docker_form.clone(), ..again }, stored);
    }

    #[test]
    fn a_reply_is_true_after_another_tool_has_changed_the_service(first in spec(), second in spec()) {
        let changed = ServiceSpec { docker_form: create(&first).docker_form, ..create(&second) };
        let mut shown = service::read(show(&changed, false)).unwrap();
        merge::keep_chosen_ports(&mut shown, &changed);
        prop_assert_eq!(meaning(shown), meaning(changed));
    }
}

fn ansibles_spec() -> Value {
    json!({"Name": "web", "TaskTemplate": {
        "ContainerSpec": {"Image": "web", "CapabilityAdd": ["NET_ADMIN"], "Env": ["LONG=".to_owned() + &"x".repeat(9_000)]},
        "Placement": {"Constraints": ["node.role == manager"]},
        "ForceUpdate": 1_800_000_000_000_u64,
    }})
}

#[test]
fn a_change_by_another_tool_leaves_the_spelling_of_other_settings() {
    let mut spec = create(&ansibles_spec());
    assert!(spec.docker_form.as_ref().unwrap().spelling.len() < 300);
    spec.template.container.cap_add = vec!["CHOWN".into()];
    let shown = json!(show(&spec, false).task_template);
    assert_eq!(
        shown["ContainerSpec"]["CapabilityAdd"],
        json!(["CAP_CHOWN"])
    );
    assert_eq!(
        shown["Placement"]["Constraints"],
        json!(["node.role == manager"])
    );
}

#[test]
fn only_another_value_of_force_update_replaces_the_tasks() {
    let mut body = ansibles_spec();
    let stored = create(&body);
    assert_eq!(update(&stored, &body).template, stored.template);
    body["TaskTemplate"]["ForceUpdate"] = 1.into();
    assert_ne!(update(&stored, &body).template, stored.template);
}
