//! Reports the progress of one step.

use crate::error::Result;
use crate::host::Host;
use crate::progress::{Event, Step};

pub(crate) struct Reporter<'a> {
    pub(super) host: &'a dyn Host,
    pub(super) step: Step<'a>,
}

impl Reporter<'_> {
    /// Reports the start of the step, does its work, and reports the end.
    pub fn run<T>(&self, work: impl FnOnce() -> Result<T>) -> Result<T> {
        self.report(Event::Started);
        let result = work();
        let error = result.as_ref().err();
        self.report(Event::Ended { error });
        result
    }

    pub fn report(&self, event: Event<'_>) {
        self.host.report(&self.step, event);
    }

    pub fn note(&self, text: &str) {
        self.report(Event::Note(text));
    }
}
