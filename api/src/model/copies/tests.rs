use super::*;

const DAY: i64 = 86_400_000;

/// Returns a snapshot of this cluster whose id is its place. Line 0 stands for 0.3.0, and lines from 10 on are continued.
fn own(line: u128, place: u64, bytes: u64) -> DataCopy {
    let descent = Descent {
        line: Some(CopyId(line)),
        place: Some(place),
        is_continued: line >= 10,
    };
    DataCopy {
        id: place.to_string(),
        at: Timestamp(place.cast_signed() * 1_000),
        bytes: Some(bytes),
        generation: Some(0),
        descent: if line == 0 {
            Descent::default()
        } else {
            descent
        },
        ..DataCopy::default()
    }
}

fn foreign(cluster: &str, copy: DataCopy) -> DataCopy {
    DataCopy {
        cluster: cluster.into(),
        generation: None,
        ..copy
    }
}

fn dated(at: i64, copy: DataCopy) -> DataCopy {
    DataCopy {
        at: Timestamp(at),
        ..copy
    }
}

fn standby(line: u128, at: i64) -> DataCopy {
    DataCopy {
        kind: CopyKind::Standby,
        id: "standby".into(),
        at: Timestamp(at),
        generation: Some(0),
        descent: Descent {
            line: Some(CopyId(line)),
            ..Descent::default()
        },
        ..DataCopy::default()
    }
}

/// Returns the ids of the candidates, which must not depend on the order of the copies.
fn ranked(mut copies: Vec<DataCopy>, current: Option<&Line>) -> (String, Option<Doubt>) {
    let ranking = rank(copies.clone(), current);
    copies.reverse();
    assert_eq!(rank(copies, current), ranking);
    let ids = Vec::from_iter(ranking.candidates().iter().map(|it| it.id.as_str()));
    (ids.join(" "), ranking.doubt)
}

#[test]
fn the_best_copy_and_its_rivals() {
    use Doubt::*;
    let cases = [
        ("none", vec![], "", None),
        ("the last", vec![own(1, 1, 90), own(1, 2, 80)], "2", None),
        (
            "a clock was ahead",
            vec![dated(2 * DAY, own(1, 1, 9)), own(1, 2, 9)],
            "2",
            None,
        ),
        (
            "0.3.0 by time",
            vec![own(0, 1, 90), own(0, 2, 80)],
            "2",
            None,
        ),
        ("an upgrade", vec![own(0, 1, 90), own(1, 2, 80)], "2", None),
        (
            "moved to a node with 0.3.0",
            vec![own(1, 1, 90), own(0, 2, 80)],
            "2",
            None,
        ),
        (
            "after a promotion",
            vec![own(1, 1, 90), own(10, 2, 80)],
            "2",
            None,
        ),
        (
            "much less after a promotion",
            vec![own(1, 1, 90), own(10, 2, 40)],
            "2 1",
            Some(Shrunk),
        ),
        (
            "empty",
            vec![own(1, 1, 90), own(1, 2, 0)],
            "1 2",
            Some(Empty),
        ),
        (
            "two empty starts",
            vec![own(1, 1, 90), own(2, 2, 41), own(3, 3, 40)],
            "1 3 2",
            Some(MoreData),
        ),
        (
            "only empty",
            vec![own(1, 1, 0), own(1, 2, 0)],
            "2",
            Some(Empty),
        ),
        (
            "shrunk",
            vec![own(1, 1, 90), own(1, 2, 9), own(1, 3, 9)],
            "3 1",
            Some(Shrunk),
        ),
        (
            "grown back",
            vec![own(1, 1, 90), own(1, 2, 9), own(1, 3, 60)],
            "3",
            None,
        ),
        (
            "shrunk long ago",
            vec![own(1, 1, 90), own(1, 2, 9), dated(8 * DAY, own(1, 3, 9))],
            "3",
            None,
        ),
        (
            "after `volume forget`",
            vec![own(1, 1, 60), own(2, 2, 40), own(2, 3, 40)],
            "1 3",
            Some(MoreData),
        ),
        (
            "filled again",
            vec![own(1, 1, 60), own(2, 2, 40), own(2, 3, 60)],
            "3",
            None,
        ),
        (
            "in use for long",
            vec![own(1, 1, 60), own(2, 2, 40), dated(8 * DAY, own(2, 3, 50))],
            "3 1",
            Some(MoreData),
        ),
        (
            "a new cluster",
            vec![foreign("a", own(1, 1, 60))],
            "1",
            None,
        ),
        (
            "a new cluster has saved its start",
            vec![foreign("a", own(0, 1, 60)), own(2, 2, 40)],
            "1 2",
            Some(MoreData),
        ),
        (
            "a larger cluster runs too",
            vec![own(2, 1, 40), foreign("a", own(1, 2, 60))],
            "1 2",
            Some(MoreData),
        ),
        (
            "a smaller cluster runs too",
            vec![own(2, 1, 40), foreign("a", own(1, 2, 30))],
            "1 2",
            Some(LaterElsewhere),
        ),
        (
            "two other clusters",
            vec![foreign("a", own(1, 1, 9)), foreign("b", own(2, 2, 9))],
            "2 1",
            Some(SeveralClusters),
        ),
    ];
    for (case, copies, ids, doubt) in cases {
        assert_eq!(ranked(copies, None), (ids.into(), doubt), "{case}");
    }
}

