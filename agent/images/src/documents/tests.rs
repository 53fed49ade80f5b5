use std::collections::BTreeMap;

use super::manifest::OCI_CONFIG;
use super::*;
use crate::digest::Digest;
use crate::error::Error;
use crate::fault::Fault;

fn config(diff_ids: &[Digest]) -> Vec<u8> {
    serde_json::to_vec(&serde_json::json!({
        "architecture": "amd64", "os": "linux", "created": "2024-01-01T00:00:00Z",
        "config": { "Env": ["A=b"], "Cmd": null, "ExposedPorts": {"80/tcp": {}}, "Volumes": {"/data": {}},
                    "User": "redis", "Labels": null, "Entrypoint": ["/e"], "StopSignal": "SIGQUIT" },
        "rootfs": { "type": "layers", "diff_ids": diff_ids },
    }))
    .unwrap()
}

fn manifest(media_type: &str, layers: usize) -> Vec<u8> {
    let layer =
        serde_json::json!({ "mediaType": media_type, "digest": Digest::of(b"l"), "size": 1 });
    serde_json::to_vec(&serde_json::json!({
        "schemaVersion": 2,
        "config": { "mediaType": OCI_CONFIG, "digest": Digest::of(b"c"), "size": 1 },
        "layers": vec![layer; layers],
    }))
    .unwrap()
}

#[test]
fn a_config_with_nulls_is_parsed() {
    let m = parse_manifest("m", &manifest(OCI_LAYER, 2)).unwrap();
    let (a, b) = (Digest::of(b"1"), Digest::of(b"2"));
    let doc = parse_image("m", Digest::of(b"m"), &m, &config(&[a, b])).unwrap();
    assert_eq!(doc.config.env, ["A=b"]);
    assert_eq!(doc.config.exposed_ports, ["80/tcp"]);
    assert_eq!(doc.config.volumes, ["/data"]);
    assert_eq!(doc.config.stop_signal.as_deref(), Some("SIGQUIT"));
    assert_eq!(doc.config.platform.architecture, "amd64");
    assert!(doc.config.cmd.is_empty());
    assert_eq!(doc.layers[0].chain_id, a);
    assert_eq!(doc.layers[1].chain_id, Digest::chain(Some(&a), &b));
}

#[test]
fn contradictions_and_unknown_media_types_are_refused() {
    let m = parse_manifest("m", &manifest(OCI_LAYER, 2)).unwrap();
    let error = parse_image("m", Digest::of(b"m"), &m, &config(&[Digest::of(b"1")])).unwrap_err();
    assert!(
        error
            .to_string()
            .contains("1 diff_ids, but its manifest 2 layers"),
        "{error}"
    );
    for bad in [
        "application/vnd.oci.image.layer.v1.tar+gzip+encrypted",
        "text/plain",
        "",
    ] {
        let error = parse_manifest("m", &manifest(bad, 1)).unwrap_err();
        assert!(
            matches!(
                error,
                Error::Invalid {
                    fault: Fault::MediaType(_),
                    ..
                }
            ),
            "{error}"
        );
    }
    let error = parse_manifest("m", br#"{"schemaVersion":1,"fsLayers":[]}"#).unwrap_err();
    assert!(error.to_string().contains("manifest.v1"), "{error}");
    assert!(parse_manifest("m", b"{").is_err());
}

#[test]
fn the_entry_for_the_host_platform_is_selected() {
    let entry = |os: &str, arch: &str, name: &[u8]| Descriptor {
        media_type: OCI_MANIFEST.to_owned(),
        digest: Digest::of(name).to_string(),
        size: 1,
        platform: Some(Platform {
            os: os.to_owned(),
            architecture: arch.to_owned(),
            variant: None,
        }),
        annotations: BTreeMap::new(),
    };
    let host = Platform {
        os: "linux".to_owned(),
        architecture: "arm64".to_owned(),
        variant: None,
    };
    let mut index = Index {
        manifests: vec![
            entry("linux", "amd64", b"a"),
            entry("unknown", "unknown", b"u"),
            entry("linux", "arm64", b"b"),
        ],
    };
    assert_eq!(
        select("x", &index, &host).unwrap().digest,
        Digest::of(b"b").to_string()
    );
    index.manifests.pop();
    let error = select("x", &index, &host).unwrap_err().to_string();
    assert!(
        error.contains("linux/arm64") && error.contains("linux/amd64, unknown/unknown"),
        "{error}"
    );
    index.manifests = vec![Descriptor {
        platform: None,
        ..entry("", "", b"c")
    }];
    assert!(select("x", &index, &host).is_ok());
}

#[test]
fn the_highest_variant_that_runs_is_selected() {
    for (wanted, offered, expected) in [
        ("arm/v7", "arm/v5 arm/v6 arm/v7", Some("arm/v7")),
        ("arm/v6", "arm/v7 arm/v5 arm/v6", Some("arm/v6")),
        ("arm/v7", "arm/v5 arm/v6", Some("arm/v6")),
        ("arm", "arm/v5 arm/v7", Some("arm/v7")),
        ("arm/v6", "arm/v7", None),
        ("arm/v6", "arm/v7 arm", Some("arm")),
        ("amd64", "amd64/v3 amd64/v2 amd64", Some("amd64")),
        ("amd64", "amd64/v3 amd64/v2", Some("amd64/v2")),
        ("amd64/v3", "amd64 amd64/v4 amd64/v3", Some("amd64/v3")),
        ("amd64/v3", "amd64", Some("amd64")),
        ("arm64", "arm/v7 arm64/v8.2 arm64/v8", Some("arm64/v8")),
        ("arm64/v8", "arm64/v9 arm64", Some("arm64")),
        (
            "ppc64le/power9",
            "ppc64le ppc64le/power9",
            Some("ppc64le/power9"),
        ),
        ("ppc64le/power8", "ppc64le/power9", None),
    ] {
        let platform = |text: &str| Platform::named(&format!("linux/{text}"));
        let entry = |text: &str| Descriptor {
            media_type: OCI_MANIFEST.to_owned(),
            digest: text.to_owned(),
            size: 1,
            platform: Some(platform(text)),
            annotations: BTreeMap::new(),
        };
        let index = Index {
            manifests: offered.split(' ').map(entry).collect(),
        };
        let found = select("x", &index, &platform(wanted)).ok();
        let found = found.map(|entry| entry.digest.as_str());
        assert_eq!(found, expected, "{wanted} of {offered}");
    }
}

#[test]
fn an_index_may_spell_an_architecture_like_uname() {
    for (written, wanted) in [("x86_64", "linux/amd64"), ("aarch64", "linux/arm64")] {
        let entry = serde_json::json!({
            "digest": Digest::of(b"m"), "size": 1, "platform": { "os": "linux", "architecture": written },
        });
        let entry: Descriptor = serde_json::from_value(entry).unwrap();
        assert!(entry.fit(&Platform::named(wanted)).is_some(), "{written}");
    }
}
