//! The interface between a build and the format of its progress.

use builder::{Event, Step};
use images::{ImageId, Progress, Reference};

/// Shows a build to its client. The methods block while the client is behind, and several threads call them at once.
pub(super) trait Display: Send + Sync {
    fn step(&self, step: &Step<'_>, event: Event<'_>);

    /// Shows the progress of a base image's layer.
    fn pull(&self, image: &str, report: &Progress);

    /// Ends the display of a base image, which may have had no progress.
    fn pulled(&self, _image: &str) {}

    fn warn(&self, text: &str);

    fn built(&self, id: ImageId, tags: &[Reference]);
}
