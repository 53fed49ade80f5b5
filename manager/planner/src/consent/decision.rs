//! Decides whether the caller of a change has accepted its effects.

use super::{Effect, Found};
use crate::refusal::{Refusal, denied};
use crate::sources::{admission, limits};
use api::model::{
    Command, EffectKind, LEVEL_0_8, Message, NodeWork, RecordContent, Release, ReleaseConsent,
};
use api::proto::{self, ConsentQuestion};
use api::state::{Op, State};
use api::{message, warning};
use std::collections::BTreeSet;

/// Stands for an effect whose names the caller may not see.
const FOREIGN: &str = "it affects a service of another stack";

/// The way in which a caller gives consent.
#[derive(Debug, Clone, Copy)]
pub enum Consent<'a> {
    /// An administrator accepts effects by their ids, or by stating them.
    Administrator {
        accepted: &'a [String],
        /// The command has an option for each setting that it changes, as `service update` has.
        names_each_setting: bool,
    },
    /// A Git deploy or an upload has consent if an administrator has allowed its commit.
    Commit { stack: &'a str },
    /// An operator or a token has none. `command` makes the same change for an administrator.
    Withheld { command: Option<&'a Command> },
    /// Docker's client and the cluster's own rollbacks can't be asked. Their effects become warnings and findings.
    Unasked,
}

/// The effects of a change that its caller is able to accept.
#[derive(Debug, Default)]
pub struct Review {
    /// Lines for the user.
    pub remarks: Vec<Message>,
    /// Effects that have consent.
    accepted: Vec<Effect>,
    /// Effects that lack it.
    missing: Vec<Effect>,
    note: String,
    /// Absent if the caller can't be asked.
    consent: Option<ReleaseConsent>,
    /// An administrator has allowed the commit, with all of its effects.
    accepts_all: bool,
}

impl Consent<'_> {
    /// Returns true if an effect needs this caller's consent.
    #[must_use]
    pub fn is_asked(self) -> bool {
        !matches!(self, Self::Unasked)
    }

    /// Returns true for a caller who may only change its own stacks.
    pub(super) fn is_limited(self) -> bool {
        matches!(self, Self::Commit { .. } | Self::Withheld { .. })
    }

    pub(super) fn names_each_setting(self) -> bool {
        matches!(
            self,
            Self::Administrator {
                names_each_setting: true,
                ..
            }
        )
    }

    /// Sorts the effects of a change for a caller who `sees` some stacks.
    ///
    /// # Errors
    /// If there is an effect, and the caller has no way to accept it.
    pub(crate) fn decide(
        self,
        state: &State,
        found: Found,
        sees: impl Fn(Option<&str>) -> bool,
    ) -> Result<Review, Refusal> {
        let mut effects = found.effects;
        let mut seen = BTreeSet::new();
        effects.retain(|effect| seen.insert((effect.id.clone(), effect.text.clone())));
        let mut review = Review {
            remarks: found.remarks,
            note: found.note,
            consent: Some(ReleaseConsent::default()),
            ..Review::default()
        };
        match self {
            Self::Administrator { accepted, .. } => {
                (review.accepted, review.missing) = effects
                    .into_iter()
                    .partition(|effect| effect.is_stated || accepted.contains(&effect.id));
                let stated = review.accepted.iter().map(|effect| &effect.id);
                let ids: BTreeSet<&String> = accepted.iter().chain(stated).collect();
                review.consent = Some(ReleaseConsent {
                    accepted: ids.into_iter().cloned().collect(),
                });
            }
            Self::Commit { stack } => {
                review.accepts_all = admit_commit(state, stack, &effects)?;
                review.accepted = effects;
            }
            Self::Withheld { command } => refuse_limited(&effects, command, sees)?,
            Self::Unasked => {
                review.consent = None;
                let warnings = effects.iter().map(as_warning);
                review.remarks.splice(..0, warnings);
            }
        }
        let accepted = review.accepted.iter();
        let lines = accepted.map(|effect| {
            let label = if effect.is_stated { "" } else { "Accepted: " };
            message!("{label}{}", effect.text)
        });
        review.remarks.splice(..0, lines);
        Ok(review)
    }
}

