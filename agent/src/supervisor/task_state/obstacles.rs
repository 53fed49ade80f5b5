//! Chooses which reason of a task that isn't ready is reported, and when.

use api::advice;
use api::model::{Message, Reason, Timestamp};

/// Time for which a failure is a normal part of a start, and the shortest time between two reports. Each costs a commit.
pub(super) const SILENT_MS: u64 = 2_000;

/// Problems of a task since its start, or since it was last found ready.
#[derive(Debug, Default)]
pub(super) struct Obstacles {
    reported: Message,
    reported_at: Timestamp,
    out_of_memory: Option<Message>,
}

impl Obstacles {
    pub fn since(start: Timestamp) -> Self {
        Self {
            reported_at: start,
            ..Self::default()
        }
    }

    /// Records a symptom, and returns its message.
    pub fn note(&mut self, symptom: Message) -> Message {
        if !Reason::OutOfMemory.is_in(&symptom) {
            return symptom;
        }
        self.reported = symptom.and(advice!("raise mem_limit or deploy.resources.limits.memory"));
        self.out_of_memory.insert(self.reported.clone()).clone()
    }

    /// Returns the cause of a failed check. After a kill at the memory limit, the check's own reason is only a consequence.
    pub fn cause(&self, why: Message) -> Message {
        self.out_of_memory.clone().unwrap_or(why)
    }

    /// Returns the cause of a failed check if it is new and a report is due.
    pub fn report(&mut self, why: Message, now: Timestamp) -> Option<Message> {
        let cause = self.cause(why);
        let is_due = now.since_ms(self.reported_at.or_long_ago(now)) >= SILENT_MS;
        (is_due && cause != self.reported).then(|| {
            (self.reported, self.reported_at) = (cause.clone(), now);
            cause
        })
    }
}
