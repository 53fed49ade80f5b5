use super::*;
use crate::fuzzing::successor;
use proptest::prelude::*;
use serde_json::{Map, json};

fn convert(body: Value) -> Result<Config> {
    config(&read(&body)?, &|_| None)
}

fn with_host(host: Value) -> Result<Config> {
    convert(json!({ "Image": "a", "HostConfig": host }))
}

fn shown(config: &Config) -> Value {
    json!(successor(config))
}

#[test]
fn a_setting_that_changes_isolation_data_or_reachability_is_refused_by_name() {
    for (host, name) in [
        (
            json!({ "StorageOpt": { "size": "1G" } }),
            "HostConfig.StorageOpt",
        ),
        (
            json!({ "ReadonlyPaths": ["/a"] }),
            "HostConfig.ReadonlyPaths",
        ),
        (json!({ "UsernsMode": "private" }), "UsernsMode"),
        (json!({ "Runtime": "kata" }), "kata"),
        (json!({ "SecurityOpt": ["magic"] }), "magic"),
        (json!({ "Binds": ["/a:/b:fast"] }), "fast"),
        (json!({ "Binds": ["a/b:/b"] }), "absolute path"),
        (
            json!({ "Binds": ["a:/b"], "VolumeDriver": "flocker?" }),
            "flocker",
        ),
        (
            json!({ "Mounts": [{ "Type": "image", "Target": "/a" }] }),
            "image",
        ),
        (
            json!({ "PortBindings": { "80/tcp": [{ "HostPort": "9-8" }] } }),
            "9-8",
        ),
        (
            json!({ "PortBindings": { "80/tcp": [{ "HostPort": "70000" }] } }),
            "70000",
        ),
        (json!({ "Memory": "1g" }), "HostConfig.Memory"),
    ] {
        let message = with_host(host).unwrap_err().message;
        assert!(message.contains(name), "{message}");
    }
}

#[test]
fn a_tuning_setting_is_stored_with_a_warning() {
    let body =
        json!({ "Image": "a", "HostConfig": { "BlkioWeight": 10, "BlkioDeviceReadBps": [] } });
    assert_eq!(
        warnings(&read(&body).unwrap()),
        ["HostConfig.BlkioWeight has no effect in clusterd"]
    );
    assert_eq!(
        shown(&convert(body).unwrap())["HostConfig"]["BlkioWeight"],
        10
    );
}

#[test]
fn zero_values_and_unknown_keys_set_nothing() {
    let zeros = json!({ "BlkioWeight": 0, "Memory": 0, "MemorySwappiness": -1, "PidsLimit": 0, "Dns": null, "IpcMode": "", "Colour": "red" });
    assert_eq!(
        with_host(zeros).unwrap().spec,
        with_host(json!({})).unwrap().spec
    );
}

#[test]
fn the_mac_address_and_the_links_of_a_container_belong_to_its_first_network() {
    let on = |network: &str| {
        let host = json!({ "NetworkMode": network, "Links": ["/db:/old/store"] });
        convert(json!({ "Image": "a", "MacAddress": "02:00:00:00:00:0A", "HostConfig": host }))
            .unwrap()
    };
    let (back, default) = (on("back"), on(""));
    let options = &back.endpoints[0].options;
    assert_eq!(options.mac.unwrap().to_string(), "02:00:00:00:00:0a");
    assert_eq!(options.links, [("db".to_owned(), "store".to_owned())]);
    assert_eq!(shown(&back)["HostConfig"]["Links"], Value::Null);
    assert_eq!(
        shown(&default)["HostConfig"]["Links"],
        json!(["/db:/web/store"])
    );
    for wrong in [
        "01:00:00:00:00:01",
        "00:00:00:00:00:00",
        "02:00",
        "02:00:00:00:00:+1",
    ] {
        assert!(
            convert(json!({ "Image": "a", "MacAddress": wrong })).is_err(),
            "{wrong}"
        );
    }
}

