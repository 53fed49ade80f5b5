//! Limits the uploads of each stack, so that a script in a loop fills no disk. Pure.

use crate::refusal::Refusal;
use api::message;
use api::model::Timestamp;
use api::text::bytes;
use std::collections::BTreeMap;

const REQUESTS_MAX: usize = 100;
const REQUESTS_WINDOW_MS: u64 = 600_000;
/// Limit for the different archives of an hour, for which nodes keep unused project files.
const STORED_BYTES_MAX: u64 = 2_000_000_000;
const STORED_WINDOW_MS: u64 = 3_600_000;

/// The recent uploads of all stacks.
#[derive(Debug, Default)]
pub struct UploadRate(BTreeMap<String, Recent>);

#[derive(Debug, Default)]
struct Recent {
    requests: Vec<Timestamp>,
    archives: Vec<Archive>,
}

#[derive(Debug)]
struct Archive {
    digest: String,
    bytes: u64,
    at: Timestamp,
}

impl UploadRate {
    /// Counts a request, before its archive is read.
    ///
    /// # Errors
    /// If the stack has had too many.
    pub fn begin(&mut self, stack: &str, now: Timestamp) -> Result<(), Refusal> {
        let requests = &mut self.recent(stack, now).requests;
        if requests.len() >= REQUESTS_MAX {
            return Err(Refusal::exhausted(message!(
                "stack {stack} has had {REQUESTS_MAX} uploads in ten minutes, which is the limit";
                "try again in {} s", requests[0].plus_ms(REQUESTS_WINDOW_MS).since_ms(now).div_ceil(1_000)
            )));
        }
        requests.push(now);
        Ok(())
    }

    /// Counts an archive, before it is stored.
    ///
    /// # Errors
    /// If the stack's archives would be too large together.
    pub fn store(
        &mut self,
        stack: &str,
        digest: &str,
        size: u64,
        now: Timestamp,
    ) -> Result<(), Refusal> {
        let archives = &mut self.recent(stack, now).archives;
        archives.retain(|archive| archive.digest != digest);
        let stored: u64 = archives.iter().map(|archive| archive.bytes).sum();
        if stored + size > STORED_BYTES_MAX {
            return Err(Refusal::exhausted(message!(
                "the uploads of stack {stack} would exceed {} in an hour, which is the limit", bytes(STORED_BYTES_MAX);
                "leave large files out, or try again later"
            )));
        }
        archives.push(Archive {
            digest: digest.into(),
            bytes: size,
            at: now,
        });
        Ok(())
    }

    fn recent(&mut self, stack: &str, now: Timestamp) -> &mut Recent {
        self.0.retain(|_, recent| {
            recent
                .requests
                .retain(|at| now.since_ms(at.or_long_ago(now)) < REQUESTS_WINDOW_MS);
            recent
                .archives
                .retain(|archive| now.since_ms(archive.at.or_long_ago(now)) < STORED_WINDOW_MS);
            !recent.requests.is_empty() || !recent.archives.is_empty()
        });
        self.0.entry(stack.into()).or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_stack_has_its_own_limits_which_end_with_time() {
        let now = Timestamp(1);
        let mut rate = UploadRate::default();
        for _ in 0..REQUESTS_MAX {
            rate.begin("shop", now).unwrap();
            rate.store("shop", "same", STORED_BYTES_MAX, now).unwrap();
        }
        assert!(rate.begin("shop", now).is_err());
        assert!(rate.store("shop", "other", 1, now).is_err());
        rate.begin("blog", now).unwrap();
        rate.begin("shop", now.plus_ms(REQUESTS_WINDOW_MS)).unwrap();
        rate.store("shop", "other", 1, now.plus_ms(STORED_WINDOW_MS))
            .unwrap();
        assert_eq!(rate.0.len(), 1);
    }
}
