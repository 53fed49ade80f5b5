//! The host's tables that refuse connections. They change rarely, so each is written as a whole.

use super::program;
use crate::{Result, linux::netns::Ns, plan::GUARD_TABLES};

/// Commands that write a table, and the number of its rules.
type Content = (String, usize);

/// The last written content of each table; `None` for a table that has to be written.
#[derive(Debug, Clone, Default)]
pub struct GuardTables([Option<Content>; 2]);

impl GuardTables {
    /// Returns true if the tables have this content.
    #[must_use]
    pub fn are(&self, wanted: &[Content; 2]) -> bool {
        self.0
            .iter()
            .zip(wanted)
            .all(|(it, wanted)| it.as_ref() == Some(wanted))
    }

    /// Writes the tables that differ.
    ///
    /// # Errors
    /// If nft refuses rules.
    pub fn set(mut self, host: &Ns, wanted: [Content; 2]) -> Result<Self> {
        let has_family = [true, std::path::Path::new("/proc/sys/net/ipv6").exists()];
        for ((written, wanted), has_family) in self.0.iter_mut().zip(wanted).zip(has_family) {
            if written.as_ref() != Some(&wanted) {
                let is_needed = has_family && wanted.1 > 0;
                program::apply(host, &wanted.0)
                    .or_else(|error| if is_needed { Err(error) } else { Ok(()) })?;

                *written = Some(wanted);
            }
        }
        Ok(self)
    }

    /// Forgets the tables that another program has changed.
    #[must_use]
    pub fn checked(mut self, host: &Ns) -> Self {
        for (written, name) in self.0.iter_mut().zip(GUARD_TABLES) {
            written.take_if(|(_, count)| {
                *count > 0 && program::count_rules(host, name).ok() != Some(*count)
            });
        }
        self
    }
}
