//! The daemon's log: text on standard error, or lines with a priority where systemd's journal reads it.

use nix::sys::stat::fstat;
use std::fmt;
use std::io::IsTerminal;
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::EnvFilter;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields};
use tracing_subscriber::registry::LookupSpan;

/// Levels of libraries that log each step and each retry. The manager itself logs which managers it can't reach.
const QUIET: &str = "openraft=warn,openraft::core::heartbeat=error,openraft::core::raft_core=error,\
                     openraft::engine::handler=error,openraft::replication=error,\
                     openraft::raft::responder=error,sled=warn";

/// Starts logging. An unreadable filter is replaced by `info`, with a message.
pub fn init(filter: &str) {
    let filter = EnvFilter::try_new(with_quiet_libraries(filter)).unwrap_or_else(|error| {
        eprintln!("clusterd: --log {filter:?}: {error}; using info");
        EnvFilter::new(with_quiet_libraries("info"))
    });
    let subscriber = tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(std::io::stderr);
    if is_journal() {
        subscriber.event_format(JournalFormat).init();
    } else {
        let colours = std::io::stderr().is_terminal();
        subscriber.with_ansi(colours).with_target(false).init();
    }
}

/// Adds [`QUIET`] to the user's filter, except for libraries that the filter names.
fn with_quiet_libraries(filter: &str) -> String {
    let is_named = |library: &str| filter.contains(library);
    let quiet = QUIET
        .split(',')
        .filter(|rule| !rule.split([':', '=']).next().is_some_and(is_named));
    quiet.chain([filter]).collect::<Vec<_>>().join(",")
}

/// Returns whether standard error is the journal's socket, which systemd names by device and inode.
fn is_journal() -> bool {
    let Ok(stream) = std::env::var("JOURNAL_STREAM") else {
        return false;
    };
    fstat(std::io::stderr()).is_ok_and(|stat| stream == format!("{}:{}", stat.st_dev, stat.st_ino))
}

/// Lines that begin with a syslog priority, `<6>`. The journal adds the time.
struct JournalFormat;

impl<S, N> FormatEvent<S, N> for JournalFormat
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
{
    fn format_event(
        &self,
        context: &FmtContext<'_, S, N>,
        mut writer: Writer<'_>,
        event: &Event<'_>,
    ) -> fmt::Result {
        let mut text = String::new();
        context.format_fields(Writer::new(&mut text), event)?;
        write_lines(&mut writer, *event.metadata().level(), &text)
    }
}

/// Writes each line with its priority: the journal makes an entry of every line.
fn write_lines(writer: &mut impl fmt::Write, level: Level, text: &str) -> fmt::Result {
    let priority = match level {
        Level::ERROR => 3,
        Level::WARN => 4,
        Level::INFO => 6,
        Level::DEBUG | Level::TRACE => 7,
    };
    text.lines()
        .try_for_each(|line| writeln!(writer, "<{priority}>{line}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn libraries_are_quiet_unless_the_filter_names_them() {
        for filter in ["info", "debug", "warn,agent=debug"] {
            let all = with_quiet_libraries(filter);
            assert!(all.ends_with(&format!(",sled=warn,{filter}")), "{all}");
            assert!(all.contains("openraft::core::heartbeat=error"), "{all}");
            EnvFilter::try_new(all).unwrap();
        }
        let all = with_quiet_libraries("info,openraft=debug");
        assert_eq!(all, "sled=warn,info,openraft=debug");
    }

    #[test]
    fn each_line_of_a_journal_entry_has_its_priority() {
        let mut written = String::new();
        write_lines(&mut written, Level::WARN, "two\nlines").unwrap();
        assert_eq!(written, "<4>two\n<4>lines\n");
    }
}
