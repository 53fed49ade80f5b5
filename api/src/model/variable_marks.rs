//! Marks on the settings of a service whose values come from variables or env files. Plans hide these values.

use crate::proto::{self, DeployStackReply};
use crate::wire::{ConvertError, FieldName, ProtoField};
use std::collections::BTreeSet;

/// Text in the place of a value that is not shown.
pub const HIDDEN: &str = "(hidden)";

/// Paths of Compose keys, such as `command` and `environment.TOKEN`. `None` if the origin of the values is unknown: the spec
/// is not that of a Compose file, or an earlier release has stored it.
///
/// All marks are equal, because they are no setting: a spec that differs only in them is no change of its service.
#[derive(Debug, Clone, Default)]
pub struct VariableMarks(pub Option<BTreeSet<String>>);

impl PartialEq for VariableMarks {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for VariableMarks {}

impl ProtoField<Option<proto::VariableMarks>> for VariableMarks {
    fn to_proto(&self) -> Option<proto::VariableMarks> {
        let keys = self.0.as_ref()?.iter().cloned().collect();
        Some(proto::VariableMarks { keys })
    }

    fn from_proto(marks: Option<proto::VariableMarks>, _: FieldName) -> Result<Self, ConvertError> {
        Ok(Self(marks.map(|marks| marks.keys.into_iter().collect())))
    }
}

impl DeployStackReply {
    /// Hides all values but the images' names, if the plan comes from a leader whose release hides none.
    pub fn hide_unchecked_values(&mut self) {
        if self.honours_show_values {
            return;
        }
        let settings = self.changes.iter_mut().flat_map(|it| &mut it.settings);
        for change in settings.filter(|change| change.setting != "image") {
            for value in change.old.iter_mut().chain(&mut change.new) {
                HIDDEN.clone_into(value);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_plan_of_an_earlier_leader_shows_only_images() {
        let setting = |name: &str| proto::SettingChange {
            setting: name.into(),
            old: None,
            new: Some("value".into()),
        };
        for (honours_show_values, expected) in [(false, HIDDEN), (true, "value")] {
            let mut reply = DeployStackReply {
                changes: vec![proto::StackChange {
                    settings: vec![setting("image"), setting("environment.A")],
                    ..Default::default()
                }],
                honours_show_values,
                ..Default::default()
            };
            reply.hide_unchecked_values();
            let settings = reply.changes[0].settings.iter();
            let values: Vec<_> = settings
                .map(|it| (it.old.as_deref(), it.new.as_deref()))
                .collect();
            assert_eq!(values, [(None, Some("value")), (None, Some(expected))]);
        }
    }
}
