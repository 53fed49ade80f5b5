//! Takes the applications in `docs/examples` through good and bad releases on one server.
//!
//! A [`Cell`] is one change to one application, with or without visitors. It is judged as a user would judge it: by the
//! output of `clusterctl`, and by requests to the site. Each release puts its own label on the home page.

mod apps;
mod cell;
mod change;
mod judge;
mod outcome;
mod project;
mod runner;
mod server;
mod site;
mod table;
mod traffic;
mod trial;
mod versions;
mod visitors;

pub use cell::Cell;
pub use outcome::Outcome;
pub use runner::{Options, run};
pub use table::print_table;
