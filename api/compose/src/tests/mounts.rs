//! Tests of volumes, binds and their options.

use super::*;
use api::model::*;

#[test]
fn volumes_are_read_with_their_options() {
    let mounts = |text: &str| {
        let declared = "volumes:
  data: {driver_opts: {type: nfs, o: 'addr=10.0.0.1,rw', device: ':/data'}, labels: {tier: db}}
  given: {external: true}
  each: {name: 'data_{{.Task.Slot}}'}
  here: {driver: local, driver_opts: {type: none, o: bind, device: ./data}}";
        let (web, warnings) = taken(&(web(&format!("volumes: [{text}]")) + declared));
        assert_eq!(warnings, Vec::<String>::new(), "{text}");
        web.spec
            .template
            .container
            .mounts
            .into_iter()
            .next()
            .unwrap()
    };
    let mount = |source, read_only, options| Mount {
        source,
        target: "/d".into(),
        read_only,
        options,
    };
    let bind = |path: &str, read_only, propagation: Option<&str>| {
        let options = MountOptions {
            create_source: true,
            propagation: propagation.map(Into::into),
            ..MountOptions::default()
        };
        mount(MountSource::Bind(path.into()), read_only, options)
    };
    let volume = |name: &str, options| mount(MountSource::Volume(name.into()), false, options);
    for (text, want) in [
        ("./c:/d:ro,z", bind("/home/me/shop/c", true, None)),
        ("./c:/d:Z", bind("/home/me/shop/c", false, None)),
        ("./c:/d:cached", bind("/home/me/shop/c", false, None)),
        ("/:/d:ro,rslave", bind("/", true, Some("rslave"))),
        (".env:/d", bind("/home/me/shop/.env", false, None)),
        ("~/site:/d", bind("/home/me/site", false, None)),
        ("~:/d", bind("/home/me", false, None)),
        (
            "{type: bind, source: ./c, target: /d, bind: {propagation: rshared, selinux: z}}",
            bind("/home/me/shop/c", false, Some("rshared")),
        ),
        (
            "{type: bind, source: /c, target: /d, bind: {create_host_path: false}}",
            mount(
                MountSource::Bind("/c".into()),
                false,
                MountOptions::default(),
            ),
        ),
        (
            "/run/docker.sock:/d",
            mount(
                MountSource::Bind("/run/docker.sock".into()),
                false,
                MountOptions::default(),
            ),
        ),
        (
            "given:/d:nocopy",
            volume(
                "given",
                MountOptions {
                    no_copy: true,
                    ..MountOptions::default()
                },
            ),
        ),
        (
            "{type: volume, source: given, target: /d, volume: {nocopy: true, subpath: a/b}}",
            volume(
                "given",
                MountOptions {
                    no_copy: true,
                    subpath: Some("a/b".into()),
                    ..MountOptions::default()
                },
            ),
        ),
        (
            "each:/d",
            volume("data_{{.Task.Slot}}", MountOptions::default()),
        ),
        (
            "data:/d",
            volume(
                "shop_data",
                MountOptions {
                    labels: [("tier".into(), "db".into())].into(),
                    driver_opts: [
                        ("device".into(), ":/data".into()),
                        ("o".into(), "addr=10.0.0.1,rw".into()),
                        ("type".into(), "nfs".into()),
                    ]
                    .into(),
                    ..MountOptions::default()
                },
            ),
        ),
        (
            "here:/d",
            volume(
                "shop_here",
                MountOptions {
                    driver_opts: [
                        ("device".into(), "/home/me/shop/data".into()),
                        ("o".into(), "bind".into()),
                        ("type".into(), "none".into()),
                    ]
                    .into(),
                    ..MountOptions::default()
                },
            ),
        ),
        (
            "{type: tmpfs, target: /d, tmpfs: {size: 64m, mode: 01777}}",
            mount(
                MountSource::Tmpfs(vec!["mode=1777".into(), "size=67108864".into()]),
                false,
                MountOptions::default(),
            ),
        ),
    ] {
        let text = if text.starts_with('{') {
            text.to_owned()
        } else {
            format!("'{text}'")
        };
        let mut found = mounts(&text);
        found.options.project = None;
        assert_eq!(found, want, "{text}");
    }
}
