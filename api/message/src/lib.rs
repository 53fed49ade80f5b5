//! Messages for users, as values: a text with its severity, its [`Reason`] and its [`Cure`]s. Without I/O.
//!
//! The place that knows a cause makes the message with [`message!`]. Callers add to it with [`Message::after`] and
//! [`Message::and`]; `format!` would keep only the text. A [`Command`] comes from one table, which also has its [`Cost`].
//!
//! Code decides on the types. Only [`earlier`] reads a text, where nothing else was stored or sent.

mod command;
mod commands;
mod cure;
pub mod earlier;
mod macros;
mod reason;
pub mod text;
mod value;

pub use command::{Command, Cost, Quoted};
pub use cure::{Advice, Cure, cheapest_first};
pub use reason::Reason;
pub use value::{CureMark, Marks, Message};
