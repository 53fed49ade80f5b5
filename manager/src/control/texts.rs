//! Takes hidden values and the names of other stacks out of the reasons, errors and findings that a limited user gets.

use super::{Control, redact, stack_view};
use crate::ReplyStream;
use api::model::{HIDDEN, Message, MountSource};
use api::proto::*;
use api::state::State;
use futures_util::StreamExt;
use rpc::auth::Principal;
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::ops::Range;
use tonic::Status;

/// A shorter word of small letters, or a number of up to five digits, may be part of our own sentences.
const COMMON_WORD_MAX: usize = 11;
/// Texts before such a word that show it to be a value or a name.
const MARKS: [&str; 8] = [
    "\"", "`", "'", "service ", "stack ", "volume ", "network ", "task ",
];

/// The texts that a user may not read, the longest first.
struct Secrets(Vec<String>);

impl Secrets {
    fn of(state: &State, user: &Principal) -> Self {
        // A deployer chooses the reasons of its failures. Hiding another stack's value there would confirm a guess.
        let values = if user.is_deployer() {
            redact::values(&stack_view::view(state, &user.stacks))
        } else {
            redact::values(state)
        };
        Self::with_names(values, state, user)
    }

    /// Returns some values, and the names of the stacks and objects that a user doesn't see.
    fn with_names(values: Vec<String>, state: &State, user: &Principal) -> Self {
        let mut hidden = BTreeSet::from_iter(values);
        let mut shown = BTreeSet::new();
        let mut add = |stack: Option<&str>, name: &str| {
            let names = if user.sees(stack) {
                &mut shown
            } else {
                &mut hidden
            };
            names.insert(name.to_owned());
        };
        for spec in state.kept_specs() {
            let container = &spec.template.container;
            let volumes = container.mounts.iter().filter_map(|it| match &it.source {
                MountSource::Volume(name) => Some(name),
                _ => None,
            });
            let networks = spec
                .template
                .networks
                .iter()
                .filter_map(|it| Some(&state.networks().get(&it.network)?.spec.name));
            let hosts = spec.routes.iter().map(|it| &it.host);
            // The output of a deploy names only its own images, which other stacks may use too.
            if !user.is_deployer() {
                add(spec.stack.as_deref(), &container.image);
            }
            for name in std::iter::once(&spec.name)
                .chain(volumes)
                .chain(networks)
                .chain(hosts)
            {
                add(spec.stack.as_deref(), name);
            }
        }
        for stack in state.stacks().values() {
            stack
                .volumes
                .iter()
                .chain([&stack.name])
                .for_each(|name| add(Some(&stack.name), name));
        }
        shown.extend(
            state
                .nodes()
                .values()
                .map(|it| it.description.hostname.clone()),
        );
        let hidden = hidden
            .into_iter()
            .filter(|it| !it.trim().is_empty() && !shown.contains(it));
        // Errors quote values as Rust does.
        let quoted = |text: &str| format!("{text:?}").trim_matches('"').to_owned();
        let mut all = Vec::from_iter(BTreeSet::from_iter(hidden.flat_map(|it| [quoted(&it), it])));
        all.sort_by_key(|it| Reverse(it.len()));
        Self(all)
    }

    /// Returns true if the text had one.
    fn hide(&self, text: &mut String) -> bool {
        !self.replace_in(text).is_empty()
    }

    /// Returns a message without the secrets, and with its marks in their new places.
    fn hidden_in(&self, message: &Message) -> Message {
        let replaced = self.replace_in(&mut message.as_str().to_owned());
        replaced
            .into_iter()
            .fold(message.clone(), |message, range| {
                message.replaced(range, HIDDEN)
            })
    }

    /// Replaces the secrets in a text. Returns their places, each in the text as the replacements before it have left it.
    fn replace_in(&self, text: &mut String) -> Vec<Range<usize>> {
        let mut replaced = Vec::new();
        let is_name = |c: char| c.is_alphanumeric() || c == '_';
        for secret in self.0.iter().filter(|it| !it.is_empty()) {
            let is_word =
                secret.len() <= COMMON_WORD_MAX && secret.bytes().all(|b| b.is_ascii_lowercase());
            let is_common = is_word || secret.len() < 4 || secret.parse::<u16>().is_ok();
            let places = Vec::from_iter(text.match_indices(secret).map(|it| it.0));
            for at in places.into_iter().rev() {
                let (before, after) = (&text[..at], &text[at + secret.len()..]);
                let is_whole = !before.ends_with(is_name) && !after.starts_with(is_name);
                let is_marked = MARKS.iter().any(|it| before.ends_with(it))
                    && !(before.ends_with('`') && after.starts_with(' '));
                if secret.len() > COMMON_WORD_MAX || (is_whole && (!is_common || is_marked)) {
                    text.replace_range(at..at + secret.len(), HIDDEN);
                    replaced.push(at..at + secret.len());
                }
            }
        }
        replaced
    }
}

