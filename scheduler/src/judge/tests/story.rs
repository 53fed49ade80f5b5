//! Plays a story: turns its steps into observations, as the state and the probes would.

use super::{NO_RESPONSE, REDIRECT_LOOP, REFUSED};
use crate::judge::report::{Probes, Round};
use crate::judge::*;
use api::model::{
    AnswerKind, FailedRequests, FailureCause, PageReport, ServicePorts, SiteAnswer, SiteCheck,
    SiteReport, Timestamp,
};
use std::collections::BTreeSet;

const URL: &str = "http://shop.test";
const PORT: u32 = 9000;
const START: Timestamp = Timestamp(1_000_000);

/// Stories, each with its expected verdict.
pub(super) type Stories<'a> = &'a [(&'a [(u64, Step)], &'a str)];

/// Something that happens to the first replica of a named service, or to the site.
#[derive(Debug, Clone, Copy)]
pub(super) enum Step {
    /// Its process runs, and it isn't ready.
    Starts(&'static str),
    Ready(&'static str),
    Listens(&'static str),
    /// It listens on its port, but only at 127.0.0.1.
    ListensOnLoopback(&'static str),
    Crashes(&'static str),
    /// It crashes, and isn't restarted.
    Ends(&'static str),
    /// It exits with 0.
    Exits(&'static str),
    LacksNode(&'static str),
    /// The page gives this answer from now on.
    Page(u16),
    /// This number of real requests in a row, over this many seconds, have failed.
    Requests(&'static str, u32, u64),
}

/// The services of a release, and its baseline.
#[derive(Clone, Default)]
pub(super) struct Stack(Evidence);

impl Stack {
    /// An unchanged nginx has the route, which answered 200. The release changes `app` behind it.
    pub(super) fn behind_nginx() -> Self {
        let mut stack = Self::default().with_server("app", Role::Server);
        stack.0.observations.services[0].is_built = true;
        stack.0.observations.services.push(ServiceObservation {
            name: "nginx".into(),
            ..ServiceObservation::default()
        });
        stack.0.baseline.can_roll_back = true;
        stack.0.baseline.pages.push(SiteCheck {
            service: "nginx".into(),
            url: URL.into(),
            ..SiteCheck::default()
        });
        stack.answered(200)
    }

    pub(super) fn answered(mut self, status: u16) -> Self {
        self.0.baseline.pages[0].before = SiteAnswer::with_status(status);
        self
    }

    /// The page took too long in the baseline, and the release runs beside the old version.
    pub(super) fn was_slow_before_a_trial(mut self) -> Self {
        self.0.baseline.pages[0].before = AnswerKind::Silent.into();
        self.0.observations.awaits_promotion = true;
        self
    }

    pub(super) fn with_new_route(mut self) -> Self {
        self.0.baseline.pages[0].before = SiteAnswer::default();
        self
    }

    /// No release has served yet.
    pub(super) fn deployed_first(mut self) -> Self {
        self.0.baseline.ports.clear();
        for service in &mut self.0.observations.services {
            service.is_new = true;
            service.monitor_ms = 0;
        }
        self.with_new_route()
    }

    pub(super) fn with_start_period(mut self, seconds: u64) -> Self {
        self.0.observations.services[0].start_period_ms = seconds * 1_000;
        self
    }

    pub(super) fn with_database(self) -> Self {
        self.with_server("db", Role::Database)
    }

    pub(super) fn with_worker(self) -> Self {
        self.with_changed("worker", Role::Worker)
    }

    pub(super) fn with_migration(mut self) -> Self {
        self.0.observations.migrations.push("migrate".into());
        self.with_changed("migrate", Role::Job)
    }

    pub(super) fn with_new_service(self, name: &str) -> Self {
        let mut stack = self.with_changed(name, Role::Worker);
        stack.last().may_restart = true;
        stack
    }

    /// Gives the last service a second replica, which is ready from the start.
    pub(super) fn with_second_replica(mut self) -> Self {
        self.last().slots.push(SlotObservation {
            state: ready_since(START),
            ..SlotObservation::default()
        });
        self
    }

    pub(super) fn tolerating(mut self, slots: usize) -> Self {
        self.last().tolerated_slots = slots;
        self
    }

    fn last(&mut self) -> &mut ServiceObservation {
        self.0.observations.services.last_mut().unwrap()
    }

    fn with_server(mut self, name: &str, role: Role) -> Self {
        self.0.baseline.ports.push(ports(name, true));
        self.with_changed(name, role)
    }

    fn with_changed(mut self, name: &str, role: Role) -> Self {
        self.0.observations.services.push(ServiceObservation {
            name: name.into(),
            role,
            is_changed: true,
            monitor_ms: 5_000,
            slots: vec![SlotObservation::default()],
            ..ServiceObservation::default()
        });
        self
    }
}

fn ports(service: &str, is_open: bool) -> ServicePorts {
    ServicePorts {
        service: service.into(),
        open: is_open.then_some(PORT).into_iter().collect(),
        loopback: BTreeSet::new(),
    }
}

fn ready_since(since: Timestamp) -> SlotState {
    SlotState::Ready {
        since,
        stable_at: Some(since),
    }
}

pub(super) struct Story {
    evidence: Evidence,
    now: Timestamp,
    answer: SiteAnswer,
    listening: BTreeSet<&'static str>,
    on_loopback: Option<&'static str>,
    failed_requests: Option<FailedRequests>,
}

impl Story {
    pub(super) fn new(stack: &Stack) -> Self {
        let mut evidence = stack.0.clone();
        evidence.observations.started_at = START;
        evidence.observations.troubled_since = START;
        evidence.observations.site = Some(SiteReport::default());
        Self {
            evidence,
            now: START,
            answer: SiteAnswer::default(),
            listening: BTreeSet::new(),
            on_loopback: None,
            failed_requests: None,
        }
    }

    /// Returns the first verdict, with its second.
    pub(super) fn play(mut self, steps: &[(u64, Step)]) -> String {
        for second in 0..1_000 {
            self.now = START.plus_ms(second * 1_000);
            for (_, step) in steps.iter().filter(|(at, _)| *at == second) {
                self.take(*step);
            }
            self.probe();
            match self.evidence.verdict(self.now) {
                Verdict::Starting(_) => {}
                Verdict::Passed => return format!("passes at {second}"),
                Verdict::Failed(failure) => return describe(&failure, second),
            }
        }
        "no verdict".into()
    }

    /// Returns the services that replace no further task after these steps.
    pub(super) fn held_after(mut self, steps: &[Step]) -> Vec<String> {
        for step in steps {
            self.take(*step);
        }
        self.probe();
        match self.evidence.verdict(self.now) {
            Verdict::Starting(wait) => wait.held_services,
            verdict => panic!("the judge doesn't wait: {verdict:?}"),
        }
    }

    fn take(&mut self, step: Step) {
        match step {
            Step::Starts(name) => self.start(name, SlotState::Starting),
            Step::Ready(name) => self.start(name, ready_since(self.now)),
            Step::Listens(name) => _ = self.listening.insert(name),
            Step::ListensOnLoopback(name) => self.on_loopback = Some(name),
            Step::Crashes(name) => self.crash(name, SlotState::Waiting),
            Step::Ends(name) => self.crash(name, SlotState::Ended),
            Step::Exits(name) => {
                self.slot(name).state = SlotState::Finished {
                    is_restarted: false,
                };
            }
            Step::LacksNode(name) => self.slot(name).obstacle = Some(Obstacle::default()),
            Step::Page(NO_RESPONSE) => self.answer = AnswerKind::Silent.into(),
            Step::Page(REFUSED) => self.answer = AnswerKind::Closed.into(),
            Step::Page(REDIRECT_LOOP) => self.answer = AnswerKind::RedirectLoop.into(),
            Step::Page(status) => self.answer = SiteAnswer::with_status(status),
            Step::Requests(method, count, seconds) => {
                self.failed_requests = Some(FailedRequests {
                    service: "nginx".into(),
                    method: method.into(),
                    count,
                    span_ms: seconds * 1_000,
                    last_at: self.now,
                    ..FailedRequests::default()
                });
            }
        }
    }

    fn slot(&mut self, name: &str) -> &mut SlotObservation {
        let mut services = self.evidence.observations.services.iter_mut();
        &mut services.find(|service| service.name == name).unwrap().slots[0]
    }

    fn start(&mut self, name: &str, state: SlotState) {
        let now = self.now;
        let slot = self.slot(name);
        slot.started_at.get_or_insert(now);
        slot.state = state;
    }

    fn crash(&mut self, name: &str, state: SlotState) {
        let now = self.now;
        self.listening.remove(name);
        let slot = self.slot(name);
        slot.crash = Some(Crash {
            started_at: slot.ready_at().or(slot.started_at).unwrap(),
            at: now,
            cause: FailureCause::Crash,
            reason: "exit code 1".into(),
        });
        slot.state = state;
    }

    fn ports_of(&self, name: &str) -> ServicePorts {
        let mut ports = ports(name, self.listening.contains(name));
        if self.on_loopback == Some(name) {
            ports.loopback.insert(PORT);
        }
        ports
    }

    fn probe(&mut self) {
        let wanted = self.evidence.wanted_probes();
        if wanted == Probes::None {
            return;
        }
        let page = PageReport {
            service: "nginx".into(),
            url: URL.into(),
            answer: self.answer,
            ..PageReport::default()
        };
        let ready = self
            .evidence
            .servers()
            .filter(|service| service.last_ready_at().is_some());
        let round = Round {
            asked_at: self.now,
            answered_at: self.now,
            pages: (wanted == Probes::PortsAndPages).then(|| vec![page]),
            ports: ready
                .map(|service| self.ports_of(&service.name))
                .chain([ports("nginx", false)])
                .collect(),
            failed_requests: self.failed_requests.clone(),
        };
        self.evidence.observations.site = Some(self.evidence.next_report(round));
    }
}

fn describe(failure: &Failure, second: u64) -> String {
    let service = &failure.service;
    let mut text = match failure.extent {
        Extent::All => format!("{service} fails at {second}"),
        Extent::Workers(_) => format!("only {service} fails at {second}"),
        Extent::KeepsTrying => format!("{service} keeps trying at {second}"),
    };
    if failure.reason.as_str().contains("start_period") {
        text += ", names start_period";
    }
    text
}
