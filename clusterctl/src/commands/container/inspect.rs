//! `clusterctl inspect`

use super::find::NodeArg;
use crate::client::Client;
use crate::commands::Errors;
use crate::output::{self, JsonArg};
use anyhow::Result;
use serde::Serialize;
use serde_json::Value;

/// Show the details of containers or tasks, as `docker inspect` does
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Examples:\n  clusterctl inspect web\n  clusterctl inspect shop_redis.1 | jq '.[0].State'"
)]
pub struct Args {
    #[command(flatten)]
    node: NodeArg,
    #[command(flatten)]
    format: JsonArg,
    /// Names, ids or id prefixes
    #[arg(required = true, value_name = "CONTAINER")]
    pub names: Vec<String>,
}

/// The node's reply, and the node.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Shown {
    #[serde(flatten)]
    details: Value,
    node: NodeName,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct NodeName {
    name: String,
}

pub async fn run(client: &Client, args: Args) -> Result<()> {
    let (mut found, mut errors) = (Vec::new(), Errors::default());
    for name in &args.names {
        errors.add(args.node.find(client, name).await.map(|container| {
            found.push(Shown {
                details: container.json,
                node: NodeName {
                    name: container.node.hostname,
                },
            });
        }));
    }
    output::json(&found)?;
    errors.into_result()
}
