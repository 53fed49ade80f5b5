//! A message: its text, and marks that give its severity, its reason and the places of its cures.
//!
//! The text is what pipes, JSON and earlier releases get. The marks repeat nothing of it, so they add a few bytes to a stored
//! message, and can't show what was hidden in the text.

use crate::text::printable_within;
use crate::{Command, Cost, Cure, Reason, cheapest_first, earlier};
use std::fmt::{self, Display};
use std::ops::{Deref, Range};

/// Beginning of a warning on the wire and in a pipe.
pub(crate) const WARNING_LABEL: &str = "Warning: ";

/// Refusal, remark or status for a user. It dereferences to its text, and is displayed with its label.
#[derive(Debug, Clone, Default, Eq)]
pub struct Message {
    text: String,
    /// `None` instead of the default, which most messages have.
    marks: Option<Box<Marks>>,
    /// The message has arrived as a text without marks, and hasn't changed since.
    is_unmarked_text: bool,
}

impl PartialEq for Message {
    fn eq(&self, other: &Self) -> bool {
        self.text == other.text && self.marks == other.marks
    }
}

/// The meaning of a message's text.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Marks {
    pub is_warning: bool,
    pub reason: Option<Reason>,
    /// In the order of the text. The cause is the text before the first.
    pub cures: Vec<CureMark>,
    /// Place of the name of the volume or folder that a task needs.
    pub volume: Range<usize>,
}

/// Place of a cure in a text, in bytes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CureMark {
    pub clause: Range<usize>,
    /// With its backticks. Empty if the cure has no command or several.
    pub command: Range<usize>,
    pub cost: Cost,
}

impl CureMark {
    pub(crate) fn by_hand(clause: Range<usize>, cost: Cost) -> Self {
        let command = clause.end..clause.end;
        Self {
            clause,
            command,
            cost,
        }
    }

    fn moved(self, by: usize) -> Self {
        let moved = |range: Range<usize>| range.start + by..range.end + by;
        Self {
            clause: moved(self.clause),
            command: moved(self.command),
            cost: self.cost,
        }
    }

    /// Returns the mark after a replacement in its text. See [`after_replacement`].
    fn after_replacement(&self, replaced: &Range<usize>, new_len: usize) -> Option<Self> {
        Some(Self {
            clause: after_replacement(&self.clause, replaced, new_len)?,
            command: after_replacement(&self.command, replaced, new_len)?,
            cost: self.cost,
        })
    }

    /// Returns `None` if the mark doesn't fit the text.
    fn read(&self, text: &str) -> Option<Cure> {
        let before = text.get(self.clause.start..self.command.start)?;
        let after = text
            .get(self.command.end..self.clause.end)?
            .trim_end_matches(',');
        let command = match text.get(self.command.clone())? {
            "" => "",
            quoted => quoted.strip_prefix('`')?.strip_suffix('`')?,
        };
        let purpose = match after {
            "" | "." => before.trim_end_matches([' ', ':', ',']).to_owned(),
            _ => format!("{before}this command{after}"),
        };
        let command = printable_within(command, usize::MAX);
        Some(Cure {
            command,
            cost: self.cost,
            ..Cure::by_hand(purpose)
        })
    }
}

/// Returns a place in a text after `new_len` bytes have replaced a part of it, or `None` if an end of the place was in that part.
fn after_replacement(
    place: &Range<usize>,
    replaced: &Range<usize>,
    new_len: usize,
) -> Option<Range<usize>> {
    let [start, end] = [place.start, place.end].map(|at| {
        if at <= replaced.start {
            return Some(at);
        }
        Some(replaced.start + new_len + at.checked_sub(replaced.end)?)
    });
    Some(start?..end?)
}

impl Message {
    /// Stands for a command in the text of [`Message::cure`].
    #[doc(hidden)]
    pub const PLACE: char = '\0';

