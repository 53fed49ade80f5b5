//! Takes the steps of a history as the managers' API would, and compares each result with what the user expects.

use super::checks::{
    check_data, check_disrupted, check_result, check_views, ensure, findings, summary,
};
use super::file::{DATABASE, File, STACK, UPLOADS, Version};
use super::history::{Action, Change, Flaw, Interruption, Shape, Step};
use super::interruptions::moment;
use super::order::Goal;
use super::world::{AllData, World};
use crate::control::admit_with_consent;
use crate::edits::{Checked, fault};
use api::model::{RELEASES_KEPT, Release, ReleaseResult};
use api::proto::DeployStackReply;
use api::state::Op;
use planner::deploy::{Author, Rollback, plan, rollback};
use planner::refusal::Refusal;
use std::collections::BTreeSet;

/// A release that has worked.
#[derive(Clone)]
struct Worked {
    number: u32,
    file: File,
    /// Its data at the start of each attempt to leave it.
    points: Vec<AllData>,
    /// A deploy has started other tasks since, so a restore point should exist.
    is_saved: bool,
    /// A rollback has left it although its backup failed, so no later restore point has its data.
    was_left_unsaved: bool,
}

impl Worked {
    fn new(number: u32, file: File) -> Self {
        Self {
            number,
            file,
            points: Vec::new(),
            is_saved: false,
            was_left_unsaved: false,
        }
    }
}

/// A request to the managers.
#[derive(Clone, Copy)]
enum Request {
    Deploy(File),
    /// `target` is an index into [`User::worked`]. The request has its number only if `is_named`.
    Rollback {
        target: usize,
        is_named: bool,
        with_data: bool,
    },
}

/// The way in which a release has ended.
enum Ending {
    /// Holds the result that the client has received.
    Result(Option<ReleaseResult>),
    /// A crash or a reboot may have changed the result.
    Disrupted,
    /// The release is under way, and the user makes this request.
    Overtaken(Request),
}

pub struct User {
    pub world: World,
    /// The releases to which rollbacks return one after the other, the oldest first.
    worked: Vec<Worked>,
    /// The newest release has worked.
    is_clean: bool,
    /// Target of the last step, if that was a rollback and has failed.
    missed: Option<usize>,
    /// Number and file of the release that the present request has interrupted.
    overtaken: Option<(u32, File)>,
    version: Version,
    visits: u32,
}

impl User {
    pub fn new(seed: u64, shape: Shape) -> Checked<Self> {
        Ok(Self {
            world: World::new(seed, File::first(shape))?,
            worked: Vec::new(),
            is_clean: false,
            missed: None,
            overtaken: None,
            version: 1,
            visits: 0,
        })
    }

    pub fn play(&mut self, steps: &[Step]) -> Checked {
        self.world.story.push("The first deploy".into());
        self.take(Request::Deploy(self.world.goal.file), None)?;
        for step in steps {
            let Some(request) = self.request(step.action) else {
                continue;
            };
            let kind = match step.action {
                Action::Deploy(change) => {
                    (change.flaw).map_or("Good".into(), |flaw| format!("{flaw:?}"))
                }
                action => format!("{action:?}"),
            };
            self.world.count(&format!("step: {kind}"));
            let line = format!("{:?}, after version {}", step.action, self.last().file.app);
            self.world.story.push(line);
            self.take(request, Some(step))?;
            if self.world.reachable_at > self.world.now() {
                self.lead_out()?;
            }
        }
        self.lead_out()
    }

    fn last(&self) -> &Worked {
        &self.worked[self.worked.len() - 1]
    }

    /// Returns `None` for a rollback to a release that doesn't exist, or needn't be kept.
    fn request(&mut self, action: Action) -> Option<Request> {
        let (good, last) = (self.last().file, self.worked.len() - 1);
        match action {
            Action::Deploy(change) => {
                self.version += 1;
                let file = good.changed(change, self.version);
                self.world.files.insert(self.version, file);
                Some(Request::Deploy(file))
            }
            Action::GoodFile => Some(Request::Deploy(good)),
            Action::Rollback | Action::RollbackWithData => {
                let target = self.missed.or(last.checked_sub(self.is_clean.into()))?;
                let age = self.world.newest()?.number - self.worked[target].number;
                (target == last || (age as usize) < RELEASES_KEPT).then_some(Request::Rollback {
                    target,
                    is_named: self.missed.is_some(),
                    with_data: action == Action::RollbackWithData,
                })
            }
        }
    }

