//! `clusterctl node drain`

use crate::client::Client;
use crate::commands::volume::relocate;
use crate::commands::wait;
use crate::consent;
use crate::exit::{self, Interrupted};
use crate::{output, screen};
use anyhow::{Result, bail};
use api::model::{Availability, Message};
use api::proto::{self, DrainPlan, PlanDrainRequest, UpdateNodeRequest, VolumePlace};
use api::wire::Marked;
use api::{message, warning};
use std::collections::BTreeSet;
use tonic::Status;

/// Move a node's tasks to other nodes, and give it no new ones
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Tasks of start-first services run until their successors are ready, and the command waits for that. \
Tasks whose data is on the node stop and wait for it; the command names them first. With --move-volumes, their volumes move \
before the drain, so that the machine can be removed. A replica with its own volume keeps running while another one is down. `clusterctl node update --availability active NODE` ends a drain.

Examples:
  clusterctl node drain --plan node2
  clusterctl node drain node2 --move-volumes")]
pub struct Args {
    /// Move the volumes of services to other nodes first
    #[arg(long)]
    move_volumes: bool,
    /// Node for the volumes [default: the suitable one with the fewest tasks]
    #[arg(long, value_name = "NODE", requires = "move_volumes")]
    to: Option<String>,
    /// Name the tasks that would stop, and change nothing
    #[arg(long, conflicts_with = "move_volumes")]
    plan: bool,
    #[command(flatten)]
    timeout: wait::TimeoutArg,
    /// Hostname, id or id prefix; `self` is this node
    #[arg(value_name = "NODE")]
    node: String,
}

pub async fn run(client: &Client, args: Args) -> Result<()> {
    let named = super::named(client, vec![args.node.clone()]).await?;
    let Some(row) = super::fetch(client, named).await?.pop() else {
        bail!(message!("no node {:?}", args.node; "see {command}" => node_ls()));
    };
    let (id, name) = (row.node.id.to_string(), &row.node.description.hostname);
    if args.plan {
        let request = PlanDrainRequest {
            node: id,
            is_dry_run: true,
            ..PlanDrainRequest::default()
        };
        let plan = client.control().plan_drain(request).await?.into_inner();
        if stops_for_volumes(&plan) {
            screen::remark(
                message!("a plain drain leaves the volumes on {name}"; "to move them with their tasks: {command}" => node_drain_with_volumes(&name)),
            );
        }
        let stops = [plan.waits, plan.stops].concat();
        if stops.is_empty() {
            output::line("Other nodes can run all tasks.")?;
        }
        output::lines(&stops)?;
        consent::show_planned(plan.question.as_ref());
        return Ok(());
    }
    if args.move_volumes {
        let steps = PlanDrainRequest {
            node: id.clone(),
            is_dry_run: true,
            with_moves: true,
            with_removal: false,
        };
        get_consent(client, &steps, |_| false).await?;
        move_volumes(client, &args, &id, name).await?;
    }
    let announced = announce(client, &id).await;
    let availability = Some(proto::Availability::from(Availability::Drain).into());
    let request = UpdateNodeRequest {
        node: id.clone(),
        availability,
        ..UpdateNodeRequest::default()
    };
    consent::ask(async || client.control().update_node(request.clone()).await).await?;
    let vacated = wait::node_vacated(client, &id, args.timeout).await;
    if vacated
        .as_ref()
        .is_err_and(|error| !error.is::<Interrupted>())
        && let Some(reason) = plan(client, &id).await?.waits.first()
    {
        bail!("the drain of node {name} continues: {reason}");
    }
    vacated?;
    output::line(format!("Node {name} is drained."))?;
    if stops_for_volumes(&announced) {
        screen::remark(warning!(
            "the tasks that need its volumes are down";
            "to start them on other nodes: {command}" => node_drain_with_volumes(&name);
            "or end the drain: {command}" => node_activate(&name)
        ));
    }
    Ok(())
}

/// Gets the consent for all steps of a node's drain or removal, before the first one. The command itself states some effects.
pub async fn get_consent(
    client: &Client,
    steps: &PlanDrainRequest,
    is_stated: impl Fn(&str) -> bool,
) -> Result<(), Status> {
    let check = async || {
        let plan = client
            .control()
            .plan_drain(steps.clone())
            .await?
            .into_inner();
        plan.question
            .map_or(Ok(()), |question| Err(question.into_status()))
    };
    consent::ask_unless(is_stated, check).await
}

/// Returns true if tasks stop that could move with their volumes.
fn stops_for_volumes(plan: &DrainPlan) -> bool {
    plan.stops.len() > plan.immovable.len() && !plan.volumes.is_empty()
}

async fn plan(client: &Client, node: &str) -> Result<DrainPlan> {
    Ok(client
        .control()
        .plan_drain(PlanDrainRequest {
            node: node.to_owned(),
            ..PlanDrainRequest::default()
        })
        .await?
        .into_inner())
}

/// Names the tasks that a drain will stop, and returns its plan. That is empty if the leader can't say, like an earlier release.
pub async fn announce(client: &Client, node: &str) -> DrainPlan {
    let plan = plan(client, node).await.unwrap_or_default();
    let waits = Vec::<Message>::from_wire(plan.waits.clone(), plan.waits_marks.clone());
    let stops = Vec::<Message>::from_wire(plan.stops.clone(), plan.stops_marks.clone());
    for line in waits.into_iter().chain(stops) {
        screen::remark(line.into_warning());
    }
    plan
}

/// Moves one group of volumes after the other. The node accepts tasks meanwhile, so that a failed move costs no service.
async fn move_volumes(client: &Client, args: &Args, id: &str, name: &str) -> Result<()> {
    let to = super::named(client, Vec::from_iter(args.to.clone()))
        .await?
        .concat();
    let mut tried = BTreeSet::new();
    let left = loop {
        let left = plan(client, id).await?;
        // A move stops the volume's task.
        if let Some(reason) = left.waits.first() {
            bail!("node {name} keeps its volumes for now: {reason}");
        }
        let Some(volume) = left
            .volumes
            .iter()
            .find(|volume| tried.insert((*volume).clone()))
        else {
            break left;
        };
        let place = VolumePlace {
            name: volume.clone(),
            node: to.clone(),
            from: id.to_owned(),
        };
        let moved = async {
            let first = consent::ask(async || client.control().move_volume(place.clone()).await)
                .await?
                .into_inner();
            tried.extend(first.volumes.clone());
            relocate::follow(client, &place, first, args.timeout).await
        };
        match moved.await {
            Ok(status) => output::line(relocate::outcome(&status))?,
            Err(error) if error.is::<Interrupted>() => return Err(error),
            Err(error) => output::note(exit::one_line(&error)),
        }
    };
    if !left.volumes.is_empty() {
        bail!(
            "node {name} still has the data of {}, so its availability is unchanged",
            output::join(&left.volumes)
        );
    }
    if !left.others.is_empty() {
        output::note(format!(
            "these volumes stay on {name}, since no replicated service uses them: {}",
            output::join(&left.others)
        ));
    }
    Ok(())
}
