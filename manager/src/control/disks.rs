//! Passes a request to measure disks on to the nodes.

use super::Control;
use crate::leader::proxies::agent;
use crate::statuses::reason;
use api::model::{Node, NodeState};
use api::proto::{DiskReport, DiskReports, MeasureDisksRequest};
use api::text::printable;
use futures_util::future::join_all;
use planner::lookup;
use std::time::Duration;
use tonic::{Code, Status};

const ANSWER_BOUND: Duration = Duration::from_secs(5);

pub async fn measure(
    control: &Control,
    request: MeasureDisksRequest,
) -> Result<DiskReports, Status> {
    let nodes = control
        .read(|state| match request.node.as_str() {
            "" => Ok(state.nodes().values().cloned().collect()),
            name => lookup::node(state, name).map(|node| vec![node]),
        })
        .await??;
    let mut nodes = join_all(nodes.iter().map(|node| ask(control, node, &request))).await;
    nodes.sort_by(|a, b| a.node.cmp(&b.node));
    Ok(DiskReports { nodes })
}

async fn ask(control: &Control, node: &Node, request: &MeasureDisksRequest) -> DiskReport {
    let answer = async {
        if node.status.state == NodeState::Down {
            return Err("it is down".to_owned());
        }
        match tokio::time::timeout(
            ANSWER_BOUND,
            agent(control, node).measure_disk(request.clone()),
        )
        .await
        {
            Ok(Ok(report)) => Ok(report.into_inner()),
            Ok(Err(status)) if status.code() == Code::Unimplemented => {
                Err("it runs an earlier version".into())
            }
            Ok(Err(status)) => Err(reason(&status)),
            Err(_) => Err("it doesn't answer".into()),
        }
    };
    let mut report = answer.await.unwrap_or_else(|trouble| DiskReport {
        trouble,
        ..DiskReport::default()
    });
    (report.node, report.trouble) = (lookup::name(node), printable(&report.trouble));
    for user in report.usage.iter_mut().flat_map(|it| &mut it.largest) {
        for text in [&mut user.name, &mut user.folder, &mut user.used_by] {
            *text = printable(text);
        }
    }
    report
}
