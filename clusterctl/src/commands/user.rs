//! `clusterctl user`

use super::Errors;
use super::rows::convert_rows;
use crate::client::Client;
use crate::output::{self, FormatArg};
use crate::passphrase::prompt;
use crate::screen::remark;
use crate::time::ago;
use anyhow::{Context, Result, bail};
use api::message;
use api::model::{AccountRole, ClusterId, Feature, Timestamp};
use api::proto::{
    self, AddUserRequest, Confidential, GetStatusRequest, ListStacksRequest, ListUsersRequest,
    RemoveUserRequest, UpdateUserRequest,
};
use serde::Serialize;
use std::io::{IsTerminal, Read};
use tonic::{Code, Status};
use zeroize::Zeroizing;

/// Maximum number of bytes that `--password-stdin` reads. The managers refuse passwords of this length.
const INPUT_MAX: u64 = 4096;

/// Manage the users of the dashboard, and deploy tokens
#[derive(Debug, clap::Args)]
#[command(subcommand_required = true, arg_required_else_help = true)]
pub struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, clap::Subcommand)]
enum Command {
    /// Add a user who can log in to the published dashboard, or a deploy token for a pipeline
    #[command(after_help = "\
Examples:
  clusterctl user add ann --role admin
  clusterctl user add bob --role operator --stack shop --stack blog
  clusterctl user add ci --role deployer --stack shop --token
  clusterctl user add wall --role viewer --password-stdin < password.txt")]
    Add(Add),
    /// List users
    #[command(
        visible_alias = "list",
        after_help = "\
Examples:
  clusterctl user ls
  clusterctl user ls --format json"
    )]
    Ls(Ls),
    /// Change the role, the stacks, the password, the second factor or the token of a user
    #[command(after_help = "\
Examples:
  clusterctl user update bob --role viewer
  clusterctl user update bob --all-stacks
  clusterctl user update bob --password
  clusterctl user update ci --token
  clusterctl user update ann --totp      # also after a lost phone")]
    Update(Update),
    /// Remove users, and end their sessions and tokens
    #[command(
        visible_alias = "remove",
        after_help = "\
Examples:
  clusterctl user rm bob wall"
    )]
    Rm {
        /// Names of the users
        #[arg(required = true, value_name = "NAME")]
        names: Vec<String>,
    },
}

#[derive(Debug, clap::Args)]
struct Add {
    /// Name to log in with
    #[arg(value_name = "NAME")]
    name: String,
    /// Rights of the user
    #[arg(long, value_enum, value_name = "ROLE")]
    role: Role,
    /// Limit a viewer or an operator to a stack; can be repeated. A deployer has exactly one
    #[arg(long, value_name = "STACK")]
    stack: Vec<String>,
    /// Read the password from standard input, and don't prompt for it
    #[arg(long)]
    password_stdin: bool,
    /// Print a token for a deployer, which has no password. It is shown only once, and lasts a year
    #[arg(long, conflicts_with = "password_stdin")]
    token: bool,
}

#[derive(Debug, clap::Args)]
struct Update {
    /// Name of the user
    #[arg(value_name = "NAME")]
    name: String,
    /// New rights of the user
    #[arg(long, value_enum, value_name = "ROLE")]
    role: Option<Role>,
    /// Replace the stacks that the user is limited to; can be repeated
    #[arg(long, value_name = "STACK")]
    stack: Vec<String>,
    /// Remove the limit to stacks
    #[arg(long, conflicts_with = "stack")]
    all_stacks: bool,
    /// Prompt for a new password, and end the user's sessions
    #[arg(long)]
    password: bool,
    /// Read a new password from standard input, and end the user's sessions
    #[arg(long, conflicts_with = "password")]
    password_stdin: bool,
    /// Require a one-time code at each login: print a new key for an authenticator app, and end the user's sessions
    #[arg(long)]
    totp: bool,
    /// Let the password suffice again, and end the user's sessions
    #[arg(long, conflicts_with = "totp")]
    no_totp: bool,
    /// Print a new token for a deployer; the old one stops working at once
    #[arg(long)]
    token: bool,
}

#[derive(Debug, clap::Args)]
struct Ls {
    #[command(flatten)]
    format: FormatArg,
    /// Only display names
    #[arg(short, long)]
    quiet: bool,
}

#[derive(Debug, Clone, Copy, clap::ValueEnum)]
enum Role {
    /// Reads, but no environment values, configs or tokens
    Viewer,
    /// Also scales, restarts and rolls back services
    Operator,
    /// Has all rights
    Admin,
    /// Deploys one stack with a token, rolls it back, and runs commands in it
    Deployer,
}