/// Returns true if an administrator has allowed the commit in progress.
fn admit_commit(state: &State, stack: &str, effects: &[Effect]) -> Result<bool, Refusal> {
    let source = admission::find(state, stack)?;
    let Some(command) = limits::allow_commit_command(stack, source) else {
        return Ok(true);
    };
    let Some(summary) = summary(effects, |owner| owner == Some(stack)) else {
        return Ok(false);
    };
    Err(denied(message!(
        "{} may not take data or its protection away, or admit more clients: {summary}.", source.settings.any_commit();
        "Change the {}, or if that is intended run {command}", source.settings.noun() => command
    )))
}

fn refuse_limited(
    effects: &[Effect],
    command: Option<&Command>,
    sees: impl Fn(Option<&str>) -> bool,
) -> Result<(), Refusal> {
    let Some(summary) = summary(effects, &sees) else {
        return Ok(());
    };
    let cause = format!(
        "only an administrator may take data or its protection away, or admit more clients: {summary}"
    );
    let Some(command) = command else {
        return Err(Refusal::first(
            message!("{cause}"; "ask one to make this change"),
        ));
    };
    let visible = effects
        .iter()
        .filter(|effect| sees(effect.stack.as_deref()));
    let ids: BTreeSet<&String> = visible.map(|effect| &effect.id).collect();
    let command = command.clone().accepting(ids);
    Err(Refusal::first(
        message!("{cause}"; "ask one to run {command}" => command),
    ))
}

/// Returns the first effect and the number of the others, or `None` without effects.
fn summary(effects: &[Effect], sees: impl Fn(Option<&str>) -> bool) -> Option<String> {
    let (first, others) = effects.split_first()?;
    let text = if sees(first.stack.as_deref()) {
        &first.text
    } else {
        FOREIGN
    };
    Some(match others.len() {
        0 => text.to_owned(),
        count => format!("{text} (and {count} more)"),
    })
}

fn as_warning(effect: &Effect) -> Message {
    warning!("{}", effect.text).joined(". ", effect.alternative.as_str())
}

impl Review {
    /// Returns the question for an administrator, or `None` if each effect has consent.
    #[must_use]
    pub fn question(&self) -> Option<ConsentQuestion> {
        if self.missing.is_empty() {
            return None;
        }
        let effects = self.missing.iter().map(|effect| proto::Effect {
            id: effect.id.clone(),
            text: effect.text.clone(),
            alternative: effect.alternative.clone(),
        });
        Some(ConsentQuestion {
            effects: effects.collect(),
            note: self.note.clone(),
        })
    }

    /// Adds an event for each accepted effect to the transaction, and gives the consent to the release that it prepares.
    pub(crate) fn record(&self, state: &State, ops: &mut Vec<Op>) {
        if state.level() < LEVEL_0_8 {
            edit_releases(ops, |release| release.inputs = None);
            return;
        }
        let accepted = self.accepted.iter().map(|effect| effect.id.clone());
        let mut ids: BTreeSet<String> = accepted.collect();
        edit_releases(ops, |release| {
            if !release.is_open() || release.is_applied() {
                return;
            }
            release.consent = self.consent_for(release);
            let id = EffectKind::NoRestorePoint.id(&release.stack);
            let is_accepted = self.consent.iter().any(|own| own.accepted.contains(&id));
            if is_accepted && !release.data.is_empty() {
                ids.insert(id);
            }
        });
        ops.extend(ids.into_iter().map(|id| {
            Op::NoteWork(Box::new(NodeWork {
                kind: "effect".into(),
                action: "accepted".into(),
                name: id,
                node: String::new(),
            }))
        }));
    }

    fn consent_for(&self, release: &Release) -> Option<ReleaseConsent> {
        let mut consent = self.consent.clone()?;
        if self.accepts_all {
            consent
                .accepted
                .push(EffectKind::NoRestorePoint.id(&release.stack));
        }
        Some(consent)
    }
}

/// Changes the releases that a transaction stores.
fn edit_releases(ops: &mut [Op], mut edit: impl FnMut(&mut Release)) {
    for op in ops {
        if let Op::PutRecord(record) = op
            && let Some(release) = Release::of(&record.body)
        {
            let mut release = release.clone();
            edit(&mut release);
            record.body = release.into_body();
        }
    }
}
