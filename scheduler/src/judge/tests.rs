//! The rules as a table. Each case is a story by the second, which is probed and judged once a second.

mod story;

use story::{Stack, Step::*, Stories, Story};

const NO_RESPONSE: u16 = 0;
const REFUSED: u16 = 1;
const REDIRECT_LOOP: u16 = 2;

/// Compares the first verdict of each story with the expected one.
fn check(stack: &Stack, stories: Stories<'_>) {
    for (steps, expected) in stories {
        let verdict = Story::new(stack).play(steps);
        assert_eq!(verdict, *expected, "{steps:?}");
    }
}

#[test]
fn rule_1_only_what_worked_can_fail_an_update() {
    let starts = |status| [(0, Ready("app")), (0, Listens("app")), (0, Page(status))];
    let was_down = Stack::behind_nginx().answered(500);
    check(&was_down, &[(&starts(500), "passes at 5")]);
    check(&was_down, &[(&starts(400), "passes at 5")]);

    check(
        &Stack::behind_nginx().was_slow_before_a_trial(),
        &[
            // The story has no promotion, so a candidate that has passed keeps waiting for it.
            (&starts(NO_RESPONSE), "no verdict"),
            (&starts(502), "app fails at 60, names start_period"),
        ],
    );

    let new_route = Stack::behind_nginx().with_new_route();
    check(
        &new_route,
        &[
            (&starts(500), "passes at 5"),
            (&starts(REDIRECT_LOOP), "passes at 5"),
            (&starts(REFUSED), "nginx fails at 60, names start_period"),
        ],
    );
}

#[test]
fn rule_1_nothing_excuses_a_server_error_of_a_new_service() {
    let first = Stack::behind_nginx().deployed_first();
    let starts = |status| [(0, Ready("app")), (0, Page(status))];
    for status in [200, 302, 400, 401, 403, 404, 501, 503, NO_RESPONSE] {
        check(&first, &[(&starts(status), "passes at 0")]);
    }
    let failure = "app fails at 30, names start_period";
    let is_slow = [(0, Ready("app")), (0, Page(500)), (25, Page(200))];
    check(
        &first,
        &[
            (&starts(500), failure),
            (&starts(502), "app fails at 60, names start_period"),
            (&is_slow, "passes at 25"),
        ],
    );
    // The second attempt finds the error of the first.
    check(&first.answered(500), &[(&starts(500), failure)]);
}

#[test]
fn rule_2_a_program_has_time_to_start() {
    let app = Ready("app");
    let listens = Listens("app");
    check(
        &Stack::behind_nginx(),
        &[
            (&[(0, app), (0, listens), (0, Page(200))], "passes at 5"),
            // It listens late, or loads its code behind an open port.
            (
                &[(0, app), (0, Page(502)), (40, listens), (40, Page(200))],
                "passes at 45",
            ),
            (
                &[
                    (0, app),
                    (0, listens),
                    (0, Page(NO_RESPONSE)),
                    (40, Page(200)),
                ],
                "passes at 45",
            ),
            (
                &[(0, app), (0, listens), (0, Page(502))],
                "app fails at 60, names start_period",
            ),
            (
                &[(0, app), (0, Page(502)), (4, ListensOnLoopback("app"))],
                "app fails at 19, names start_period",
            ),
            // nginx serves the page by itself.
            (&[(0, app), (0, Page(200)), (40, listens)], "passes at 45"),
            (
                &[(0, app), (0, Page(200))],
                "app fails at 60, names start_period",
            ),
            // It warms up.
            (
                &[(0, app), (0, listens), (0, Page(500)), (12, Page(200))],
                "passes at 17",
            ),
            (
                &[(0, app), (0, listens), (0, Page(500))],
                "app fails at 15, names start_period",
            ),
            (
                &[(0, app), (0, listens), (0, Page(400))],
                "app fails at 15, names start_period",
            ),
            (
                &[(0, app), (0, listens), (0, Page(REDIRECT_LOOP))],
                "app fails at 15, names start_period",
            ),
            (
                &[(0, app), (0, Page(500)), (40, listens)],
                "app fails at 55, names start_period",
            ),
            (
                &[
                    (0, app),
                    (0, listens),
                    (0, Page(502)),
                    (55, Page(500)),
                    (65, Page(200)),
                ],
                "passes at 70",
            ),
            // The clock begins with the process, and a health check has its own deadline.
            (
                &[(100, app), (100, Page(502))],
                "app fails at 160, names start_period",
            ),
            (
                &[
                    (0, Starts("app")),
                    (200, app),
                    (200, listens),
                    (200, Page(200)),
                ],
                "passes at 205",
            ),
        ],
    );
    check(
        &Stack::behind_nginx().with_start_period(30),
        &[
            (
                &[(0, app), (0, listens), (0, Page(500))],
                "app fails at 45, names start_period",
            ),
            (
                &[(0, app), (0, Page(502))],
                "app fails at 90, names start_period",
            ),
        ],
    );
}

