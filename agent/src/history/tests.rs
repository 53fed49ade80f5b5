//! Tests with made-up measurements and times.

use super::file::{Key, NODE, SERIES_MAX, Values};
use super::store::UNWRITTEN_MAX;
use super::*;
use super::{rates::Counters, recorder::pause};
use api::model::{ServiceId, TaskId, Timestamp};
use std::collections::BTreeMap;
use std::fs;
use std::time::{Duration, Instant};

const HOUR_S: i64 = 3_600;
const WEEK_S: i64 = 7 * 24 * HOUR_S;
/// A multiple of all steps in these tests, in seconds.
const START_S: i64 = 3_000 * WEEK_S;
const WEB: Key = 5_000;

fn store() -> (tempfile::TempDir, Store) {
    let dir = tempfile::tempdir().unwrap();
    let store = Store::new(dir.path().join(FILE));
    (dir, store)
}

/// Adds a measurement in which the node and each of `services` use `memory` bytes.
fn add(store: &mut Store, at_s: i64, services: impl IntoIterator<Item = Key>, memory: u16) {
    let keys = services.into_iter().chain([NODE]);
    let rates = keys.map(|key| (key, Values([0.0, memory.into(), 0.0, 0.0])));
    store.add((START_S + at_s) * 1_000, rates.collect());
}

/// Returns the seconds and the memory of each point, for a caller whose clock is `behind_s` behind.
fn read_as(
    store: &Store,
    key: Key,
    [first, last, step]: [i64; 3],
    behind_s: i64,
) -> Vec<(i64, u64)> {
    let ms = |at_s| (START_S + at_s) * 1_000;
    let request = AgentHistoryRequest {
        first_at: ms(first),
        last_at: ms(last),
        step_s: step.try_into().unwrap(),
        now: ms(last),
        ..AgentHistoryRequest::default()
    };
    let query = Query::new(&request, Timestamp(ms(last + behind_s))).unwrap();
    let points = store.points(key, &query).into_iter();
    points
        .map(|it| (it.at / 1_000 - START_S, it.memory_bytes))
        .collect()
}

fn read(store: &Store, key: Key, times: [i64; 3]) -> Vec<(i64, u64)> {
    read_as(store, key, times, 0)
}

#[test]
fn points_are_means_with_gaps_and_survive_a_restart() {
    let (dir, mut store) = store();
    add(&mut store, 0, [WEB], 10);
    add(&mut store, 10, [WEB], 30);
    add(&mut store, 20, [WEB], 80);
    add(&mut store, 30, [], 40);
    add(&mut store, 60, [], 90);
    let check = |store: &Store| {
        assert_eq!(
            read(store, NODE, [0, 99, 20]),
            [(0, 20), (20, 60), (60, 90)]
        );
        assert_eq!(read(store, WEB, [0, 99, 20]), [(0, 20), (20, 40)]);
        assert_eq!(read(store, WEB, [10, 19, 10]), [(10, 30)]);
        assert_eq!(read(store, WEB, [-WEEK_S, 99, 300]), [(0, 24)]);
        assert_eq!(read(store, WEB + 1, [0, 99, 20]), []);
    };
    check(&store);
    assert!(!dir.path().join(FILE).exists(), "writes are batched");
    store.flush();
    check(&Store::new(dir.path().join(FILE)));
}

#[test]
fn the_file_keeps_a_week_and_stops_growing() {
    let (dir, mut store) = store();
    let services = || (10..40).chain([WEB]);
    let mut sizes = Vec::new();
    for week in 0..3 {
        for at_s in (week * WEEK_S..(week + 1) * WEEK_S).step_by(300) {
            add(&mut store, at_s, services(), (at_s / HOUR_S) as u16);
        }
        sizes.push(fs::metadata(dir.path().join(FILE)).unwrap().len());
    }
    assert!(sizes[1] == sizes[2] && sizes[2] < 2_500_000, "{sizes:?}");
    let hours = 2 * 168..3 * 168;
    let expected: Vec<_> = hours.map(|hour| (hour * HOUR_S, hour as u64)).collect();
    assert_eq!(
        read(&store, WEB, [2 * WEEK_S, 3 * WEEK_S - 1, HOUR_S]),
        expected
    );
    assert_eq!(read(&store, WEB, [0, WEEK_S, HOUR_S]), []);
}

#[test]
fn too_many_services_leave_the_node_and_the_first_ones() {
    let (dir, mut store) = store();
    add(&mut store, 0, 10..10 + 2 * SERIES_MAX as Key, 7);
    store.flush();
    assert!(fs::metadata(dir.path().join(FILE)).unwrap().len() < 60_000_000);
    for (key, count) in [(NODE, 1), (1_000, 1), (2_000, 0)] {
        assert_eq!(read(&store, key, [0, 9, 10]).len(), count, "{key}");
    }
}

#[test]
fn damage_costs_only_the_damaged_steps() {
    let (dir, mut store) = store();
    for at_s in [0, 10, 20] {
        add(&mut store, at_s, [WEB], 7);
    }
    store.flush();
    let path = dir.path().join(FILE);
    let mut bytes = fs::read(&path).unwrap();
    let first = bytes.iter().position(|byte| *byte != 0).unwrap();
    bytes[first + 512 + 40] ^= 1;
    fs::write(&path, &bytes).unwrap();
    assert_eq!(read(&store, WEB, [0, 99, 10]), [(0, 7), (20, 7)]);

    for content in [&bytes[..first + 700], &[0xff; 9_000], &[]] {
        fs::write(&path, content).unwrap();
        add(&mut store, 30, [WEB], 8);
        store.flush();
        assert_eq!(read(&store, WEB, [10, 99, 10]), [(30, 8)]);
    }
}