#[test]
fn a_restored_snapshot_outranks_the_data_that_it_has_replaced() {
    let origin = VolumeBackup {
        snapshot: "1".into(),
        ..VolumeBackup::default()
    };
    let line = Line::continued(CopyId(10), 5, Some(origin));
    let ranked = |copies| ranked(copies, Some(&line));
    assert_eq!(
        ranked(vec![own(1, 1, 9), own(1, 2, 9)]),
        ("1 2".into(), Some(Doubt::Restored))
    );
    assert_eq!(
        ranked(vec![own(1, 1, 9), standby(1, 3_000)]),
        ("1".into(), None)
    );
    assert_eq!(
        ranked(vec![standby(1, 3_000)]),
        ("standby".into(), Some(Doubt::Replaced))
    );
    assert_eq!(
        ranked(vec![own(1, 1, 9), standby(10, 6_000)]),
        ("standby".into(), None)
    );
    assert_eq!(
        ranked(vec![own(1, 1, 9), own(1, 2, 9), own(10, 6, 9)]),
        ("6".into(), None)
    );
}

#[test]
fn a_standby_competes_with_snapshots_by_its_time_unless_its_volume_was_emptied() {
    let line = |id| Line {
        copy: CopyId(id),
        start: Descent {
            line: Some(CopyId(id)),
            ..Descent::default()
        },
        origin: None,
        restored_at: None,
    };
    let best = |copies, id| ranked(copies, Some(&line(id)));
    assert_eq!(
        best(vec![own(1, 2, 9), standby(1, 3_000)], 1),
        ("standby".into(), None)
    );
    assert_eq!(
        best(vec![own(1, 4, 9), standby(1, 3_000)], 1),
        ("4".into(), None)
    );
    assert_eq!(
        best(vec![own(2, 4, 9), standby(1, 3_000)], 2),
        ("standby 4".into(), Some(Doubt::MoreData))
    );
}

#[test]
fn the_first_copy_after_an_empty_start_is_needed() {
    let copies = vec![own(1, 1, 90), own(2, 2, 5), own(2, 3, 6), own(2, 4, 7)];
    let ranking = rank(copies, None);
    let needed = BTreeSet::from_iter(ranking.needed().filter_map(|it| it.descent.place));
    assert_eq!(needed, [1, 2, 4].into());
}

fn database(place: u64, system_id: u64, data_bytes: u64, wal_bytes: u64) -> DataCopy {
    DataCopy {
        database: Some(DatabaseFacts {
            system_id,
            major_version: 17,
            wal_bytes,
        }),
        ..own(1, place, data_bytes + wal_bytes)
    }
}

#[test]
fn a_database_is_judged_by_its_identity_and_not_by_its_wal() {
    for (last, doubt) in [
        (database(2, 7, 100, 16), None),
        (database(2, 7, 30, 1_000), Some(Doubt::Shrunk)),
        (database(2, 8, 100, 1_000), Some(Doubt::Reset)),
    ] {
        assert_eq!(
            rank(vec![database(1, 7, 100, 1_000), last], None).doubt,
            doubt
        );
    }
}
