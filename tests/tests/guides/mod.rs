//! The tutorial and the guides, step by step.

mod chores;
mod flask_redis;
mod migrate;
mod wordpress;
