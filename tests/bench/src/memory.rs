//! Reads the memory use of processes.

use std::fs;

use anyhow::{Context, Result};

/// Returns the resident memory of a process in MiB.
pub fn resident_mib(pid: i32) -> Result<f64> {
    kib(&format!("/proc/{pid}/status"), "VmRSS:")
}

/// Returns the resident memory of a process without its mapped files, in MiB.
pub fn anonymous_mib(pid: i32) -> Result<f64> {
    kib(&format!("/proc/{pid}/status"), "RssAnon:")
}

/// Returns the proportional memory of a process in MiB: memory shared by n processes counts 1/n.
pub fn proportional_mib(pid: i32) -> Result<f64> {
    kib(&format!("/proc/{pid}/smaps_rollup"), "Pss:")
}

/// Returns the highest resident memory of a process in MiB, since its start or the last [`reset_peak`].
pub fn peak_mib(pid: i32) -> Result<f64> {
    kib(&format!("/proc/{pid}/status"), "VmHWM:")
}

/// Sets the peak of a process to its current resident memory.
pub fn reset_peak(pid: i32) -> Result<()> {
    let path = format!("/proc/{pid}/clear_refs");
    fs::write(&path, "5").with_context(|| format!("cannot write {path}"))
}

fn kib(path: &str, key: &str) -> Result<f64> {
    let text = fs::read_to_string(path).with_context(|| format!("cannot read {path}"))?;
    let line = text
        .lines()
        .find_map(|l| l.strip_prefix(key))
        .with_context(|| format!("{path} has no {key}"))?;
    let number: f64 = line
        .trim()
        .trim_end_matches("kB")
        .trim()
        .parse()
        .with_context(|| format!("{path}: {line}"))?;
    Ok(number / 1024.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_of_this_process_is_plausible() {
        let own = i32::try_from(std::process::id()).expect("a pid");
        let (resident, proportional) = (
            resident_mib(own).expect("resident"),
            proportional_mib(own).expect("proportional"),
        );
        assert!(resident > 0.0 && proportional > 0.0 && proportional <= resident * 1.5);
    }
}
