//! The rules of strains, on series that a node has recorded with `--log agent::history=debug`.
//!
//! The node had two processors, and served two sites with about 5 requests a second. A test repeats a recording until it
//! lasts as long as such work does at night.

use super::file::{DISK, NODE, Values};
use super::store::{Query, Store};
use super::strains::{Detector, Step, TaskStep};
use super::{Stores, requests};
use api::model::{Strain, StrainKind, Timestamp};
use api::proto::Requests;

const USUAL: &str = include_str!("recorded/usual.jsonl");
const SLOW: &str = include_str!("recorded/slow.jsonl");
const BUILD: &str = include_str!("recorded/build.jsonl");
const SHOP: &str = "http://shop.test";
const MINUTE: usize = 6;
const HOUR: usize = 60 * MINUTE;
const GB: u64 = 1_000_000_000;

/// The stores and the rules of a node.
struct Node {
    stores: Stores,
    detector: Detector,
    now: Timestamp,
    _dir: tempfile::TempDir,
}

fn repeated(recording: &str, steps: usize) -> impl Iterator<Item = Step> + use<> {
    let recorded = recording
        .lines()
        .map(|line| serde_json::from_str(line).unwrap());
    Vec::<Step>::from_iter(recorded)
        .into_iter()
        .cycle()
        .take(steps)
}

fn kinds(found: &[Vec<Strain>]) -> Vec<StrainKind> {
    let mut kinds = Vec::from_iter(found.iter().flatten().map(|it| it.kind));
    kinds.dedup();
    kinds
}

impl Node {
    /// Returns a node after ten usual minutes.
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let stores = Stores {
            usage: Store::new(dir.path().join("a")),
            requests: Store::of_counts(dir.path().join("b")),
        };
        let mut node = Self {
            stores,
            detector: Detector::default(),
            now: Timestamp(1_800_000_000_000),
            _dir: dir,
        };
        assert_eq!(kinds(&node.run(repeated(USUAL, 10 * MINUTE))), []);
        node
    }

    /// Returns the strains after each step.
    fn run(&mut self, steps: impl Iterator<Item = Step>) -> Vec<Vec<Strain>> {
        let add = |step: Step| {
            let free = Values([step.free_bytes.unwrap() as f32, 0.0, 0.0, 0.0]);
            self.stores
                .usage
                .add(self.now.0, [(NODE, Values::default()), (DISK, free)].into());
            let routes = step.routes.iter().map(|(url, latencies)| {
                let (count, latencies) = (latencies.values().sum(), latencies.clone());
                (
                    url.clone(),
                    Requests {
                        count,
                        latencies,
                        ..Requests::default()
                    },
                )
            });
            self.stores
                .requests
                .add(self.now.0, requests::series(10.0, &routes.collect()));
            self.now = self.now.plus_ms(10_000);
            self.detector.add(&step, &(&self.stores, self.now))
        };
        steps.map(add).collect()
    }
}

#[test]
fn a_backup_a_deploy_a_build_and_three_slow_requests_raise_nothing() {
    let mut node = Node::new();
    for (recording, steps) in [
        (include_str!("recorded/backup.jsonl"), HOUR),
        (include_str!("recorded/deploy.jsonl"), 20 * MINUTE),
        (BUILD, HOUR),
        (include_str!("recorded/three-slow-requests.jsonl"), HOUR),
    ] {
        assert_eq!(kinds(&node.run(repeated(recording, steps))), []);
    }
}

#[test]
fn a_slow_phase_of_90_seconds_is_found_and_ends() {
    let mut node = Node::new();
    let found = node.run(repeated(SLOW, 9));
    let [strain] = &found[8][..] else {
        panic!("{found:?}")
    };
    assert_eq!((strain.kind, &*strain.name), (StrainKind::SlowRoute, SHOP));
    assert!(
        (7_000_000..9_000_000).contains(&strain.amount) && strain.reference < 50_000,
        "{strain:?}"
    );
    // The slow requests don't become the usual ones while they last.
    assert!(
        node.run(repeated(SLOW, HOUR))
            .iter()
            .all(|it| it.len() == 1)
    );
    assert_eq!(node.run(repeated(USUAL, MINUTE)).pop().unwrap(), []);
    // Now most requests of the week were slow, as those of a site for long polling are.
    assert_eq!(kinds(&node.run(repeated(SLOW, 3 * MINUTE))), []);
}

