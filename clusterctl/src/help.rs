//! The main help text, which lists the commands in groups. clap has headings only for options.

mod hints;

use crate::cli::Cli;
use crate::commands::deploy::files::stack_of_folder;
use clap::{Command, CommandFactory, Parser};
use std::io::IsTerminal;

/// The start of each heading, and the names of its commands.
const GROUPS: [(&str, &str); 9] = [
    (
        "Application",
        "deploy stack service route dns secret config network volume",
    ),
    (
        "Cluster",
        "machine context cluster node rebalance ca unlock unlock-key",
    ),
    ("Monitoring", "status doctor df events alert dashboard user"),
    ("Backup", "repository backup restore"),
    (
        "Container",
        "run ps logs exec attach cp port-forward inspect stats top start stop restart kill rm",
    ),
    ("Image", "build builder image images tag rmi save load"),
    ("Registry", "login logout pull push"),
    ("Manual setup", "init join join-token leave"),
    ("Other", "completions man help"),
];

/// Parses the command line, or prints help or an error and exits.
pub fn parse() -> Cli {
    let mut typed: Vec<_> = std::env::args_os().collect();
    crate::commands::stack::clone::rename_host(&mut typed);
    // Rendering the groups takes time, so a valid command line skips it.
    Cli::try_parse_from(&typed).unwrap_or_else(|error| {
        let words = typed
            .iter()
            .skip(1)
            .map(|word| word.to_string_lossy().into_owned());
        if error.use_stderr()
            && let Some(lines) = hints::lines(words.collect(), stack_of_folder())
        {
            crate::screen::print(crate::screen::render(
                &lines,
                std::io::stderr().is_terminal(),
            ));
            std::process::exit(error.exit_code());
        }
        grouped()
            .try_get_matches_from(&typed)
            .err()
            .unwrap_or(error)
            .exit()
    })
}

/// Returns the definition with the command `help`, which clap adds.
fn built() -> Command {
    let mut cli = Cli::command();
    cli.build();
    cli
}

fn grouped() -> Command {
    let cli = built();
    let style = cli.get_styles().get_header();
    let mut template = "{about-with-newline}\n{usage-heading} {usage}\n\n".to_owned();
    for (heading, names) in GROUPS {
        let commands = names.split(' ').flat_map(|name| cli.find_subcommand(name));
        let rows = commands.map(|command| {
            Command::new(command.get_name().to_owned())
                .about(command.get_about().cloned().unwrap_or_default())
        });
        let list = Command::new("group")
            .disable_help_subcommand(true)
            .subcommands(rows)
            .help_template("{subcommands}")
            .render_help();
        template += &format!("{style}{heading} commands:{style:#}\n{}\n", list.ansi());
    }
    template += &format!("{style}Options:{style:#}\n{{options}}");
    with_whole_examples(Cli::command(), &template)
}

/// Moves the text after the options into the template, because clap would break the lines of its examples.
fn with_whole_examples(command: Command, start: &str) -> Command {
    let after = command
        .get_after_help()
        .map(ToString::to_string)
        .unwrap_or_default();
    let columns = usize::try_from(crate::terminal::size().columns).unwrap_or(0);
    let lines = after.lines().map(|line| match line.starts_with(' ') {
        true => line.to_owned(),
        false => crate::screen::wrap(line, if columns == 0 { 100 } else { columns }, ""),
    });
    let template = format!("{start}\n\n{}", Vec::from_iter(lines).join("\n"));
    let usual = "{about-with-newline}\n{usage-heading} {usage}\n\n{all-args}";
    command
        .help_template(template)
        .mut_subcommands(|it| with_whole_examples(it, usual))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_visible_command_is_in_exactly_one_group() {
        let cli = built();
        let visible = cli.get_subcommands().filter(|it| !it.is_hide_set());
        let mut visible = Vec::from_iter(visible.map(Command::get_name));
        let mut listed = Vec::from_iter(GROUPS.iter().flat_map(|(_, names)| names.split(' ')));
        visible.sort_unstable();
        listed.sort_unstable();
        assert_eq!(listed, visible);
    }
}
