use super::{settings, show};
use crate::protocol::{Result, typed};
use engine::networks::{Driver, NetworkInfo, NetworkSettings};
use proptest::prelude::*;
use proptest::sample::subsequence;
use serde_json::{Map, Value, json};

fn read(body: &Value) -> Result<(Driver, NetworkSettings, Vec<String>)> {
    settings::read(typed(body)?)
}

/// Returns the description of a new network.
fn created(body: &Value) -> Value {
    let (driver, mut settings, _) = read(body).unwrap();
    if driver == Driver::Overlay {
        settings = NetworkSettings {
            spec: settings.spec,
            ..NetworkSettings::default()
        };
    }
    json!(show::network(&NetworkInfo {
        id: "1".into(),
        name: settings.spec.name.clone(),
        driver,
        created: Default::default(),
        gateway: "10.77.0.1/24".parse().ok(),
        settings,
        in_use: false,
    }))
}

fn some_of(object: Value) -> impl Strategy<Value = Map<String, Value>> {
    let all: Vec<_> = object.as_object().unwrap().clone().into_iter().collect();
    let len = all.len();
    subsequence(all, 0..=len).prop_map(Map::from_iter)
}

proptest! {
    #[test]
    fn a_network_reads_back_as_it_was_written(
        driver in "bridge|overlay",
        flags in some_of(json!({"Internal": true, "Attachable": true, "Labels": {"a": ""}})),
        options in some_of(json!({
            "encrypted": "true", "com.docker.network.driver.mtu": "01400", "com.docker.network.bridge.name": "br-web",
            "com.docker.network.bridge.enable_icc": "1", "own": "",
        })),
        mut pool in some_of(json!({
            "Gateway": "10.77.0.254", "IPRange": "10.77.0.130/25", "AuxiliaryAddresses": {"printer": "10.77.0.9"},
        })),
        ipam_options in some_of(json!({"a": "b"})),
    ) {
        pool.insert("Subnet".into(), "10.77.0.0/24".into());
        let mut body = json!({"Name": "web", "Driver": driver, "Options": options});
        body["IPAM"] = json!({"Driver": "default", "Config": [pool], "Options": (!ipam_options.is_empty()).then_some(ipam_options)});
        body.as_object_mut().unwrap().extend(flags);
        let shown = created(&body);
        if !pool.contains_key("Gateway") {
            body["IPAM"]["Config"][0]["Gateway"] = "10.77.0.1".into();
        }
        for (key, written) in body.as_object().unwrap() {
            prop_assert_eq!(&shown[key], written);
        }
    }
}

#[test]
fn known_options_take_effect_and_others_get_a_warning() {
    let body = json!({
        "name": "web", "driver": "overlay", "CheckDuplicate": true, "Options": {"encrypted": "true", "own": "1"},
        "IPAM": {"Config": [{"Subnet": "10.77.0.0/24", "Gateway": "10.77.0.254"}]},
    });
    let (_, NetworkSettings { spec, .. }, warnings) = read(&body).unwrap();
    assert!(spec.encrypted && spec.reserved.contains(&[10, 77, 0, 254].into()));
    assert_eq!(warnings, ["the network option own has no effect"]);
    let plain =
        read(&json!({"Name": "web", "Driver": "overlay", "IPAM": {"Config": []}, "Options": {}}));
    assert_eq!(plain.unwrap().1.spec.docker_form, "");
}

#[test]
fn settings_that_change_isolation_or_reachability_are_refused() {
    for (mut body, expected) in [
        (
            json!({"Options": {"com.docker.network.bridge.host_binding_ipv4": "127.0.0.1"}}),
            "host_binding_ipv4",
        ),
        (
            json!({"Options": {"com.docker.network.bridge.enable_ip_masquerade": "False"}}),
            "masquerade",
        ),
        (
            json!({"Options": {"com.docker.network.bridge.gateway_mode_ipv4": "isolated"}}),
            "gateway_mode",
        ),
        (json!({"Driver": "macvlan"}), "macvlan"),
        (json!({"Driver": "overlay", "Ingress": true}), "ingress"),
        (json!({"ConfigFrom": {"Network": "other"}}), "ConfigFrom"),
        (
            json!({"Driver": "overlay", "IPAM": {"Config": [{"Gateway": "10.0.0.1"}]}}),
            "no matching subnet",
        ),
    ] {
        body["Name"] = "web".into();
        let error = read(&body).unwrap_err();
        assert!(error.message.contains(expected), "{body}: {error:?}");
    }
}

#[test]
fn a_bridge_gets_the_settings_of_its_ipv6_pool() {
    let pool = json!({"Subnet": "fd00::/64", "IPRange": "fd00::1:1/112", "Gateway": "fd00::f", "AuxiliaryAddresses": {"a": "fd00::a"}});
    let body = json!({"Name": "web", "EnableIPv6": true, "IPAM": {"Config": [pool]}});
    let (_, settings, warnings) = read(&body).unwrap();
    assert_eq!(
        json!([settings.ip_range6, settings.gateway6, settings.reserved6]),
        json!(["fd00::1:0/112", "fd00::f", ["fd00::a"]])
    );
    assert!(warnings[0].contains("outside over IPv4"), "{warnings:?}");
}

#[test]
fn an_ipv6_subnet_shows_its_gateway() {
    let body =
        json!({"Name": "web", "EnableIPv6": true, "IPAM": {"Config": [{"Subnet": "fd00::/64"}]}});
    assert_eq!(created(&body)["IPAM"]["Config"][1]["Gateway"], "fd00::1");
}
