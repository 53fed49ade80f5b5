//! The stack and the steps of a history, and their generation from a seed.

use crate::random::Random;
use api::model::RELEASES_KEPT;

/// The parts of a stack that no release changes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Shape {
    /// Number of services in the chain of `depends_on` between the application and the database.
    pub links: usize,
    /// The application has two replicas.
    pub has_two: bool,
    pub order: Order,
    /// The stack builds the application's image.
    pub is_built: bool,
    /// A web server has the route, and passes the requests on to the application.
    pub has_front: bool,
    pub has_worker: bool,
    pub has_schedule: bool,
    /// The application has a health check, which asks `localhost`.
    pub has_check: bool,
    /// The application has a volume of its own.
    pub has_uploads: bool,
    /// A job migrates the database. Otherwise the application does that at its start.
    pub has_job: bool,
    /// The volumes lack `before_release`, so no release migrates or damages data.
    pub is_unprotected: bool,
}

/// The application's `update_config.order`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Order {
    #[default]
    StopFirst,
    StartFirst,
    Absent,
}

/// The mistake in a bad release.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Flaw {
    Crash,
    /// The application is healthy, and answers each request with 500.
    Errors,
    /// The application never listens, and never gets healthy.
    Hang,
    WrongPort,
    /// The wrong port of the route is the only change, so no task is replaced.
    WrongPortOnly,
    Loopback,
    MissingImage,
    FailingMigration,
    /// The application damages the data, and crashes.
    Damage,
    CrashingDatabase,
    /// The application passes all probes. Soon after its first visitor, it answers each request with 500.
    LateErrors,
    /// The application passes all probes, and crashes soon after its first visitor.
    LateCrash,
}

/// The flaws that only visitors bring out, so that a candidate with one is promoted.
pub const LATE_FLAWS: [Flaw; 2] = [Flaw::LateErrors, Flaw::LateCrash];

pub const FLAWS: [Flaw; 10] = [
    Flaw::Errors,
    Flaw::Crash,
    Flaw::Hang,
    Flaw::WrongPort,
    Flaw::WrongPortOnly,
    Flaw::Loopback,
    Flaw::MissingImage,
    Flaw::FailingMigration,
    Flaw::Damage,
    Flaw::CrashingDatabase,
];

/// The difference between a new version and the last one that worked, besides a new image of the application.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Change {
    pub flaw: Option<Flaw>,
    /// The database gets a format that earlier versions can't read.
    pub migrates: bool,
    /// The application and its route move to another port.
    pub moves_port: bool,
    /// Members of the chain that get a new image, from the database up.
    pub members: [bool; 3],
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Action {
    Deploy(Change),
    /// Deploys the file of the last release that worked.
    GoodFile,
    Rollback,
    RollbackWithData,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Interruption {
    /// The client is killed, or was run with `--detach`.
    LostClient,
    /// The leader's jobs are dropped, and the nodes are unknown for a moment.
    LostLeader,
    /// The repository is unreachable for a few seconds.
    Outage,
    /// The repository is unreachable until the user has found a way out.
    LostRepository,
    /// The user deploys a further version.
    SecondDeploy,
    /// The user deploys a further version, which answers each request with 500.
    SecondBadDeploy,
    /// The user runs `stack rollback`.
    Rollback,
    /// The oldest task of the application crashes.
    Crash,
    /// The node of that task restarts, and all its containers end.
    Reboot,
}

impl Interruption {
    /// Returns true if the interruption is a request that takes the place of the release.
    pub fn is_request(self) -> bool {
        matches!(
            self,
            Self::SecondDeploy | Self::SecondBadDeploy | Self::Rollback
        )
    }
}

/// The further interruptions of a [`Stage`](super::traffic::Stage).
pub const STAGE_INTERRUPTIONS: [Interruption; 5] = [
    Interruption::SecondDeploy,
    Interruption::SecondBadDeploy,
    Interruption::Rollback,
    Interruption::Crash,
    Interruption::Reboot,
];

pub const INTERRUPTIONS: [Interruption; 4] = [
    Interruption::LostClient,
    Interruption::LostLeader,
    Interruption::Outage,
    Interruption::LostRepository,
];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Step {
    pub action: Action,
    pub interruption: Option<Interruption>,
    /// The interruption comes in a stage of the traffic, and not in a phase of the release.
    pub is_in_stage: bool,
    /// Chooses the interrupted phase or stage among those that the release has.
    pub phase: usize,
    /// Part of that phase that passes before the interruption.
    pub percent: u64,
}

/// The steps after the first deploy of a stack.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct History {
    pub shape: Shape,
    pub steps: Vec<Step>,
}

impl History {
    /// Returns the history of a seed. Every third one is about releases that run beside their old versions.
    pub fn generate(seed: u64) -> Self {
        let random = &mut Random::new(seed);
        if seed % 3 == 2 {
            return Self::about_traffic(random);
        }
        Self::about_data(random)
    }