#[test]
fn the_load_of_a_build_is_a_finding_if_tasks_cause_it() {
    let mut node = Node::new();
    let task = |name: &str, milli_cpus| TaskStep {
        name: name.into(),
        milli_cpus,
        ..TaskStep::default()
    };
    let tasks = vec![task("idle.1", 5), task("web.1", 400), task("hog.1", 1_500)];
    let found = node.run(repeated(BUILD, 20 * MINUTE).map(|it| Step {
        is_building: false,
        tasks: tasks.clone(),
        ..it
    }));
    assert_eq!(kinds(&found[..8 * MINUTE]), []);
    assert_eq!(kinds(&found[10 * MINUTE..]), [StrainKind::Cpu]);
    assert_eq!(
        Vec::from_iter(found[10 * MINUTE][0].tasks.iter().map(|it| &*it.task)),
        ["hog.1", "web.1"]
    );
    assert!(
        found.chunk_by(PartialEq::eq).count() <= 5,
        "each change is a write"
    );
    assert_eq!(node.run(repeated(USUAL, MINUTE)).pop().unwrap(), []);
}

#[test]
fn pressure_on_memory_counts_only_if_the_machine_has_little_left() {
    for (used_gb, expected) in [(2, vec![]), (9, vec![StrainKind::Memory])] {
        let (memory_bytes, memory_bytes_max) = (used_gb * GB, 10 * GB);
        let steps = repeated(USUAL, 11 * MINUTE).map(|it| Step {
            memory_wait_percent: 30,
            memory_bytes,
            memory_bytes_max,
            ..it
        });
        assert_eq!(kinds(&Node::new().run(steps)), expected);
    }
}

#[test]
fn a_service_that_stays_throttled_is_found_and_kills_count_for_a_day() {
    let mut node = Node::new();
    let with = |steps, throttled_percent, is_killed| {
        let task = TaskStep {
            service: ("web".into(), 7),
            throttled_percent,
            is_killed,
            ..TaskStep::default()
        };
        repeated(USUAL, steps).map(move |it| Step {
            tasks: vec![task.clone()],
            routes: Default::default(),
            ..it
        })
    };
    assert_eq!(
        kinds(&node.run(with(5 * MINUTE, 100, false).chain(with(HOUR, 20, false)))),
        []
    );
    assert_eq!(
        kinds(&node.run(with(10 * MINUTE, 80, false))),
        [StrainKind::Throttled]
    );
    let found = node.run(with(3, 0, true).chain(with(24 * HOUR, 0, false)));
    let late = &found[23 * HOUR][0];
    assert_eq!(
        (late.kind, late.amount, late.template_revision),
        (StrainKind::Killed, 3, 7)
    );
    assert_eq!(found.last().unwrap(), &[]);
}

#[test]
fn only_steady_growth_that_fills_the_disk_within_two_days_is_found() {
    let found = |hours: usize, free: fn(u64) -> u64| {
        let steps = repeated(USUAL, hours * HOUR).zip(0..);
        kinds(&Node::new().run(steps.map(|(it, at)| Step {
            free_bytes: Some(free(at / 6)),
            routes: Default::default(),
            ..it
        })))
    };
    // The functions get the minute.
    assert_eq!(
        found(6, |at| 20 * GB - at * GB / 60),
        [StrainKind::DiskFilling]
    );
    assert_eq!(found(6, |at| 90 * GB - at * GB / 60), []);
    // A large image, and the local copy of a backup that takes two hours.
    assert_eq!(found(8, |at| if at < 270 { 20 * GB } else { 5 * GB }), []);
    assert_eq!(
        found(8, |at| 20 * GB
            - if (240..360).contains(&at) {
                (at - 240) * GB / 10
            } else {
                0
            }),
        []
    );
    // A dump of 4 GB each night.
    assert_eq!(
        found(5 * 24, |at| 22 * GB - at / (24 * 60) * 4 * GB),
        [StrainKind::DiskFilling]
    );
}

#[test]
fn counts_are_exact_in_both_rings() {
    let mut node = Node::new();
    node.run(repeated(USUAL, 2 * HOUR));
    let per_step = |steps| {
        repeated(USUAL, steps)
            .map(|it| it.routes[SHOP].values().sum::<u64>())
            .sum::<u64>()
    };
    for minutes in [10, 120] {
        let query = Query::last(2, i64::try_from(minutes).unwrap() * 30_000, node.now);
        let found = requests::read(&node.stores.requests, &query, &[SHOP.into()]);
        let total = &found.routes[SHOP];
        assert_eq!(
            (total.count, total.measured_s),
            (per_step(minutes * MINUTE), minutes as u32 * 60)
        );
        assert_eq!(total.latencies.values().sum::<u64>(), total.count);
        assert_eq!(
            found.points.iter().map(|it| it.count).sum::<u64>(),
            total.count
        );
    }
}

#[test]
fn the_buckets_of_the_proxy_give_each_latency_within_9_percent() {
    for micros in (0..120).map(|step| (600.0 * 1.1_f64.powi(step)) as u64) {
        let bucket = overlay::proxy::latency_bucket(std::time::Duration::from_micros(micros));
        let shown = api::requests::percentile_us(&[(bucket, 1)].into(), 50).unwrap();
        assert!(
            shown.abs_diff(micros) * 1_000 <= micros * 92,
            "{micros}: {shown}"
        );
    }
}