#[test]
fn an_update_changes_only_its_own_limits() {
    let mut config =
        with_host(json!({ "CpuPeriod": 50_000, "CpuQuota": 25_000, "Memory": 9 })).unwrap();
    let mut update = |body: Value| {
        Update::new(crate::protocol::typed(&body).unwrap())
            .unwrap()
            .apply(&mut config);
        let host = shown(&config)["HostConfig"].take();
        let fields = ["CpuQuota", "NanoCpus", "Memory", "BlkioWeight"];
        json!([
            config.spec.resources.nano_cpus_max,
            fields.map(|key| host[key].clone())
        ])
    };
    assert_eq!(
        update(json!({ "cpuquota": 50_000, "BlkioWeight": 20 })),
        json!([1_000_000_000, [50_000, 0, 9, 20]])
    );
    assert_eq!(update(json!({ "NanoCpus": 7 })), json!([7, [0, 7, 9, 20]]));
    assert_eq!(
        update(json!({ "CpuQuota": -1 })),
        json!([null, [-1, 0, 9, 20]])
    );
}

#[test]
fn a_variable_without_a_name_is_refused() {
    for entry in ["=foo", "", "A=\0"] {
        let error = convert(json!({ "Image": "a", "Env": [entry] })).unwrap_err();
        assert!(error.message.contains("invalid environment variable"));
    }
}

#[test]
fn the_protected_paths_are_shown_and_stay_protected_in_a_successor() {
    let first = shown(&with_host(json!({})).unwrap());
    assert_eq!(first["HostConfig"]["MaskedPaths"][0], "/proc/acpi");
    assert_eq!(first["HostConfig"]["ReadonlyPaths"][0], "/proc/bus");
    assert!(!convert(first).unwrap().spec.security.unmask_paths);
    let privileged = shown(&with_host(json!({ "Privileged": true })).unwrap());
    assert_eq!(privileged["HostConfig"]["MaskedPaths"], Value::Null);
}

/// Version 0.1 stored the request as the client sent it, and changed only the engine's settings in an update.
#[test]
fn a_container_of_an_earlier_version_reads_back() {
    let config: Config = serde_json::from_value(json!({
        "spec": { "image": "a", "resources": { "nano_cpus_max": 2_000_000_000 } },
        "endpoints": [{ "network": "back", "aliases": [], "addr": null }],
        "request": { "Image": "a", "name": "web", "AttachStdout": true, "Cmd": "top",
            "HostConfig": { "NetworkMode": "back", "CpuQuota": 100, "Binds": ["a:/b"], "Unknown": 0 } },
    }))
    .unwrap();
    let shown = shown(&config);
    assert_eq!(shown["AttachStdout"], true);
    assert_eq!(shown["HostConfig"]["Binds"], json!(["a:/b"]));
    assert_eq!(shown["HostConfig"]["NanoCpus"], 2_000_000_000);
    assert_eq!(read_back::summary(&config).network_mode, "back");
}

/// Values that the fields of `Config` may have.
const CONFIG: &str = r#"{
    "Hostname": ["box"], "Domainname": ["a.test"], "User": ["7:8"], "WorkingDir": ["/a/"], "StopSignal": ["HUP", "9"],
    "AttachStdin": [true], "AttachStderr": [true, false], "Tty": [true], "OpenStdin": [true], "StdinOnce": [true],
    "Env": [[], ["B=1", "A", "B=2"]], "Cmd": [["a", "b c"]], "Entrypoint": [[], ["e"]], "Shell": [["sh"]], "OnBuild": [[]],
    "Labels": [{}, {"a": "", "A": "b"}], "Volumes": [{"/v": {}}], "ExposedPorts": [{"80/tcp": {}, "53/udp": {}}],
    "StopTimeout": [-1, 0, 25], "MacAddress": ["02:42:AC:11:00:0A"], "ArgsEscaped": [true],
    "Healthcheck": [{"Test": ["NONE"], "Interval": 5000000, "Timeout": 0, "StartPeriod": 0, "StartInterval": 1000000, "Retries": 2}]
}"#;