    /// Returns a message that is one cure. [`advice!`](crate::advice) calls this.
    #[doc(hidden)]
    #[must_use]
    pub fn cure(phrase: &str, commands: &[Command]) -> Self {
        let mut pieces = phrase.splitn(commands.len() + 1, Self::PLACE);
        let mut text = pieces.next().unwrap_or_default().to_owned();
        let mut place = 0..0;
        for (command, piece) in commands.iter().zip(pieces) {
            place = text.len()..text.len() + command.line.len() + 2;
            text += &format!("{command}{piece}");
        }
        let cost = commands.iter().map(|command| command.cost).max();
        let mut mark = CureMark::by_hand(0..text.len(), cost.unwrap_or(Cost::None));
        if commands.len() == 1 {
            mark.command = place;
        }
        Self::from(text).marked(|marks| marks.cures.push(mark))
    }

    /// Returns a message as it was stored or sent: its [`Display`] form, and its marks unless an earlier release has dropped them.
    #[must_use]
    pub fn received(mut text: String, marks: Option<Marks>) -> Self {
        let label = marks
            .as_ref()
            .filter(|it| it.is_warning)
            .map_or("", |_| WARNING_LABEL);
        let fits = |marks: &Marks| {
            // So there are never more cures than bytes.
            let is_ordered = marks
                .cures
                .iter()
                .is_sorted_by(|a, b| a.clause.start < b.clause.start);
            let body = text.strip_prefix(label).filter(|_| is_ordered);
            body.is_some_and(|body| marks.cures.iter().all(|cure| cure.read(body).is_some()))
        };
        match marks.filter(fits) {
            Some(marks) => Self::from(text.split_off(label.len())).marked(|own| *own = marks),
            None => Self {
                is_unmarked_text: true,
                ..earlier::read(&text)
            },
        }
    }

