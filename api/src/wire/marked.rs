//! Messages for users. On the wire, each is a text and its marks, in the fields `NAME` and `NAME_marks`.

use super::{ConvertError, FieldName, ProtoField};
use crate::proto;
use message::{Cost, Cure, CureMark, Marks, Message, Reason};

/// One message or a list of them, for fields marked `#[proto(marked)]`.
pub trait Marked {
    type Text;
    type Marks;

    /// Returns the value of the field `NAME`.
    fn wire_text(&self) -> Self::Text;
    /// Returns the value of the field `NAME_marks`.
    fn wire_marks(&self) -> Self::Marks;
    /// Reads both fields.
    fn from_wire(text: Self::Text, marks: Self::Marks) -> Self;
}

impl Marked for Message {
    type Text = String;
    type Marks = Option<proto::Marks>;

    fn wire_text(&self) -> String {
        self.to_string()
    }

    fn wire_marks(&self) -> Self::Marks {
        let (marks, place) = (self.marks(), |at| u32::try_from(at).unwrap_or(u32::MAX));
        let cures = marks.cures.iter().map(|cure| proto::CureMark {
            start: place(cure.clause.start),
            command_start: place(cure.command.start),
            command_end: place(cure.command.end),
            end: place(cure.clause.end),
            cost: cost_number(cure.cost),
        });
        self.needs_marks().then(|| proto::Marks {
            length: place(self.wire_text().len()),
            is_warning: marks.is_warning,
            reason: marks.reason.map(|reason| reason as u32),
            cures: cures.collect(),
            volume_start: place(marks.volume.start),
            volume_end: place(marks.volume.end),
        })
    }

    fn from_wire(text: String, marks: Self::Marks) -> Self {
        let cure = |cure: proto::CureMark| CureMark {
            clause: cure.start as usize..cure.end as usize,
            command: cure.command_start as usize..cure.command_end as usize,
            cost: cost_of(cure.cost),
        };
        let marks = marks.filter(|marks| marks.length as usize == text.len());
        let marks = marks.map(|marks| Marks {
            is_warning: marks.is_warning,
            reason: marks.reason.and_then(|at| Reason::numbered(at as usize)),
            cures: marks.cures.into_iter().map(cure).collect(),
            volume: marks.volume_start as usize..marks.volume_end as usize,
        });
        Self::received(text, marks)
    }
}

impl Marked for Vec<Message> {
    type Text = Vec<String>;
    type Marks = Vec<proto::Marks>;

    fn wire_text(&self) -> Vec<String> {
        self.iter().map(Message::wire_text).collect()
    }

    fn wire_marks(&self) -> Self::Marks {
        let mut marks = Vec::from_iter(self.iter().map(Message::wire_marks));
        while marks.pop_if(|last| last.is_none()).is_some() {}
        marks.into_iter().map(Option::unwrap_or_default).collect()
    }

    fn from_wire(texts: Vec<String>, marks: Self::Marks) -> Self {
        let mut marks = marks.into_iter();
        let read = |text| Message::from_wire(text, marks.next());
        texts.into_iter().map(read).collect()
    }
}

/// Gives a reply without a model type the methods for its list of messages.
macro_rules! remarks {
    ($($reply:ident: $texts:ident, $marks:ident;)+) => {$(
        impl proto::$reply {
            #[must_use]
            pub fn remarks(&self) -> Vec<Message> {
                Marked::from_wire(self.$texts.clone(), self.$marks.clone())
            }

            pub fn add_remark(&mut self, remark: impl Into<Message>) {
                let remark = remark.into();
                self.$texts.push(remark.wire_text());
                self.$marks.push(remark.wire_marks().unwrap_or_default());
            }

            pub fn add_remarks(&mut self, remarks: impl IntoIterator<Item = impl Into<Message>>) {
                remarks.into_iter().for_each(|remark| self.add_remark(remark));
            }
        }
    )+};
}

remarks! {
    ClusterInfo: notes, notes_marks;
    DaemonInfo: warnings, warnings_marks;
    DeployStackReply: notes, notes_marks;
    MachineFacts: firewalls, firewalls_marks;
    MoveStatus: notes, notes_marks;
    NodeTrouble: network_problems, network_problems_marks;
    ReleaseRow: notes, notes_marks;

    RemoveNodeReply: notes, notes_marks;
    RestoreStatus: notes, notes_marks;
    SavedSnapshot: warnings, warnings_marks;
}

fn cost_number(cost: Cost) -> i32 {
    i32::from(match cost {
        Cost::None => proto::Cost::None,
        Cost::Pause => proto::Cost::Pause,
        Cost::Changes => proto::Cost::Changes,
        Cost::Data => proto::Cost::Data,
    })
}

fn cost_of(number: i32) -> Cost {
    let known = [Cost::None, Cost::Pause, Cost::Changes];
    known
        .into_iter()
        .find(|cost| cost_number(*cost) == number)
        .unwrap_or_default()
}

impl ProtoField<proto::Cure> for Cure {
    fn to_proto(&self) -> proto::Cure {
        proto::Cure {
            purpose: self.purpose.clone(),
            command: self.command.clone(),
            cost: cost_number(self.cost),
        }
    }

    fn from_proto(wire: proto::Cure, _: FieldName) -> Result<Self, ConvertError> {
        Ok(Self {
            purpose: wire.purpose,
            command: wire.command,
            cost: cost_of(wire.cost),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::Sample;
    use message::{Command, message, warning};
    use proptest::prelude::*;

    impl Sample for Message {
        fn sample() -> BoxedStrategy<Self> {
            let all = |text: String| {
                proptest::sample::select(vec![
                    Self::default(),
                    Reason::ClosedRoute.with(message!("{text}"; "wait")),
                    warning!("{text}"; "run {command}" => volume_rm(None, &text)),
                    text.into(),
                ])
            };
            String::sample().prop_flat_map(all).boxed()
        }
    }

    impl Sample for Cure {
        fn sample() -> BoxedStrategy<Self> {
            let command = proptest::sample::select(Command::complete_samples(true));
            let cure = |(purpose, command)| Self::new(purpose, command);
            (String::sample(), command).prop_map(cure).boxed()
        }
    }

    #[test]
    fn a_message_whose_marks_an_earlier_release_has_dropped_is_read_from_its_text() {
        let sent =
            Reason::AwaitsReplicas.with(message!(": a is down"; "see {command}" => status()));
        let read = Message::from_wire(sent.wire_text(), None);
        assert_eq!((read.reason(), read.cause()), (sent.reason(), sent.cause()));
        assert_eq!(read.cures()[0].command, "clusterctl status");
    }
}
