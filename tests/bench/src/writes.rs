//! Measures durable writes over clusterd's API.

use compose::Input;
use std::path::Path;

use anyhow::{Result, anyhow};
use api::proto::DeployStackRequest;
use prost::Message;

use super::{
    COMMAND, IMAGE,
    figure::{Figure, p99},
    load::{self, Call},
};

/// Path of the gRPC method that deploys a stack.
pub(super) const DEPLOY: &str = "/clusterd.v1.Control/DeployStack";

/// Durations of a series of writes.
#[derive(Clone, Debug, PartialEq)]
pub struct Writes {
    /// Latency of each write, in milliseconds.
    pub latencies_ms: Vec<f64>,
    /// Duration of the whole series.
    pub seconds: f64,
}

impl Writes {
    /// Returns the number of writes per second.
    #[must_use]
    pub fn per_second(&self) -> f64 {
        self.latencies_ms.len() as f64 / self.seconds
    }

    /// Returns the 99th percentile of the latencies, in milliseconds.
    #[must_use]
    pub fn p99_ms(&self) -> f64 {
        p99(&self.latencies_ms)
    }

    /// Returns the rate, the 99th percentile and the number of writes as figures.
    #[must_use]
    pub fn figures(&self, row: &str, system: &str) -> [Option<Figure>; 3] {
        [
            Figure::of(row, system, "/s", &[self.per_second()]),
            Figure::of(&format!("{row}-p99"), system, "ms", &[self.p99_ms()]),
            Figure::of(
                &format!("{row}-succeeded"),
                system,
                "requests",
                &[self.latencies_ms.len() as f64],
            ),
        ]
    }
}

/// Deploys stacks of one service without tasks over clusterd's socket.
///
/// # Errors
/// The error of the first call that fails.
pub fn to_clusterd(socket: &Path, prefix: &str, clients: usize, count: usize) -> Result<Writes> {
    let bodies = (0..count)
        .map(|number| {
            let request = request(&format!("{prefix}{number}"))?;
            Ok(load::framed(&request.encode_to_vec()))
        })
        .collect::<Result<Vec<_>>>()?;
    load::run(socket, Call::Grpc(DEPLOY), clients, bodies)
}

fn request(stack: &str) -> Result<DeployStackRequest> {
    let file = serde_json::json!({"services": {"t": {
        "image": IMAGE, "command": COMMAND, "deploy": {"replicas": 0},
    }}});
    Ok(DeployStackRequest {
        spec: Some((&read(stack, &file)?).into()),
        ..DeployStackRequest::default()
    })
}

/// Reads a Compose file in the form of JSON, which is valid YAML. The stack has no networks.
pub(super) fn read(stack: &str, file: &serde_json::Value) -> Result<api::model::StackSpec> {
    let input = Input {
        stack,
        files: vec![("writes".into(), file.to_string().into_bytes())],
        env_files: vec![],
        profiles: vec![],
        env: &|_| None,
        read_file: &|_, _| Err(std::io::ErrorKind::NotFound.into()),
        base_dir: Path::new("/"),
    };
    let (mut spec, _) = compose::read(input).map_err(|errors| anyhow!("{errors:?}"))?;
    // Remove the stack's default network, because Swarm's services have none in this measurement.
    spec.networks.clear();
    for service in spec.services.values_mut() {
        service.networks.clear();
    }
    Ok(spec)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rates_and_percentiles_are_computed() {
        let writes = Writes {
            latencies_ms: (1..=200).rev().map(f64::from).collect(),
            seconds: 4.0,
        };
        assert!((writes.per_second() - 50.0).abs() < 1e-9);
        assert!((writes.p99_ms() - 198.0).abs() < 1e-9);
    }
}
