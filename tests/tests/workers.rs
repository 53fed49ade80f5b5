//! The rights of workers.