    /// Returns to the last working version. Only data that it can't read needs the repository.
    fn lead_out(&mut self) -> Checked {
        let file = self.last().file;
        let with_data = !self.world.is_readable(&file);
        if with_data {
            self.world.reachable_at = self.world.now();
        }
        let rollback = Request::Rollback {
            target: self.worked.len() - 1,
            is_named: true,
            with_data,
        };
        let is_out = |user: &Self| user.is_clean && user.world.serving() == [file.app].into();
        for (name, request) in [
            ("a rollback", rollback),
            ("the good file", Request::Deploy(file)),
        ] {
            if !is_out(self) {
                self.world.story.push(format!("The way out: {name}"));
                self.take(request, None)?;
                self.world.count("check: a way out was taken");
            }
        }
        self.world.reachable_at = self.world.now();
        let text = format!("version {} doesn't return", file.app);
        ensure(is_out(self), "a rollback or the good file leads out", text)
    }

    fn plan(&mut self, request: Request) -> Checked<Result<(Vec<Op>, DeployStackReply), Refusal>> {
        let author = &Author {
            site: Some(self.world.measure()),
            ..Author::default()
        };
        let cluster = &mut self.world.cluster;
        let (state, now, ids) = (&cluster.state, cluster.now, || cluster.random.id());
        let planned = match request {
            Request::Deploy(file) => {
                let spec = (file.read()).or_else(|text| fault("each file is valid", text))?;
                plan(state, &spec, author, now, ids)
            }
            Request::Rollback {
                target,
                is_named,
                with_data,
            } => {
                let request = Rollback {
                    stack: STACK,
                    to: is_named.then_some(self.worked[target].number),
                    with_data,
                    ..Rollback::default()
                };
                rollback(state, &request, author, now, ids)
            }
        };
        Ok(planned.and_then(|(mut ops, reply)| {
            admit_with_consent(state, &mut ops, Vec::new(), now).map(|_| (ops, reply))
        }))
    }

    /// Lets a visitor write to the site, and records the data to which a rollback may return.
    fn visit(&mut self) {
        self.visits += 1;
        if !self.world.serving().is_empty() {
            for volume in [DATABASE, UPLOADS] {
                self.world.write(volume, |data| data.visit = self.visits);
            }
        }
        let file = self.worked.last().map(|last| last.file);
        let file = file.filter(|file| self.world.is_readable(file));
        let same = (self.worked.iter_mut().rev()).take_while(|own| Some(own.file) == file);
        same.for_each(|own| own.points.push(summary(&self.world).data));
    }

    fn take(&mut self, request: Request, step: Option<&Step>) -> Checked {
        self.visit();
        self.world.begin_step();
        let before = self.world.clone();
        self.follow(request, step, &before, false)
    }

    /// Makes a request, and checks its result. `before` is the world before the step, whose release the request may overtake.
    fn follow(
        &mut self,
        request: Request,
        step: Option<&Step>,
        before: &World,
        overtakes: bool,
    ) -> Checked {
        let (file, target, with_data) = match request {
            Request::Deploy(file) => (file, None, false),
            Request::Rollback {
                target, with_data, ..
            } => (self.worked[target].file, Some(target), with_data),
        };
        let (ops, reply) = match self.plan(request)? {
            Ok(planned) => planned,
            Err(_) if with_data && target.is_some_and(|at| !self.worked[at].is_saved) => {
                self.world.story.push("    refused".into());
                return Ok(());
            }
            Err(refusal) => return fault("a valid request is accepted", refusal.text),
        };
        for (service, how) in &reply.replacements {
            self.world.story.push(format!("    {service} {how}"));
        }
        let is_rollback = target.is_some();
        let overtakes_return = overtakes && self.world.newest().is_some_and(Release::is_returning);
        self.world.goal = Goal {
            file,
            is_rollback,
            overtakes_return,
        };
        let ending = self.release(ops, step)?;
        let exit = match ending {
            Ending::Result(exit) => exit,
            // A rollback that a crash has failed may still succeed after its client has left.
            Ending::Disrupted => None,
            Ending::Overtaken(next) => {
                self.overtaken = reply.release.map(|number| (number, file));
                return self.follow(next, None, before, true);
            }
        };
        let after = summary(&self.world);
        let is_success = after.result == Some(ReleaseResult::Succeeded);
        let findings = findings(&self.world);
        let causes = findings
            .iter()
            .map(|own| format!("    {:?}: {}", own.severity, own.cause));
        self.world
            .story
            .extend(causes.chain([format!("    {after:?}")]));

        check_views(&after, exit, &findings)?;
        // A request that changes nothing lets a failed release try again.
        let again = before
            .newest()
            .filter(|own| own.result == ReleaseResult::Failed);
        let number = reply.release.or(again.map(|own| own.number));
        if overtakes || matches!(ending, Ending::Disrupted) {
            let served = self.accept_overtaken().unwrap_or_else(|| before.serving());
            check_disrupted(&self.world, &served, &after, overtakes)?;
            self.is_clean = is_success;
        } else if number.is_some() {
            check_result(&mut self.world, before, &after, with_data)?;
            self.is_clean = is_success;
        }
        let points = target
            .filter(|_| with_data)
            .map(|at| &*self.worked[at].points);
        check_data(&summary(before).data, &after, points)?;
        if with_data && is_success {
            self.world.count("check: a rollback restored the data");
            let failures = self.world.newest().map_or(0, |own| own.number) - self.last().number - 1;
            if failures as usize > RELEASES_KEPT {
                self.world
                    .count("check: a restore point outlasted the kept releases");
            }
        }

        let has_skipped_backup = self.world.newest().is_some_and(|release| {
            release.saves_data && release.is_applied() && release.restore_point().next().is_none()
        });
        if let Some(last) = self.worked.last_mut() {
            last.was_left_unsaved |= has_skipped_backup && number.is_some();
        }
        if let Some(last) = self
            .worked
            .last_mut()
            .filter(|last| !is_rollback && !last.was_left_unsaved)
        {
            let has_started = self
                .world
                .last_started
                .values()
                .any(|own| *own == self.version);
            last.is_saved |= has_started && file != last.file && !file.shape.is_unprotected;
        }
        self.missed = target.filter(|_| !is_success);
        if let Some(number) = number.filter(|_| is_success) {
            self.worked.truncate(target.unwrap_or(usize::MAX));
            self.worked.push(Worked::new(number, file));
        }
        Ok(())
    }

