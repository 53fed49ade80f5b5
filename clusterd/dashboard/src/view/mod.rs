//! Pure functions from values to markup, which several pages share.

pub mod chart;
pub mod findings;
pub mod layout;
pub mod parts;
pub mod plan;
pub mod releases;
pub mod services;
pub mod stacks;
pub mod tasks;
pub mod text;
