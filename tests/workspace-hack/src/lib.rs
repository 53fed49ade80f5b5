//! Has no code. Its manifest gives each library the features that it has in the tests of the whole workspace.
//!
//! Cargo chooses features by the selected crates, so `cargo test -p scheduler` would otherwise compile over a hundred crates
//! again. This is only a dev-dependency, so no release gets its features.
