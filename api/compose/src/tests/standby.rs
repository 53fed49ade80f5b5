use super::{read_file, refused};
use api::model::{Failover, STANDBY_LEASE_MS, StandbyPolicy};

fn file(standby: &str, deploy: &str) -> String {
    format!(
        "services:
  db: {{image: db, volumes: ['data:/data', 'dumps:/dumps']}}
  upload: {{image: upload, volumes: ['dumps:/dumps:ro'], deploy: {deploy}}}
  web: {{image: web, volumes: ['cache:/cache']}}
volumes: {{data: {{x-standby: {standby}}}, dumps: {{}}, cache: {{}}}}"
    )
}

#[test]
fn all_services_that_fail_over_with_the_volume_become_exclusive() {
    let keys = "{copies: '${TWO}', every: 30s, failover: automatic, bandwidth: 10m}";
    let (spec, _) = read_file(&file(keys, "{disconnect: {stop_after: 5s}}")).unwrap();
    let expected = StandbyPolicy {
        copies: 2,
        every_ms: 30_000,
        failover: Failover::Automatic,
        bandwidth: Some(10 << 20),
    };
    assert_eq!(spec.policies["shop_data"].standby, Some(expected));
    let leases = spec.services.values().map(|service| {
        let disconnect = service.spec.template.disconnect;
        (disconnect.exclusive, disconnect.lease_ms())
    });
    let expected = [
        (true, Some(STANDBY_LEASE_MS)),
        (true, Some(5_000)),
        (false, None),
    ];
    assert_eq!(Vec::from_iter(leases), expected);

    let (spec, _) = read_file(&file("{}", "{}")).unwrap();
    assert_eq!(
        spec.policies["shop_data"].standby,
        Some(StandbyPolicy::default())
    );
    assert!(
        read_file(&file("false", "{}"))
            .unwrap()
            .0
            .policies
            .is_empty()
    );
}

#[test]
fn mistakes_and_services_that_cannot_fail_over_are_refused() {
    for (standby, deploy, part) in [
        ("{copies: 0}", "{}", "copies"),
        ("{every: 10ms}", "{}", "use 1s to 168h"),
        ("{evry: 1m}", "{}", "every"),
        ("{failover: auto}", "{}", "automatic"),
        ("{bandwidth: 10}", "{}", "less than 16k per second"),
        ("true", "{}", "a mapping such as"),
        ("{}, driver_opts: {type: tmpfs}", "{}", "remove driver_opts"),
        (
            "{}",
            "{mode: global}",
            "shop_upload fails over with volume shop_data",
        ),
        ("{}", "{update_config: {order: start-first}}", "stop-first"),
        (
            "{}",
            "{placement: {ignore_volumes: true}}",
            "ignore_volumes",
        ),
    ] {
        let errors = refused(&file(standby, deploy)).concat();
        assert!(errors.contains(part), "{standby} {deploy}: {errors}");
    }
}
