//! Groups changes into transactions of limited size.

use api::model::Timestamp;
use api::state::{Op, Transaction};

/// Builder of a pass's transactions.
pub(crate) struct Batch {
    now: Timestamp,
    ops_max: usize,
    open: Transaction,
    full: Vec<Transaction>,
}

impl Batch {
    pub fn new(now: Timestamp, ops_max: usize) -> Self {
        Self {
            now,
            ops_max,
            open: Transaction::default(),
            full: Vec::new(),
        }
    }

    /// Adds changes that have to be committed together. Their transaction's time is that of the pass, or `not_before`
    /// if that is later.
    pub fn add_together(&mut self, ops: impl ExactSizeIterator<Item = Op>, not_before: Timestamp) {
        let at = self.now.max(not_before);
        let full = self.open.ops.len() + ops.len() > self.ops_max;
        if !self.open.ops.is_empty() && (full || self.open.at != at) {
            self.close();
        }
        self.open.at = at;
        self.open.ops.extend(ops);
    }

    /// Adds changes that don't depend on each other.
    pub fn add_each(&mut self, ops: impl IntoIterator<Item = Op>) {
        for op in ops {
            self.add_together([op].into_iter(), self.now);
        }
    }

    /// Adds changes that may conflict with others of the pass. Their refusal then takes nothing else along.
    pub fn add_alone(&mut self, ops: impl IntoIterator<Item = Op, IntoIter: ExactSizeIterator>) {
        if !self.open.ops.is_empty() {
            self.close();
        }
        self.add_together(ops.into_iter(), self.now);
        self.close();
    }

    fn close(&mut self) {
        self.full.push(std::mem::take(&mut self.open));
    }

    pub fn finish(mut self) -> Vec<Transaction> {
        if !self.open.ops.is_empty() {
            self.close();
        }
        self.full
    }
}