impl Role {
    fn number(self) -> i32 {
        i32::from(match self {
            Self::Viewer => proto::AccountRole::Viewer,
            Self::Operator => proto::AccountRole::Operator,
            Self::Admin => proto::AccountRole::Admin,
            Self::Deployer => proto::AccountRole::Deployer,
        })
    }
}

/// A user as `--format json` prints it.
#[derive(Serialize)]
struct UserRow {
    name: String,
    role: AccountRole,
    /// Empty for all stacks.
    stacks: Vec<String>,
    sessions: u32,
    totp: bool,
    created_at: Timestamp,
    /// Absent unless the user is a deployer.
    #[serde(skip_serializing_if = "Option::is_none")]
    token_expires_at: Option<Timestamp>,
}

impl TryFrom<proto::UserRow> for UserRow {
    type Error = anyhow::Error;
    fn try_from(row: proto::UserRow) -> Result<Self> {
        Ok(Self {
            role: row.role().try_into()?,
            name: row.name,
            stacks: row.stacks,
            sessions: row.sessions,
            totp: row.has_totp,
            created_at: Timestamp(row.created_at),
            token_expires_at: row.token_expires_at.map(Timestamp),
        })
    }
}

pub async fn run(client: &Client, args: Args) -> Result<()> {
    match args.command {
        Command::Add(args) => add(client, args).await,
        Command::Ls(args) => ls(client, args).await,
        Command::Update(args) => update(client, args).await,
        Command::Rm { names } => rm(client, names).await,
    }
}

async fn add(client: &Client, args: Add) -> Result<()> {
    let password = match (args.role, args.token) {
        (Role::Deployer, true) => {
            super::level::require(client, Feature::DEPLOY_TOKENS).await?;
            None
        }
        (Role::Deployer, false) => {
            bail!("a deployer has a token in place of a password; add --token")
        }
        (_, true) => {
            bail!("only a deployer has a token; use --role deployer, or leave out --token")
        }
        (_, false) => Some(password(args.password_stdin)?),
    };
    let request = AddUserRequest {
        name: args.name,
        role: args.role.number(),
        stacks: args.stack,
        password,
    };
    let user = client.control().add_user(request).await.map_err(explain)?;
    report(client, user.into_inner()).await
}

async fn update(client: &Client, args: Update) -> Result<()> {
    let has_password = args.password || args.password_stdin;
    let totp = (args.totp || args.no_totp).then_some(args.totp);
    if args.role.is_none()
        && args.stack.is_empty()
        && !args.all_stacks
        && !has_password
        && !args.token
        && totp.is_none()
    {
        bail!(
            "nothing to change: give --role, --stack, --all-stacks, --password, --token, --totp or --no-totp"
        );
    }
    if totp.is_some() {
        super::level::require(client, Feature::SECOND_FACTOR).await?;
    }
    if args.token {
        super::level::require(client, Feature::DEPLOY_TOKENS).await?;
    }
    let request = UpdateUserRequest {
        renews_token: args.token,
        name: args.name,
        role: args.role.map(Role::number),
        stacks: args.stack,
        all_stacks: args.all_stacks,
        totp,
        password: has_password
            .then(|| password(args.password_stdin))
            .transpose()?,
    };
    let user = client
        .control()
        .update_user(request)
        .await
        .map_err(explain)?;
    report(client, user.into_inner()).await
}

/// Prints the name of a changed user, and a note for each of its stacks that doesn't exist.
async fn report(client: &Client, user: proto::UserRow) -> Result<()> {
    if let Some(token) = &user.token {
        return report_token(client, &user, &token.text).await;
    }
    if !user.stacks.is_empty()
        && let Ok(reply) = client.control().list_stacks(ListStacksRequest {}).await
    {
        let rows = reply.into_inner().stacks.into_iter();
        let deployed: Vec<_> = rows.filter_map(|row| Some(row.stack?.name)).collect();
        for stack in user.stacks.iter().filter(|stack| !deployed.contains(stack)) {
            output::note(format_args!(
                "there is no stack {stack} yet; {} will see it once it is deployed",
                user.name
            ));
        }
    }
    let Some(key) = user.totp_key.map(|it| it.text) else {
        return output::line(user.name);
    };
    let name = user.name;
    output::note(format_args!(
        "{name} now logs in with a one-time code. Enter this key or this URL into an authenticator app; neither is shown again"
    ));
    output::line(&key)?;
    let status = client.control().get_status(GetStatusRequest {}).await;
    let cluster = api::convert::cluster_id(&status.map_err(explain)?.get_ref().cluster_id)?;
    output::line(totp_url(&name, cluster, &key))
}