#[test]
fn rule_2_a_page_passes_only_once_each_changed_service_has_started() {
    // The program behind a Unix socket looks like a worker, and its old task still answers at first.
    let steps = [
        (0, Ready("app")),
        (0, Listens("app")),
        (0, Page(200)),
        (1, Page(502)),
        (2, Ready("worker")),
        (10, Page(200)),
    ];
    check(
        &Stack::behind_nginx().with_worker(),
        &[(&steps, "passes at 15")],
    );
}

#[test]
fn rule_2_no_further_replica_is_replaced_while_a_page_is_wrong() {
    let stack = Stack::behind_nginx();
    let held =
        |status| Story::new(&stack).held_after(&[Ready("app"), Listens("app"), Page(status)]);
    assert_eq!(held(500), ["app"]);
    assert_eq!(held(502), ["app"]);
    assert!(held(200).is_empty());
}

#[test]
fn rule_2_a_service_without_an_earlier_version_may_restart_for_a_minute() {
    let new = Ready("new");
    let crashes = Crashes("new");
    check(
        &Stack::default().with_new_service("new"),
        &[
            (
                &[(0, Starts("new")), (1, crashes), (30, new)],
                "passes at 35",
            ),
            (
                &[(0, Starts("new")), (1, crashes)],
                "new fails at 60, names start_period",
            ),
            (&[(0, Starts("new")), (1, Ends("new"))], "new fails at 1"),
        ],
    );
}

#[test]
fn rule_2_clocks_stand_while_a_database_starts() {
    let app = Ready("app");
    let listens = Listens("app");
    let db = Ready("db");
    let db_listens = Listens("db");
    check(
        &Stack::behind_nginx().with_database(),
        &[
            (
                &[
                    (0, app),
                    (0, db),
                    (0, listens),
                    (0, db_listens),
                    (0, Page(200)),
                ],
                "passes at 5",
            ),
            (
                &[
                    (0, app),
                    (0, db),
                    (0, listens),
                    (0, Page(500)),
                    (50, db_listens),
                    (70, Page(200)),
                ],
                "passes at 75",
            ),
            (
                &[
                    (0, app),
                    (0, db),
                    (0, listens),
                    (0, db_listens),
                    (0, Page(500)),
                ],
                "app fails at 30, names start_period",
            ),
            // A task that has started before the database was up gets another attempt.
            (
                &[
                    (0, app),
                    (0, db),
                    (0, Page(502)),
                    (20, db_listens),
                    (22, Crashes("app")),
                    (23, app),
                    (23, listens),
                    (23, Page(200)),
                ],
                "passes at 40",
            ),
            (
                &[
                    (0, app),
                    (0, db),
                    (0, db_listens),
                    (0, Page(502)),
                    (9, Crashes("app")),
                    (16, app),
                    (18, Crashes("app")),
                ],
                "app fails at 18",
            ),
            // The database's own clock never stands.
            (
                &[(0, app), (0, db), (0, listens), (0, Page(200))],
                "db fails at 60, names start_period",
            ),
            (&[(0, app), (0, db), (1, Crashes("db"))], "db fails at 1"),
        ],
    );
}

