//! A service never loses its data, and its data can move. Each node has its own `/srv`, so no test passes by shared files.

mod binds;
mod faults;
mod keeping;
mod moving;
mod standby;

use crate::shell::{LIMIT, Shell, contains, in_lab};