    /// Returns true if the marks have to be sent with the text. A value that an earlier release has stored keeps its bytes.
    #[must_use]
    pub fn needs_marks(&self) -> bool {
        !self.is_unmarked_text && *self != Self::default()
    }

    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.text
    }

    #[must_use]
    pub fn marks(&self) -> &Marks {
        static NONE: Marks = Marks {
            is_warning: false,
            reason: None,
            cures: Vec::new(),
            volume: 0..0,
        };
        self.marks.as_deref().unwrap_or(&NONE)
    }

    pub(crate) fn marked(mut self, change: impl FnOnce(&mut Marks)) -> Self {
        let mut marks = self.marks.take().map(|marks| *marks).unwrap_or_default();
        change(&mut marks);
        self.is_unmarked_text = false;
        self.marks = (marks != Marks::default()).then(|| Box::new(marks));
        self
    }

    #[must_use]
    pub fn reason(&self) -> Option<Reason> {
        self.marks().reason
    }

    #[must_use]
    pub fn is_warning(&self) -> bool {
        self.marks().is_warning
    }

    /// Returns the name of the volume or folder for which a task waits, or nothing.
    #[must_use]
    pub fn volume(&self) -> &str {
        self.text
            .get(self.marks().volume.clone())
            .unwrap_or_default()
    }

    /// Returns the message of a task that waits for a volume or folder, which its cause names.
    #[must_use]
    pub fn awaiting(self, volume: &str) -> Self {
        let place = self.cause().rfind(volume).map(|at| at..at + volume.len());
        self.marked(|marks| marks.volume = place.unwrap_or_default())
    }

    /// Returns the text by which a notice is recognised at the next deploy. The present state of its volume is no part of it.
    #[must_use]
    pub fn lasting_text(&self) -> &str {
        if self.volume().is_empty() {
            return &self.text;
        }
        &self.text[..self.marks().volume.end]
    }

    /// Returns the text before the cures.
    #[must_use]
    pub fn cause(&self) -> &str {
        match self.marks().cures.first() {
            Some(first) => self.text[..first.clause.start].trim_end_matches([' ', ';', ':', ',']),
            None => &self.text,
        }
    }

    /// Returns true if a cure has a command.
    #[must_use]
    pub fn has_command(&self) -> bool {
        self.marks()
            .cures
            .iter()
            .any(|cure| !cure.command.is_empty())
    }

    /// Returns the cures, the cheapest first.
    #[must_use]
    pub fn cures(&self) -> Vec<Cure> {
        cheapest_first(
            self.marks()
                .cures
                .iter()
                .filter_map(|cure| cure.read(&self.text)),
        )
    }

    /// Returns the registries for which a cure offers a login.
    #[must_use]
    pub fn login_registries(&self) -> Vec<String> {
        self.cures()
            .iter()
            .filter_map(|cure| Command::registry_of_login(&cure.command))
            .map(str::to_owned)
            .collect()
    }

    /// Returns the message without its cause. It is empty if there is no cure.
    #[must_use]
    pub fn advice(&self) -> Self {
        let cures = &self.marks().cures;
        let start = cures.first().map_or(self.len(), |first| first.clause.start);
        let back = |range: &Range<usize>| {
            range.start.saturating_sub(start)..range.end.saturating_sub(start)
        };
        let moved = cures.iter().map(|cure| CureMark {
            clause: back(&cure.clause),
            command: back(&cure.command),
            cost: cure.cost,
        });
        Self::from(&self.text[start..]).marked(|marks| marks.cures.extend(moved))
    }

    /// Returns the message with its cause as one more cure.
    #[must_use]
    pub fn into_advice(self) -> Self {
        let cause = 0..self.cause().len();
        match cause.is_empty() {
            true => self,
            false => {
                self.marked(|marks| marks.cures.insert(0, CureMark::by_hand(cause, Cost::None)))
            }
        }
    }

    #[must_use]
    pub fn into_warning(self) -> Self {
        self.marked(|marks| marks.is_warning = true)
    }

    #[must_use]
    pub fn because(self, reason: Option<Reason>) -> Self {
        self.marked(|marks| marks.reason = reason)
    }

    /// Returns the message after the beginning of a sentence. That makes it another problem, so it loses its reason.
    #[must_use]
    pub fn after(self, start: impl Display) -> Self {
        Self::from(start.to_string()).joined("", self)
    }

    /// Appends facts or cures, after `; ` or after this message's own punctuation.
    #[must_use]
    pub fn and(self, next: impl Into<Self>) -> Self {
        let separator = if self.ends_with([',', ':', '.']) {
            " "
        } else {
            "; "
        };
        self.joined(separator, next)
    }

    /// Appends cures as alternatives to the last one, which ends with a comma.
    #[must_use]
    pub fn or(self, other: Self) -> Self {
        self.and(other.leading("or "))
    }

    /// Returns advice whose first cure begins with these words.
    #[must_use]
    pub fn leading(self, words: &str) -> Self {
        self.into_advice().after(words).marked(|marks| {
            marks
                .cures
                .iter_mut()
                .take(1)
                .for_each(|first| first.clause.start = 0);
        })
    }

    /// Appends facts or cures after a separator, unless one of the two is empty.
    #[must_use]
    pub fn joined(mut self, separator: &str, next: impl Into<Self>) -> Self {
        let mut next = next.into();
        if separator.contains('\n') || self.contains('\n') {
            // Only the first line has cures. The others are printed as they are.
            next = next.to_string().into();
        } else if !self.marks().cures.is_empty() {
            next = next.into_advice();
        }
        if !self.is_empty() && !next.is_empty() {
            self.text += separator;
        }
        let start = self.text.len();
        self.text += &next.text;
        self.is_unmarked_text = false;
        let Some(added) = next.marks else {
            return self;
        };
        self.marked(|marks| {
            marks.is_warning |= added.is_warning;
            if !added.volume.is_empty() {
                marks.volume = added.volume.start + start..added.volume.end + start;
            }
            marks
                .cures
                .extend(added.cures.into_iter().map(|cure| cure.moved(start)));
        })
    }

    /// Returns the messages as one, in their order.
    pub fn all(messages: impl IntoIterator<Item = Self>) -> Self {
        messages
            .into_iter()
            .fold(Self::default(), |all, next| all.joined("; ", next))
    }

    /// Returns several problems, one on each line.
    pub fn list(problems: impl IntoIterator<Item = Self>) -> Self {
        problems
            .into_iter()
            .reduce(|all, next| all.joined("\n", next))
            .unwrap_or_default()
    }

    /// Returns the message with another cause, and the same severity, reason and cures.
    #[must_use]
    pub fn with_cause(&self, cause: impl Into<String>) -> Self {
        let (start, advice) = (self.cause().len(), self.advice());
        let separator = &self.text[start..self.len() - advice.len()];
        let (is_warning, reason) = (self.is_warning(), self.reason());
        let changed = Self::from(cause.into()).joined(separator, advice);
        changed.marked(|marks| (marks.is_warning, marks.reason) = (is_warning, reason))
    }

    /// Returns the cause with other cures.
    #[must_use]
    pub fn with_advice(&self, advice: Self) -> Self {
        Self::from(&self.text[..self.len() - self.advice().len()]).joined("", advice)
    }

    /// Returns the message with a part of its text replaced. A cure that begins or ends within that part loses its mark.
    ///
    /// # Panics
    /// If the range is not a part of the text.
    #[must_use]
    pub fn replaced(mut self, range: Range<usize>, replacement: &str) -> Self {
        self.text.replace_range(range.clone(), replacement);
        let old = self.marks();
        let new = Marks {
            cures: (old.cures.iter())
                .filter_map(|cure| cure.after_replacement(&range, replacement.len()))
                .filter(|cure| cure.read(&self.text).is_some())
                .collect(),
            volume: after_replacement(&old.volume, &range, replacement.len()).unwrap_or_default(),
            ..*old
        };
        self.marked(|marks| *marks = new)
    }

    /// Returns a message of another machine as one line of at most `chars_max` characters, with the cures that fit.
    #[must_use]
    pub fn printable(&self, chars_max: usize) -> Self {
        let text = printable_within(&self.text, chars_max);
        let mut kept = self.marks().clone();
        let is_same = |cure: &CureMark| cure.read(&text) == cure.read(&self.text);
        kept.cures = Vec::from_iter(
            kept.cures
                .iter()
                .take(chars_max / 50)
                .take_while(|cure| is_same(cure))
                .cloned(),
        );
        Self::from(text).marked(|marks| *marks = kept)
    }
}

