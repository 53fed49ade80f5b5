//! Progress of a build, which the host shows to the user.

use images::ImageId;

/// An instruction in progress.
pub struct Step<'a> {
    /// Number that no other step of the build has.
    pub id: usize,
    /// Name of the stage, if the build has several.
    pub stage: Option<&'a str>,
    /// Position among the planned instructions, and their count. Absent for a step that the plan doesn't have.
    pub position: Option<(usize, usize)>,
    pub text: &'a str,
}

/// Each step has `Started` first and `Ended` last.
#[derive(Clone, Copy)]
pub enum Event<'a> {
    Started,
    /// A remark of the builder, without a line end.
    Note(&'a str),
    /// Output of the command, in pieces of any length.
    Output {
        is_stderr: bool,
        data: &'a [u8],
    },
    /// The step has resulted in an image with one more layer.
    Layer {
        image: ImageId,
        is_cached: bool,
    },
    Ended {
        error: Option<&'a crate::Error>,
    },
}
