//! The kinds of changes that a release makes.

/// A kind of change. Each application has its own edits for it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Change {
    Bad(Bad),
    Good(Good),
}

/// A change that must fail its release.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Bad {
    SyntaxError,
    MissingVariable,
    ServerError,
    NoResponse,
    Loopback,
    WrongPort,
    ExitWithZero,
    CrashingWorker,
    FailingMigration,
    MountedFileTypo,
    HealthCheckTypo,
    PasswordAndCrash,
}

impl Bad {
    /// Returns true if only the worker is rolled back, because a migration has run and the new site works.
    pub fn keeps_site(self) -> bool {
        self == Self::CrashingWorker
    }
}

/// A change whose release must succeed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Good {
    Edit,
    SlowStart,
    SlowFirstRequest,
    DatabaseVariable,
    MaintenancePage,
    BesideBrokenService,
    FixOfOutage,
}

/// All changes with their names, in the order in which they run.
pub const CHANGES: [(&str, Change); 19] = [
    ("syntax-error", Change::Bad(Bad::SyntaxError)),
    ("missing-variable", Change::Bad(Bad::MissingVariable)),
    ("500-on-each-page", Change::Bad(Bad::ServerError)),
    ("no-response", Change::Bad(Bad::NoResponse)),
    ("loopback", Change::Bad(Bad::Loopback)),
    ("wrong-port", Change::Bad(Bad::WrongPort)),
    ("exit-with-0", Change::Bad(Bad::ExitWithZero)),
    ("crashing-worker", Change::Bad(Bad::CrashingWorker)),
    ("failing-migration", Change::Bad(Bad::FailingMigration)),
    ("mounted-file-typo", Change::Bad(Bad::MountedFileTypo)),
    ("health-check-typo", Change::Bad(Bad::HealthCheckTypo)),
    ("password-and-crash", Change::Bad(Bad::PasswordAndCrash)),
    ("edit", Change::Good(Good::Edit)),
    ("slow-start", Change::Good(Good::SlowStart)),
    ("slow-first-request", Change::Good(Good::SlowFirstRequest)),
    ("database-variable", Change::Good(Good::DatabaseVariable)),
    ("maintenance-page", Change::Good(Good::MaintenancePage)),
    (
        "beside-broken-service",
        Change::Good(Good::BesideBrokenService),
    ),
    ("fix-of-outage", Change::Good(Good::FixOfOutage)),
];
