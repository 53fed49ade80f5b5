//! Generated edits: random histories of two stacks, checked for data or protection that goes without consent.
//!
//! ```text
//! seed ─► steps ─► Compose reader ─► planner ─► guard ─► state ◄─► scheduler, jobs ◄─► disks and containers
//!                                                 └─► lines for the user ─► checks ◄──────────┘
//! ```
//!
//! There is no consensus and no network, and the cluster settles after each step. The model has its own record of the data
//! at each path of each service. It never asks `scheduler::volumes::protection`, which is under test.

mod checks;
pub(crate) mod cluster;
mod disk;
pub(crate) mod file;
mod generate;
mod jobs;
mod step;
mod transcript;
mod user;

use crate::random::Random;
use cluster::Cluster;
use std::collections::BTreeMap;
use std::fmt::Write;
use step::Step;
use user::User;

const STACKS: [&str; 2] = ["shop", "blog"];
const FOLDERS: [&str; 3] = ["/srv/x", "/srv/y", "/srv/z"];
const NODES: usize = 3;

/// A failed check.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Fault {
    /// The property that doesn't hold.
    pub check: &'static str,
    /// The observation.
    pub text: String,
}

pub(crate) type Checked<T = ()> = Result<T, Fault>;

pub(crate) fn fault<T>(check: &'static str, text: impl ToString) -> Checked<T> {
    Err(Fault {
        check,
        text: text.to_string(),
    })
}

/// Number of times that each kind of step and check has occurred.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Counts(pub BTreeMap<&'static str, u64>);

impl Counts {
    pub(crate) fn add(&mut self, kind: &'static str) {
        *self.0.entry(kind).or_default() += 1;
    }

    /// Adds the counts of another history.
    pub fn merge(&mut self, other: &Self) {
        for (kind, count) in &other.0 {
            *self.0.entry(kind).or_default() += count;
        }
    }
}

/// Result of a history.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Outcome {
    /// Steps and checks.
    pub counts: Counts,
    /// The first failed check, which has ended the history.
    pub fault: Option<Fault>,
    /// Each step, with the lines for the user and the containers after it. Empty unless it was asked for.
    pub story: String,
}

/// The user's answers to the questions for consent.
#[derive(Clone, Copy)]
enum Answers {
    Yes,
    Random,
}

/// Runs the history of a seed.
#[must_use]
pub fn run(seed: u64, with_story: bool) -> Outcome {
    play_each_way(seed, &generate::history(seed), with_story)
}

/// Plays a history in which the user accepts all effects, which reaches the most states. For every third seed, it is played again,
/// and the user withholds consent at random.
fn play_each_way(seed: u64, steps: &[Step], with_story: bool) -> Outcome {
    let accepted = play(seed, steps, Answers::Yes, with_story);
    if accepted.fault.is_some() || !seed.is_multiple_of(3) {
        return accepted;
    }
    let mut outcome = play(seed, steps, Answers::Random, with_story);
    outcome.counts.merge(&accepted.counts);
    outcome
}

/// Returns the report about a seed that fails: the fault, a shortened history, and the command that replays it.
#[must_use]
pub fn report(seed: u64) -> Option<String> {
    let mut steps = generate::history(seed);
    let check = play_each_way(seed, &steps, false).fault?.check;
    let fails = |steps: &Vec<Step>| {
        play_each_way(seed, steps, false)
            .fault
            .is_some_and(|it| it.check == check)
    };
    loop {
        let Some(fewer) = shorter(&steps).find(fails) else {
            break;
        };
        steps = fewer;
    }
    let outcome = play_each_way(seed, &steps, true);
    let (text, story) = (outcome.fault?.text, outcome.story);
    Some(format!(
        "seed {seed} violates \"{check}\": {text}\n{story}Replay the whole history with: make edits SEED={seed}\n"
    ))
}

/// Returns the histories that lack one step, or one edit of a deploy.
fn shorter(steps: &[Step]) -> impl Iterator<Item = Vec<Step>> {
    let all = (0..steps.len()).rev();
    let without_step = all
        .clone()
        .map(|at| [&steps[..at], &steps[at + 1..]].concat());
    let without_edit = all.flat_map(move |at| {
        (0..).map_while(move |number| {
            let mut steps = steps.to_vec();
            match &mut steps[at] {
                Step::Deploy { edits, .. } if number < edits.len() => edits.remove(number),
                _ => return None,
            };
            Some(steps)
        })
    });
    without_step.chain(without_edit)
}

fn play(seed: u64, steps: &[Step], answers: Answers, with_story: bool) -> Outcome {
    let mut outcome = Outcome::default();
    let answers = matches!(answers, Answers::Random).then(|| Random::new(!seed));
    outcome.fault = Cluster::new(seed)
        .map(|cluster| User::new(cluster, answers))
        .and_then(|mut user| {
            let result = steps.iter().enumerate().try_for_each(|(at, step)| {
                let is_prompt = matches!(
                    steps.get(at + 1),
                    Some(Step::Rollback {
                        is_prompt: true,
                        ..
                    })
                );
                user.cluster.collects = !is_prompt;
                let since = user.told.end();
                let result = user.take(step);
                if with_story {
                    // Writing to a string can't fail.
                    let _ = narrate(&mut outcome.story, (at + 1, step), &user, since);
                }
                result
            });
            outcome.counts = user.counts;
            result
        })
        .err();
    outcome
}

fn narrate(
    story: &mut String,
    (number, step): (usize, &Step),
    user: &User,
    since: usize,
) -> std::fmt::Result {
    writeln!(story, "{number:>3}. {step}")?;
    for line in &user.told.lines[since..] {
        writeln!(story, "       > {line}")?;
    }
    for it in user.cluster.containers.values() {
        write!(
            story,
            "       {}.{} runs on node{}",
            it.service, it.slot, it.node.0
        )?;
        for mount in &it.mounts {
            let source = mount.source.as_deref().unwrap_or("no name");
            let token = mount.token.map_or(0, |it| it % 0x1_0000);
            write!(story, ", data {token:04x} ({source}) at {}", mount.path)?;
        }
        writeln!(story)?;
    }
    let tasks = user.cluster.state.tasks().values();
    for task in tasks.filter(|it| it.node.is_none() && !it.status.state.is_ended()) {
        writeln!(
            story,
            "       {} waits: {}",
            task.name(),
            task.status.message
        )?;
    }
    Ok(())
}