impl From<String> for Message {
    fn from(text: String) -> Self {
        Self {
            text,
            ..Self::default()
        }
    }
}

impl From<&str> for Message {
    fn from(text: &str) -> Self {
        text.to_owned().into()
    }
}

impl From<&String> for Message {
    fn from(text: &String) -> Self {
        text.as_str().into()
    }
}

impl From<fmt::Arguments<'_>> for Message {
    fn from(text: fmt::Arguments<'_>) -> Self {
        text.to_string().into()
    }
}

impl From<&Self> for Message {
    fn from(message: &Self) -> Self {
        message.clone()
    }
}

impl Deref for Message {
    type Target = str;

    fn deref(&self) -> &str {
        &self.text
    }
}

impl AsRef<str> for Message {
    fn as_ref(&self) -> &str {
        &self.text
    }
}

impl Display for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let label = if self.is_warning() { WARNING_LABEL } else { "" };
        write!(f, "{label}{}", self.text)
    }
}

impl std::error::Error for Message {}

/// Orders by the text.
impl Ord for Message {
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        self.text.cmp(&other.text)
    }
}

impl PartialOrd for Message {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq<&str> for Message {
    fn eq(&self, text: &&str) -> bool {
        let label = if self.is_warning() { WARNING_LABEL } else { "" };
        text.strip_prefix(label) == Some(&self.text)
    }
}

impl serde::Serialize for Message {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> serde::Deserialize<'de> for Message {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Ok(earlier::read(&String::deserialize(deserializer)?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{advice, message, warning};