/// Prints a new token alone on standard output, and its use on standard error.
async fn report_token(client: &Client, user: &proto::UserRow, token: &str) -> Result<()> {
    output::line(token)?;
    let stack = user.stacks.concat();
    remark(format!(
        "The token of {} is not shown again. It expires on {}.",
        user.name,
        date(user.token_expires_at.unwrap_or_default())
    ));
    // The token exists, so a failure here must not fail the command.
    let Ok(mut sources) = super::stack::source::fetch(client, &stack).await else {
        return Ok(());
    };
    let source = sources.pop().filter(|row| row.source.settings.uploads);
    match source.map(|row| row.upload_url) {
        None => remark(
            message!("Stack {stack} takes no uploads yet."; "To allow them: {command}" => stack_link_uploads(&stack)),
        ),
        Some(None) => remark(
            message!("There is no URL for it yet."; "Publish the dashboard: {command}" => set_dashboard()),
        ),
        Some(Some(url)) => remark(format!(
            "Deploy with it:\n  git archive HEAD | curl --fail-with-body -H \"Authorization: Bearer $TOKEN\" --data-binary @- {url}"
        )),
    }
    Ok(())
}

fn date(at_ms: i64) -> String {
    format!("{:.10}", api::text::format_timestamp(at_ms))
}

/// Returns the URL for an authenticator app. It names the cluster, because some apps replace an entry that has the same label.
fn totp_url(user: &str, cluster: ClusterId, key: &str) -> String {
    format!("otpauth://totp/clusterd:{user}@{cluster:.12}?secret={key}&issuer=clusterd")
}

async fn ls(client: &Client, args: Ls) -> Result<()> {
    let reply = client.control().list_users(ListUsersRequest {}).await;
    let rows: Vec<UserRow> = convert_rows(reply.map_err(explain)?.into_inner().users)?;
    if args.quiet {
        return rows.iter().try_for_each(|row| output::line(&row.name));
    }
    let header = [
        "NAME",
        "ROLE",
        "STACKS",
        "SESSIONS",
        "CREATED",
        "TOTP",
        "TOKEN EXPIRES",
    ];
    let now = jiff::Timestamp::now();
    output::list(args.format.format, &rows, &header, |row| {
        vec![
            row.name.clone(),
            row.role.as_str().to_owned(),
            match row.stacks.is_empty() {
                true => "(all)".to_owned(),
                false => output::join(&row.stacks),
            },
            row.sessions.to_string(),
            ago(row.created_at.0, now),
            if row.totp { "yes" } else { "no" }.to_owned(),
            row.token_expires_at
                .map(|end| date(end.0))
                .unwrap_or_default(),
        ]
    })
}

async fn rm(client: &Client, names: Vec<String>) -> Result<()> {
    let mut errors = Errors::default();
    for name in names {
        let request = RemoveUserRequest { name: name.clone() };
        let removed = client.control().remove_user(request).await;
        errors.add(removed.map_err(explain).and_then(|_| output::line(name)));
    }
    errors.into_result()
}

fn explain(status: Status) -> anyhow::Error {
    match status.code() {
        Code::Unimplemented => anyhow::anyhow!(
            "this node or a manager runs a release without users; upgrade clusterd there"
        ),
        _ => status.into(),
    }
}

/// Reads a new password from standard input, or prompts for it twice.
fn password(from_stdin: bool) -> Result<Confidential> {
    let stdin = std::io::stdin();
    let text = match (stdin.is_terminal(), from_stdin) {
        (true, _) => {
            let first = prompt("Password: ")?;
            if *prompt("Repeat password: ")? != *first {
                bail!("the two passwords differ");
            }
            first
        }
        (false, true) => read_password(stdin.lock())?,
        (false, false) => bail!("no password: use --password-stdin, or run this at a terminal"),
    };
    Ok(Confidential {
        text: String::clone(&text),
    })
}

/// Returns the first line, without a byte order mark.
fn read_password(input: impl Read) -> Result<Zeroizing<String>> {
    let mut text = Zeroizing::new(String::new());
    let read = input.take(INPUT_MAX).read_to_string(&mut text);
    read.context("can't read the password from standard input")?;
    match text.trim_start_matches('\u{feff}').lines().next() {
        Some(line) if !line.is_empty() => Ok(Zeroizing::new(line.to_owned())),
        _ => bail!("the first line of standard input is empty; it must have the password"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_password_is_the_first_line_with_its_spaces() {
        for input in [" pass word", " pass word\n", "\u{feff} pass word\r\nmore"] {
            assert_eq!(*read_password(input.as_bytes()).unwrap(), " pass word");
        }
        for input in [&b""[..], &b"\r\nword"[..], &b"\xff\xfe"[..]] {
            assert!(read_password(input).is_err());
        }
    }

    #[test]
    fn a_user_has_another_label_in_each_cluster() {
        let [one, other] = [u128::MAX / 3, u128::MAX / 5].map(ClusterId);
        assert_ne!(totp_url("ann", one, "KEY"), totp_url("ann", other, "KEY"));
    }
}