/// Values that the fields of `HostConfig` may have.
const HOST_CONFIG: &str = r#"{
    "AutoRemove": [true], "Init": [true, false], "ConsoleSize": [[24, 80]], "Annotations": [{"a": "b"}], "ContainerIDFile": ["/id"],
    "RestartPolicy": [{"Name": "on-failure", "MaximumRetryCount": 3}, {"Name": "always", "MaximumRetryCount": 0}],
    "LogConfig": [{"Type": "json-file", "Config": {}}, {"Type": "local", "Config": {"max-size": "1m"}}],
    "NetworkMode": ["bridge", "default", "back", "container:db"], "PublishAllPorts": [true],
    "PortBindings": [{"80/tcp": [{"HostIp": "", "HostPort": ""}, {"HostIp": "::", "HostPort": "81"}], "53/udp": []}],
    "ExtraHosts": [["a:192.0.2.1", "b=::1"]], "Dns": [[], ["192.0.2.1"]], "DnsSearch": [["."]], "DnsOptions": [["ndots:1"]],
    "Binds": [["/a:/b:ro,z", "data:/c"]], "Tmpfs": [{"/t": "size=3M,exec"}], "VolumeDriver": ["local"], "ShmSize": [1024],
    "Mounts": [[{"Type": "tmpfs", "Target": "/m", "TmpfsOptions": {"Mode": 1023, "Options": [["noexec"]]}}],
        [{"Type": "bind", "Source": "/a", "Target": "/m", "Consistency": "cached", "BindOptions": {"Propagation": "rslave"}}]],
    "Privileged": [true], "ReadonlyRootfs": [true], "CapAdd": [["net_admin", "CAP_CHOWN"]], "CapDrop": [["ALL"]], "GroupAdd": [["9"]],
    "SecurityOpt": [["no-new-privileges:true", "label=disable"]], "MaskedPaths": [[]], "Sysctls": [{"net.core.somaxconn": "9"}],
    "PidMode": ["host", "container:db"], "IpcMode": ["shareable", "host"], "UTSMode": ["host"], "CgroupnsMode": ["private"],
    "UsernsMode": ["host"], "Isolation": ["default"], "CgroupParent": ["p"], "OomScoreAdj": [-5], "OomKillDisable": [true, false],
    "Devices": [[{"PathOnHost": "/dev/zero", "PathInContainer": "", "CgroupPermissions": ""}]], "DeviceCgroupRules": [["c 7:128 rwm"]],
    "Ulimits": [[{"Name": "nofile", "Soft": 1, "Hard": -1}]], "Memory": [6291456], "MemoryReservation": [1], "MemorySwap": [-1, 9],
    "MemorySwappiness": [0, 40], "NanoCpus": [500000000], "CpuQuota": [-1, 25000], "CpuPeriod": [50000], "CpuShares": [2],
    "CpusetCpus": ["0,1"], "CpusetMems": ["0"], "PidsLimit": [7], "BlkioWeight": [10], "CpuRealtimeRuntime": [500],
    "BlkioDeviceReadIOps": [[{"Path": "/dev/sda", "Rate": 5}]], "KernelMemoryTCP": [9], "IOMaximumIOps": [1]
}"#;

/// Returns objects with some of a table's fields.
fn some_of(table: &str) -> impl Strategy<Value = Map<String, Value>> + use<> {
    let table: std::collections::BTreeMap<String, Vec<Value>> =
        serde_json::from_str(table).unwrap();
    let fields = table.into_iter().map(|(key, values)| {
        proptest::option::of(
            proptest::sample::select(values).prop_map(move |value| (key.clone(), value)),
        )
    });
    fields
        .collect::<Vec<_>>()
        .prop_map(|chosen| chosen.into_iter().flatten().collect())
}

proptest! {
    #[test]
    fn a_container_reads_back_as_written(own in some_of(CONFIG), host in some_of(HOST_CONFIG), is_lower: bool) {
        let written = |fields: &Map<String, Value>| -> Value {
            let key = |key: &String| if is_lower { key.to_lowercase() } else { key.clone() };
            fields.iter().map(|(own, value)| (key(own), value.clone())).collect()
        };
        let mut body = written(&own);
        body["image"] = json!("a");
        body["hostconfig"] = written(&host);
        let stored = serde_json::to_vec(&convert(body).unwrap()).unwrap();
        let config: Config = serde_json::from_slice(&stored).unwrap();
        let first = shown(&config);
        for (key, value) in &own {
            prop_assert_eq!(&first[key], value, "{}", key);
        }
        for (key, value) in &host {
            prop_assert_eq!(&first["HostConfig"][key], value, "{}", key);
        }
        // Watchtower and Portainer create a successor from the output of `inspect`.
        prop_assert_eq!(shown(&convert(first.clone()).unwrap()), first);
    }
}