/// A part of a reply that may have hidden values.
pub(super) enum Part<'a> {
    Text(&'a mut String),
    /// Removes something that repeats or measures a text.
    Derived(Box<dyn FnOnce() + 'a>),
}

/// A reply with sentences.
pub(super) trait Texts {
    fn texts(&mut self) -> Vec<Part<'_>>;
}

macro_rules! texts {
    ($($type:ty: $it:ident => [$($part:expr),+] $(+ [$($derived:expr),+])?;)+) => {$(
        impl Texts for $type {
            fn texts(&mut self) -> Vec<Part<'_>> {
                let $it = self;
                let parts = [$($part.texts()),+].into_iter().flatten();
                parts$(.chain([$(Part::Derived(Box::new(|| $derived = Default::default()))),+]))?.collect()
            }
        }
    )+};
}

impl Texts for String {
    fn texts(&mut self) -> Vec<Part<'_>> {
        vec![Part::Text(self)]
    }
}

impl<T: Texts> Texts for Vec<T> {
    fn texts(&mut self) -> Vec<Part<'_>> {
        self.iter_mut().flat_map(T::texts).collect()
    }
}

impl<T: Texts> Texts for Option<T> {
    fn texts(&mut self) -> Vec<Part<'_>> {
        self.iter_mut().flat_map(T::texts).collect()
    }
}

texts! {
    Finding: it => [it.cause, it.cure] + [it.cures, it.awaited_volume];
    ClusterStatus: it => [it.findings, it.services_short, it.data_warnings, it.job_warnings];
    ServiceTrouble: it => [it.message];
    Findings: it => [it.findings];

    ListReleasesReply: it => [it.releases];
    ReleaseRow: it => [it.reason, it.culprit, it.activity, it.notes, it.aftermath] + [it.reason_marks, it.notes_marks, it.aftermath_marks];
    DeployStackReply: it => [it.notes] + [it.notes_marks];
    ListServicesReply: it => [it.services];
    ServiceRow: it => [it.service, it.progress];
    ServiceProgress: it => [it.text] + [it.text_marks];
    Service: it => [it.update, it.runs];
    UpdateStatus: it => [it.message] + [it.message_marks];
    JobRuns: it => [it.list];
    JobRun: it => [it.message];
    ListTasksReply: it => [it.tasks];
    TaskRow: it => [it.task];
    Task: it => [it.status];
    TaskStatus: it => [it.message] + [it.message_marks];
    ListVolumesReply: it => [it.volumes];
    VolumeRow: it => [it.backup];
    BackupState: it => [it.last, it.failure, it.archive, it.rehearsal];
    Rehearsal: it => [it.failure] + [it.failure_marks];
    ListStacksReply: it => [it.clones];
    CloneRow: it => [it.content, it.trouble];
    StackClone: it => [it.failure] + [it.failure_marks];
    LogArchive: it => [it.trouble] + [it.trouble_marks];
    VolumeBackup: it => [it.warning];
    FailedBackup: it => [it.message] + [it.message_marks];
    MoveStatus: it => [it.state, it.notes] + [it.notes_marks];
    VolumeMove: it => [it.message] + [it.message_marks];
    RestoreStatus: it => [it.state, it.notes] + [it.notes_marks];
    VolumeRestore: it => [it.message] + [it.message_marks];
    ListRoutesReply: it => [it.routes];
    RouteRow: it => [it.last_error];
    RouteError: it => [it.text];
    ListSourcesReply: it => [it.sources];
    SourceRow: it => [it.source];
    StackSource: it => [it.failure, it.runs] + [it.failure_marks];
    SourceRun: it => [it.reason] + [it.reason_marks];
}

fn secrets(control: &Control) -> Secrets {
    Secrets::of(&control.local.handle.read(State::clone), &control.principal)
}