#[test]
fn without_a_writable_file_the_latest_part_waits_in_memory() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("later").join(FILE);
    let mut store = Store::new(path.clone());
    for at_s in (0..1_000).step_by(10) {
        add(&mut store, at_s, 10..1_009, 7);
    }
    let kept = read(&store, NODE, [0, 999, 10]);
    assert!(
        (30..=UNWRITTEN_MAX / 1_000).contains(&kept.len()),
        "{kept:?}"
    );
    assert_eq!(kept.last(), Some(&(990, 7)));
    fs::create_dir(dir.path().join("later")).unwrap();
    store.flush();
    assert_eq!(read(&Store::new(path), NODE, [0, 999, 10]), kept);
}

#[test]
fn wrong_clocks_keep_the_other_steps() {
    let (_dir, mut store) = store();
    let times = [10, 20, 52 * WEEK_S + 100, -START_S - 50, 20, 30];
    for (at_s, memory) in times.into_iter().zip(1..) {
        add(&mut store, at_s, [WEB], memory);
        store.flush();
    }
    assert_eq!(read(&store, WEB, [0, 999, 10]), [(10, 1), (20, 5), (30, 6)]);
    let shifted = read_as(&store, WEB, [-600, -561, 10], 602);
    assert_eq!(shifted, [(-590, 1), (-580, 5), (-570, 6)]);
    let request = AgentHistoryRequest {
        first_at: i64::MIN,
        step_s: 10,
        ..AgentHistoryRequest::default()
    };
    assert!(Query::new(&request, Timestamp(0)).is_none());
}

#[test]
fn measurements_are_due_at_multiples_of_the_step() {
    let pauses = [20_000, 20_003, 28_500, 29_998].map(|now| pause(now).as_millis());
    assert_eq!(pauses, [10_000, 9_997, 1_500, 10_002]);
}

#[test]
fn rates_sum_the_tasks_of_a_service_and_skip_the_past_of_adopted_ones() {
    let traffic = |received_bytes| Traffic {
        received_bytes,
        sent_bytes: 2 * received_bytes,
    };
    let task = |id, started_ms, cpu_s: u64| TaskUsage {
        id: TaskId(id),
        service: ServiceId(WEB.into()),
        service_name: "web".into(),
        slot: 1,
        stack: None,
        started_at: Timestamp(started_ms),
        cpu_ns: cpu_s * 1_000_000_000,
        memory_bytes: Some(100),
        template_revision: 1,
        throttled_periods: cpu_s * 10,
        oom_kills: 0,
        memory_bytes_max: None,
        traffic: Some(traffic(cpu_s * 100)),
    };
    let before = Counters {
        at: Instant::now(),
        wall: Timestamp(1_000),
        machine: MachineUsage::default(),
        links: BTreeMap::from([("eth0".into(), traffic(1_000))]),
        tasks: vec![task(1, 0, 50), task(2, 0, 50)],
        pressure_us: [0; 2],
        free_bytes: None,
    };
    let now = Counters {
        at: before.at + Duration::from_secs(10),
        wall: Timestamp(11_000),
        machine: MachineUsage::parse(
            "cpu  600 100 200 9999 9999 50 50 9999\ncpu0 1\ncpu1 1\nintr 5\n",
            "MemTotal: 8 kB\nMemFree: 1 kB\nMemAvailable: 6 kB\n",
        ),
        links: BTreeMap::from([
            ("eth0".into(), traffic(1_500)),
            ("eth1".into(), traffic(9_999)),
        ]),
        // A task that goes on, a new one and an adopted one.
        tasks: vec![task(1, 0, 54), task(3, 5_000, 1), task(4, 0, 9_999)],
        pressure_us: [5_000_000, 0],
        free_bytes: None,
    };
    let (rates, step) = now.since(&before);
    assert_eq!((step.cpu_wait_percent, step.milli_cpus), (50, 900));
    assert_eq!(
        Vec::from_iter(step.tasks.iter().map(|it| it.throttled_percent)),
        [40, 10, 0]
    );
    assert_eq!(now.machine.cpus, 2);
    assert_eq!(
        rates[&NODE].0.map(f32::round),
        [1_000.0, 2_048.0, 50.0, 100.0]
    );
    assert_eq!(rates[&WEB].0.map(f32::round), [500.0, 300.0, 50.0, 100.0]);
}

#[test]
fn only_the_links_to_other_machines_count_for_the_node() {
    let route = |link, destination: [u8; 4], mask: [u8; 4]| {
        let [destination, mask] = [destination, mask].map(u32::from_ne_bytes);
        format!("{link}\t{destination:08X}\t00000000\t0001\t0\t0\t0\t{mask:08X}\t0\n")
    };
    let routes = [
        "Iface\tDestination\tGateway\tFlags\tRefCnt\tUse\tMetric\tMask\tMTU\n".to_owned(),
        route("eth0", [0; 4], [0; 4]),
        route("eth1", [10, 0, 1, 0], [255, 255, 255, 0]),
        route("br0", [172, 18, 0, 0], [255, 255, 0, 0]),
    ];
    let table = ["lo", "eth0", "eth1", "br0"].map(|link| format!(" {link}: 5 0 0 0 0 0 0 0 7 0\n"));
    let links = machine::parse_outer_links(&table.concat(), &routes.concat(), [10, 0, 1, 9].into());
    assert_eq!(Vec::from_iter(links.keys()), ["eth0", "eth1"]);
    assert_eq!(
        (links["eth1"].received_bytes, links["eth1"].sent_bytes),
        (5, 7)
    );
}
