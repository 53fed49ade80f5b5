//! `clusterctl restore --from`

use super::{Args, data};
use crate::client::Client;
use crate::commands::recovery;
use crate::{output, time};
use anyhow::{Context, Result, ensure};
use api::message;
use api::model::Command;
use api::model::Repository;
use api::proto::restore_input::Input;
use api::proto::{GetInfoRequest, RecoverDone, RestoreInput, RestoreSource, RestoreStart};

pub async fn run(client: &Client, location: String, args: Args) -> Result<()> {
    let at = args
        .at
        .as_deref()
        .map(time::parse_restore_time)
        .transpose()?;
    let info = client.daemon().get_info(GetInfoRequest {}).await?;
    let info = info.into_inner();
    // An earlier release would drop the option without an error.
    let version = info
        .version
        .split('.')
        .map_while(|it| it.parse::<u32>().ok());
    ensure!(
        at.is_none() || version.clone().take(2).ge([0, 6]),
        "--at: this machine runs clusterd {}; upgrade it first",
        info.version
    );
    ensure!(
        !args.rehearse || version.take(2).ge([0, 3]),
        "--rehearse: this machine runs clusterd {}; upgrade it first",
        info.version
    );
    ensure!(
        info.cluster_id.is_empty(),
        message!(
            "this machine belongs to a cluster:";
            "continue a restore with {command}, or use a machine that belongs to none" => restore_resume()
        )
    );
    let mut secrets = match location.starts_with("s3:") {
        true => args.bucket.keys()?,
        false => Default::default(),
    };
    secrets.passphrase = args.passphrase.read(false)?.to_string();
    let repository = Repository {
        location,
        region: args.bucket.region(),
        ca: args.bucket.ca()?,
        secrets: secrets.clone().try_into()?,
        ..Repository::default()
    };
    let start = RestoreStart {
        passphrase: secrets.passphrase,
        advertise_addr: args.advertise_addr.unwrap_or_default(),
        cluster: args.cluster.unwrap_or_default(),
        force: args.force,
        source: Some(RestoreSource {
            repository: Some((&repository).into()),
            snapshot: args.snapshot.unwrap_or_default(),
            at,
            is_rehearsal: args.rehearse,
        }),
    };
    let input = Some(Input::Start(start));
    let steps = (client
        .daemon()
        .restore(tokio_stream::iter([RestoreInput { input }])))
    .await?;
    let done = recovery::follow(steps.into_inner()).await;
    output::line(summary(&done.context("can't restore the cluster")?, at)?)?;
    output::line(match args.rehearse {
        true => {
            format!(
                "This is a rehearsal: the cluster calls no former machine, sends no alerts and saves no scheduled backups. Its \
                 services and scheduled jobs can't connect to the outside. End it with {}.",
                Command::leave_force()
            )
        }
        false => {
            format!(
                "Its schedules continue, and remove no snapshot from before the restore; {} does that.",
                Command::any_repository_prune()
            )
        }
    })?;
    if args.no_data {
        return output::line(format!(
            "Services with data wait. Join the other machines, then run {}.",
            Command::restore_resume()
        ));
    }
    data::restore(client, Vec::new()).await
}

fn summary(done: &RecoverDone, at: Option<i64>) -> Result<String> {
    let mut lines = vec![format!(
        "Cluster {} is restored as it was at {}, with this machine ({}) as its only manager.",
        api::convert::cluster_id(&done.cluster_id)?,
        time::format_timestamp(done.created_at),
        done.addr
    )];
    if let Some(at) = at {
        lines.push(format!(
            "Its stacks return to their releases and data of {}.",
            time::format_timestamp(at)
        ));
    }
    if !done.dropped.is_empty() {
        let nodes = output::join(&done.dropped);
        lines.push(format!("The nodes that don't answer are removed: {nodes}."));
    }
    if !done.kept.is_empty() {
        lines.push(format!(
            "The workers that answer keep their containers and volumes: {}. They reconnect to {}.",
            output::join(&done.kept),
            output::join(&done.known)
        ));
    }
    lines.push(format!(
        "To add machines, run {}, or {} for the way by hand.",
        Command::any_machine_add(),
        Command::any_join_token()
    ));
    Ok(lines.join("\n"))
}