/// Hides what the caller may not read.
pub(super) fn hide(control: &Control, reply: &mut impl Texts) {
    if !control.principal.sees_values() {
        let secrets = std::cell::LazyCell::new(|| secrets(control));
        let mut is_changed = false;
        for part in reply.texts() {
            match part {
                Part::Text(text) => is_changed |= !text.is_empty() && secrets.hide(text),
                // Clients then read the cures from the text.
                Part::Derived(remove) => is_changed.then(remove).unwrap_or_default(),
            }
        }
    }
}

/// Does the same for a message.
pub(super) fn of_message(control: &Control, message: &Message) -> Message {
    if control.principal.sees_values() {
        return message.clone();
    }
    secrets(control).hidden_in(message)
}

/// Does the same as [`hide`], and returns the reply.
pub(super) fn hidden<T: Texts>(control: &Control, mut reply: T) -> T {
    hide(control, &mut reply);
    reply
}

/// Does the same for an error, unless that is about the request's own words: to hide those would confirm a guess.
pub(super) fn of_error(control: &Control, status: Status) -> Status {
    use tonic::Code::{InvalidArgument, NotFound, PermissionDenied};
    if matches!(status.code(), InvalidArgument | NotFound | PermissionDenied) {
        return status;
    }

    let text = hidden(control, status.message().to_owned());
    match text == status.message() {
        true => status,
        false => {
            let mut metadata = status.metadata().clone();
            metadata.remove_bin(rpc::messages::MARKS_HEADER);
            Status::with_metadata(status.code(), text, metadata)
        }
    }
}

/// Hides the names of other stacks in the output of a deploy. Whoever may deploy a stack can read its values anyway.
pub(super) fn of_output(control: &Control, output: SourceOutput) -> SourceOutput {
    if control.principal.sees_values() {
        return output;
    }
    let state = control.local.handle.read(State::clone);
    let secrets = Secrets::with_names(Vec::new(), &state, &control.principal);
    let mut shown = String::new();
    // Each replacement moves the rest of its text, so a long output is taken line by line.
    for line in String::from_utf8_lossy(&output.data).split_inclusive('\n') {
        let mut line = line.to_owned();
        secrets.hide(&mut line);
        shown += &line;
    }
    SourceOutput { data: shown.into() }
}

/// Does the same for events.
pub(super) fn of_events(
    control: &Control,
    events: ReplyStream<ClusterEvent>,
) -> ReplyStream<ClusterEvent> {
    if control.principal.sees_values() {
        return events;
    }
    let (control, mut known) = (control.clone(), (0, Secrets(Vec::new())));
    Box::pin(events.map(move |event| {
        let mut event = event?;
        if !event.message.is_empty() && event.revision >= known.0 {
            known = (
                control.local.handle.read(State::revision) + 1,
                secrets(&control),
            );
        }
        known.1.hide(&mut event.message);
        Ok(event)
    }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{service, state_of};
    use api::model::AccountRole;
    use api::state::Op;

    #[test]
    fn values_and_foreign_names_are_hidden_and_our_own_words_stay() {
        let (mut own, other) = (service(1, "shop_web"), service(2, "blog_db"));
        own.spec.stack = Some("shop".into());
        let container = &mut own.spec.template.container;
        container.command = Some(["run \"x\" s3cret", "node", "80"].map(Into::into).into());
        container.env = vec!["HOST=shop_web".into(), "KEY=k3y!".into()];
        let stack = api::model::Stack {
            name: "shop".into(),
            ..Default::default()
        };
        let state = state_of(vec![
            Op::PutStack(stack),
            Op::CreateService(Box::new(own)),
            Op::CreateService(Box::new(other)),
        ]);
        let secrets = Secrets::of(
            &state,
            &Principal::of_account("ann", AccountRole::Viewer, &["shop".into()]),
        );
        for (text, expected) in [
            (r#"no file "run \"x\" s3cret""#, r#"no file "(hidden)""#),
            ("node 1 has no \"node\"", "node 1 has no \"(hidden)\""),
            (
                "shop_web waits for port 80 of blog_db.1",
                "shop_web waits for port 80 of (hidden).1",
            ),
            ("refused k3y!", "refused (hidden)"),
        ] {
            assert_eq!(secrets.hidden_in(&text.into()), expected);
            let mut text = text.to_owned();
            secrets.hide(&mut text);
            assert_eq!(text, expected);
        }
    }
}
