//! Checks that the set-up of a benchmark has filled its database, and that pgbench has succeeded.

use anyhow::{Context, Result, ensure};

/// Bytes of pgbench's tables and indexes for each unit of its scale.
pub const SCALE_BYTES: u64 = 15_700_000;
/// Prints the size of the database.
pub const SIZE_COMMAND: &str =
    "psql -U postgres -Atc 'select pg_database_size(current_database())'";

/// Returns the megabytes that [`SIZE_COMMAND`] has printed. Fails if they are too few for this scale of pgbench.
pub fn checked_megabytes(printed: &str, scale: u64) -> Result<f64> {
    let bytes: u64 = printed
        .trim()
        .parse()
        .with_context(|| format!("{printed:?} is no size"))?;
    let expected = scale * SCALE_BYTES;
    ensure!(
        bytes > expected / 10 * 9,
        "the database has {bytes} bytes, and should have {expected}"
    );
    Ok(bytes as f64 / 1e6)
}

/// Returns the number of transactions in the output of one or more runs of pgbench. Fails if there are none, or if one has failed.
pub fn checked_transactions(printed: &str) -> Result<f64> {
    let mut transactions: u32 = 0;
    for line in printed.lines() {
        if let Some(count) = line.strip_prefix("number of transactions actually processed: ") {
            transactions += count.parse::<u32>()?;
        }
        if let Some(count) = line.strip_prefix("number of failed transactions: ") {
            ensure!(count.starts_with("0 "), "{count} transactions have failed");
        }
    }
    ensure!(transactions > 0, "pgbench has committed nothing: {printed}");
    Ok(transactions.into())
}
