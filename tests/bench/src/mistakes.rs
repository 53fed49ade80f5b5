//! Row `mistakes`: the time from the start of a deploy until it has printed the cause of an everyday mistake.

use super::{figure::Figure, volumes::Samples};
use anyhow::Result;
use std::path::Path;

pub fn measure(bin_dir: &Path) -> Result<Vec<Figure>> {
    let mut samples = Samples::default();
    for (name, seconds) in cluster_tests::mistakes::make_all(bin_dir)? {
        samples.add(vec![(format!("mistake-{name}"), "s", seconds)]);
    }
    Ok(samples.figures())
}