#[test]
fn rule_3_a_crash_or_a_lapse_before_the_end_of_monitor_fails_an_update() {
    let app = Ready("app");
    let listens = Listens("app");
    let works = Page(200);
    check(
        &Stack::behind_nginx(),
        &[
            (
                &[(0, app), (0, listens), (0, works), (4, Crashes("app"))],
                "app fails at 4",
            ),
            (
                &[(0, app), (0, listens), (0, works), (6, Crashes("app"))],
                "passes at 5",
            ),
            (
                &[(0, app), (0, listens), (0, works), (2, Page(500))],
                "app fails at 5",
            ),
            (
                &[(0, app), (0, listens), (0, works), (4, Page(502))],
                "app fails at 7",
            ),
            (
                &[
                    (0, app),
                    (0, listens),
                    (0, works),
                    (4, Page(500)),
                    (6, works),
                ],
                "passes at 6",
            ),
            (&[(0, app), (0, listens), (0, Page(503))], "passes at 5"),
            (&[(0, app), (0, listens), (0, Page(404))], "passes at 5"),
            (&[(0, app), (0, listens), (0, Page(403))], "passes at 5"),
            (
                &[
                    (0, app),
                    (0, listens),
                    (0, works),
                    (3, Requests("GET", 3, 2)),
                ],
                "app fails at 3",
            ),
            (
                &[
                    (0, app),
                    (0, listens),
                    (0, works),
                    (3, Requests("GET", 2, 2)),
                ],
                "passes at 5",
            ),
            (
                &[
                    (0, app),
                    (0, listens),
                    (0, works),
                    (3, Requests("GET", 9, 1)),
                ],
                "passes at 5",
            ),
            (
                &[
                    (0, app),
                    (0, listens),
                    (0, works),
                    (3, Requests("POST", 9, 3)),
                ],
                "passes at 5",
            ),
            (&[(0, LacksNode("app"))], "app keeps trying at 30"),
        ],
    );
    // `monitor` begins when all is ready, so a slow site keeps its worker under watch.
    let worker = Ready("worker");
    check(
        &Stack::behind_nginx().with_worker(),
        &[
            (
                &[
                    (0, worker),
                    (0, app),
                    (0, Page(502)),
                    (30, Crashes("worker")),
                ],
                "worker fails at 30",
            ),
            (
                &[
                    (0, worker),
                    (0, app),
                    (0, listens),
                    (0, works),
                    (1, Exits("worker")),
                ],
                "passes at 5",
            ),
        ],
    );
}

#[test]
fn rule_4_a_working_site_keeps_its_version_after_a_migration() {
    let migrated = Exits("migrate");
    let worker = Ready("worker");
    let typo = Crashes("worker");
    let app = Ready("app");
    let listens = Listens("app");
    check(
        &Stack::behind_nginx().with_worker().with_migration(),
        &[
            (
                &[
                    (0, Starts("migrate")),
                    (500, migrated),
                    (500, worker),
                    (500, app),
                    (500, listens),
                    (500, Page(200)),
                ],
                "passes at 505",
            ),
            (
                &[(0, Starts("migrate")), (3, Ends("migrate"))],
                "migrate fails at 3",
            ),
            (
                &[
                    (0, migrated),
                    (0, worker),
                    (1, typo),
                    (8, app),
                    (8, listens),
                    (8, Page(200)),
                ],
                "only worker fails at 13",
            ),
            (
                &[
                    (0, migrated),
                    (0, worker),
                    (1, typo),
                    (8, app),
                    (8, listens),
                    (8, Page(500)),
                ],
                "app fails at 23, names start_period",
            ),
            (
                &[(0, migrated), (0, worker), (0, app), (1, Crashes("app"))],
                "app fails at 1",
            ),
        ],
    );
}

#[test]
fn failures_within_max_failure_ratio_are_left_out() {
    let stack = Stack::default().with_worker().with_second_replica();
    let steps = [(0, Ready("worker")), (1, Crashes("worker"))];
    check(&stack, &[(&steps, "worker fails at 1")]);
    check(&stack.tolerating(1), &[(&steps, "passes at 5")]);
}