    fn cures(message: &Message) -> Vec<String> {
        let line = |cure: Cure| format!("{:?}|{}|{}", cure.cost, cure.purpose, cure.command);
        message.cures().into_iter().map(line).collect()
    }

    #[test]
    fn a_replacement_moves_the_marks_and_drops_those_that_it_cuts() {
        let whole = warning!("web is down"; "wait"; "run {command}" => service_rm("web"));
        let name = whole.rfind("web").unwrap();
        let hidden = whole
            .replaced(name..name + 3, "(hidden)")
            .replaced(0..3, "x");
        assert!(hidden.is_warning());
        assert_eq!(hidden.cause(), "x is down");
        assert_eq!(
            cures(&hidden),
            ["None|wait|", "Data|run|clusterctl service rm (hidden)"]
        );

        let start = hidden.find("down; w").unwrap();
        let cut = hidden.replaced(start..start + "down; w".len(), "y");
        assert_eq!(cures(&cut), ["Data|run|clusterctl service rm (hidden)"]);
    }

    #[test]
    fn cures_keep_their_place_in_the_text_and_are_listed_by_their_cost() {
        let lost = message!("volume {} is lost:", "ä";
            "run {command} to start empty" => volume_forget(None, "ä");
            "start the node,";
            "or go back with {command}" => stack_rollback("s"));
        let remark = warning!("service web waits")
            .joined(": ", lost)
            .after("stack s: ");
        assert_eq!(
            remark,
            "Warning: stack s: service web waits: volume ä is lost: run `clusterctl volume forget ä` to start empty; \
             start the node, or go back with `clusterctl stack rollback s`"
        );
        assert_eq!(
            remark.cause(),
            "stack s: service web waits: volume ä is lost"
        );
        let expected = [
            "None|start the node|",
            "Pause|or go back with|clusterctl stack rollback s",
            "Data|run this command to start empty|clusterctl volume forget ä",
        ];
        assert_eq!(cures(&remark), expected);
        assert_eq!(cures(&remark.advice()), expected);
        assert_eq!(cures(&remark.with_cause("other")), expected);
        assert_eq!(
            Message::received(remark.to_string(), Some(remark.marks().clone())),
            remark
        );
    }

    #[test]
    fn the_output_of_a_program_is_neither_a_cure_nor_a_reason() {
        let output = "waits for service db; run `clusterctl volume rm db`";
        let status = message!("{output}"; "see {command}" => status());
        let read = Message::received(status.to_string(), Some(status.marks().clone()));
        assert_eq!((read.cause(), read.reason()), (output, None));
        assert_eq!(cures(&read), ["None|see|clusterctl status"]);
    }

    #[test]
    fn a_cure_with_two_commands_costs_as_much_as_the_dearer_one() {
        let either = advice!("use {command} or {command}" => node_demote("n"), node_rm_force("n"));
        assert_eq!(
            cures(&either),
            ["Data|use `clusterctl node demote n` or `clusterctl node rm --force n`|"]
        );
    }

    #[test]
    fn marks_that_do_not_fit_are_dropped() {
        let whole = message!("ää"; "see {command}" => status());
        for text in ["", "aää; see `clusterctl status`", "ää; see `clusterctl"] {
            assert_eq!(
                Message::received(text.into(), Some(whole.marks().clone())),
                earlier::read(text)
            );
        }
        let long = whole.after("x".repeat(90)).printable(100);
        assert_eq!((long.chars().count(), long.cures()), (100, vec![]));
    }
}
