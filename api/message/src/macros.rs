//! The macros that write messages.

/// Returns a [`Message`](crate::Message): a cause, and then its cures, with a `;` before each.
///
/// Each part has the arguments of `format!`. A cure names its [`Command`](crate::Command) after `=>`, as a row of the table or
/// as a variable, and `{command}` is the place for it. In the text, `; ` separates the parts, unless one ends with its own
/// punctuation.
///
/// ```
/// let name = "web";
/// let refusal = message::message!("service {name} exists already"; "choose another name,"; "or run {command} first" => service_rm(name));
/// assert_eq!(refusal, "service web exists already; choose another name, or run `clusterctl service rm web` first");
/// assert_eq!(refusal.cures()[1].cost, message::Cost::Data);
/// ```
#[macro_export]
macro_rules! message {
    ($($cause:expr),+ $(,)? $(; $($cures:tt)+)?) => {
        $crate::Message::from(format!($($cause),+))$(.and($crate::advice!($($cures)+)))?
    };
}

/// Returns a [`message!`] that is a warning.
#[macro_export]
macro_rules! warning {
    ($($parts:tt)+) => {
        $crate::message!($($parts)+).into_warning()
    };
}

/// Returns a [`message!`] that has only cures.
#[macro_export]
macro_rules! advice {
    (@cure $($text:expr),+) => {
        $crate::Message::cure(&format!($($text),+), &[])
    };
    (@cure $($text:expr),+ => $($command:expr),+) => {
        $crate::Message::cure(&format!($($text),+, command = $crate::Message::PLACE), &[$($command),+])
    };
    (@command $variable:ident) => {
        $variable
    };
    (@command $row:ident $($call:tt)+) => {
        $crate::Command::$row $($call)+
    };
    ($($($text:expr),+ $(=> $($name:ident $(($($argument:expr),*) $(.$method:ident())?)?),+)?);+) => {
        $crate::Message::default()$(.and($crate::advice!(
            @cure $($text),+ $(=> $($crate::advice!(@command $name $(($($argument),*) $(.$method())?)?)),+)?
        )))+
    };
}