    fn about_traffic(random: &mut Random) -> Self {
        let shape = Shape {
            links: 0,
            has_two: random.chance(40),
            order: match random.below(10) {
                0 | 1 => Order::StopFirst,
                2 => Order::StartFirst,
                _ => Order::Absent,
            },
            is_built: true,
            has_front: random.chance(40),
            has_worker: random.chance(50),
            has_schedule: random.chance(25),
            has_check: random.chance(50),
            has_uploads: random.chance(10),
            has_job: random.chance(30),
            is_unprotected: random.chance(30),
        };
        let interruptions = [&INTERRUPTIONS[..], &STAGE_INTERRUPTIONS].concat();
        let mut steps = Vec::new();
        for _ in 0..random.between(2, 4) {
            let action = match random.below(10) {
                0 => Action::Rollback,
                _ => Action::Deploy(small_change(random)),
            };
            steps.push(Step {
                action,
                interruption: Some(interruptions[random.place(interruptions.len())]),
                is_in_stage: true,
                phase: random.place(60),
                percent: random.below(100),
            });
        }
        Self { shape, steps }
    }

    fn about_data(random: &mut Random) -> Self {
        let shape = Shape {
            links: random.place(3),
            has_two: random.chance(50),
            order: if random.chance(40) {
                Order::StartFirst
            } else {
                Order::StopFirst
            },
            has_check: random.chance(50),
            has_uploads: random.chance(50),
            has_job: random.chance(50),
            is_unprotected: random.chance(10),
            ..Shape::default()
        };
        let mut actions = Vec::new();
        if random.chance(5) {
            // The restore point of the first one has to outlast as many releases as a stack keeps.
            let retry = Change {
                flaw: Some(FLAWS[random.place(FLAWS.len())]),
                ..Change::default()
            };
            actions.push(deploy(random, Some(Flaw::Damage)));
            actions.extend([Action::Deploy(retry); RELEASES_KEPT]);
            actions.push(Action::RollbackWithData);
        } else {
            actions.push(any_deploy(random));
            actions.extend((0..random.between(1, 4)).map(|_| match random.below(10) {
                0 => Action::GoodFile,
                1 | 2 => Action::Rollback,
                3..=5 => Action::RollbackWithData,
                _ => any_deploy(random),
            }));
        }
        let percent = if actions.len() > RELEASES_KEPT { 5 } else { 80 };
        let steps = actions.into_iter().map(|action| Step {
            action,
            interruption: {
                let interruption = INTERRUPTIONS[random.place(4)];
                random.chance(percent).then_some(interruption)
            },
            is_in_stage: false,
            // Only a rollback with data has the phase `Restoring`, which is its second.
            phase: match action == Action::RollbackWithData && random.chance(60) {
                true => 1,
                false => random.place(12),
            },
            percent: random.below(100),
        });
        let steps = steps.collect();
        Self { shape, steps }
    }

    /// Returns the histories that lack one step, or one feature of a step or of the stack.
    pub fn simpler(&self) -> Vec<Self> {
        let mut all = Vec::new();
        let mut add = |edit: &dyn Fn(&mut Self)| {
            let mut history = self.clone();
            edit(&mut history);
            all.extend((history != *self).then_some(history));
        };
        for at in (0..self.steps.len()).rev() {
            add(&|history| _ = history.steps.remove(at));
        }
        for (at, step) in self.steps.iter().enumerate() {
            add(&|history| history.steps[at].interruption = None);
            let Action::Deploy(change) = step.action else {
                continue;
            };
            let mut changes = [change; 3];
            changes[0].migrates = false;
            changes[1].moves_port = false;
            changes[2].members = [false; 3];
            for change in changes {
                add(&|history| history.steps[at].action = Action::Deploy(change));
            }
        }
        add(&|history| history.shape.links = history.shape.links.saturating_sub(1));
        add(&|history| history.shape.has_two = false);
        add(&|history| history.shape.order = Order::StopFirst);
        add(&|history| history.shape.has_front = false);
        add(&|history| history.shape.has_worker = false);
        add(&|history| history.shape.has_schedule = false);
        add(&|history| history.shape.has_check = false);
        add(&|history| history.shape.has_uploads = false);
        add(&|history| history.shape.has_job = false);
        all
    }
}

/// Returns a change that mostly leaves the database alone, so that the old version can go on serving.
fn small_change(random: &mut Random) -> Change {
    let flaw = match random.below(10) {
        0..=2 => None,
        3..=6 => Some(LATE_FLAWS[random.place(LATE_FLAWS.len())]),
        _ => Some(FLAWS[random.place(FLAWS.len())]),
    };
    Change {
        flaw,
        migrates: random.chance(10),
        moves_port: random.chance(15),
        members: [random.chance(10), false, false],
    }
}

fn any_deploy(random: &mut Random) -> Action {
    let flaw = FLAWS[random.place(FLAWS.len())];
    let flaw = random.chance(55).then_some(flaw);
    deploy(random, flaw)
}

fn deploy(random: &mut Random, flaw: Option<Flaw>) -> Action {
    Action::Deploy(Change {
        flaw,
        migrates: random.chance(35),
        moves_port: random.chance(15),
        members: [40, 30, 30].map(|percent| random.chance(percent)),
    })
}