    /// Records an overtaken release that has succeeded, or was promoted, while the next one was preparing. Returns its version.
    fn accept_overtaken(&mut self) -> Option<BTreeSet<Version>> {
        let (number, file) = self.overtaken.take()?;
        let mut releases = self.world.cluster.state.applied_releases(STACK);
        let has_served = |own: &Release| {
            (own.number == number && own.result == ReleaseResult::Succeeded)
                || (own.watch.served_before == Some(number) && own.returned().is_none())
                || own.returned().is_some_and(|rollback| rollback.to == number)
        };
        if !releases.any(has_served) {
            return None;
        }
        let mut worked = Worked::new(number, file);
        // The next release has taken its restore point since the last visit, before or after this one's migration.
        if let Some(earlier) = self.worked.last().and_then(|earlier| earlier.points.last()) {
            let mut migrated = earlier.clone();
            if let Some(rows) = migrated.get_mut(DATABASE) {
                rows.format = file.format;
            }
            worked.points.extend([earlier.clone(), migrated]);
        }
        self.worked.push(worked);
        Some([file.app].into())
    }

    /// Runs a release, and once more with the step's interruption.
    fn release(&mut self, ops: Vec<Op>, step: Option<&Step>) -> Checked<Ending> {
        let before = self.world.clone();
        self.world.release(ops.clone(), None)?;
        let moment = step
            .and_then(|step| moment(step, &self.world))
            .filter(|moment| !(moment.kind.is_request() && self.world.goal.is_rollback));
        let Some(moment) = moment else {
            return Ok(Ending::Result(self.world.ended.map(|(result, _)| result)));
        };
        let undisturbed = summary(&std::mem::replace(&mut self.world, before));
        for kind in &moment.counts {
            self.world.count(kind);
        }
        self.world.release(ops, Some((moment.kind, moment.at)))?;
        let exit = self.world.ended.map(|(result, _)| result);
        let ending = match moment.kind {
            Interruption::LostClient => Ending::Result(None),
            Interruption::LostLeader | Interruption::Outage => Ending::Result(exit),
            Interruption::LostRepository => return Ok(Ending::Result(exit)),
            Interruption::Crash | Interruption::Reboot => return Ok(Ending::Disrupted),
            Interruption::SecondDeploy => return Ok(self.deploy_again(None)),
            Interruption::SecondBadDeploy => return Ok(self.deploy_again(Some(Flaw::Errors))),
            Interruption::Rollback => {
                return Ok(Ending::Overtaken(Request::Rollback {
                    target: self.worked.len() - 1,
                    is_named: false,
                    with_data: false,
                }));
            }
        };
        let disturbed = summary(&self.world);
        ensure(
            disturbed == undisturbed,
            "a passing interruption changes no result",
            format!(
                "{:?} gives {disturbed:?} instead of {undisturbed:?}",
                moment.kind
            ),
        )?;
        Ok(ending)
    }

    /// Returns the deploy of a version that follows the one that is being released.
    fn deploy_again(&mut self, flaw: Option<Flaw>) -> Ending {
        let overtaken = self.world.goal.file;
        let change = Change {
            flaw,
            members: [overtaken.flaw == Some(Flaw::CrashingDatabase), false, false],
            ..Change::default()
        };
        self.version += 1;
        let file = overtaken.changed(change, self.version);
        self.world.files.insert(self.version, file);
        Ending::Overtaken(Request::Deploy(file))
    }
}
