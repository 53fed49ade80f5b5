//! A manager whose disk is full.
