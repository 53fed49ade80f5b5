//! Clients that read and write registers through random nodes, and record each call.

use std::{path::PathBuf, sync::Arc, time::Duration};

use tokio::{task::JoinSet, time::sleep};
use tokio_util::sync::CancellationToken;

use super::{
    calls,
    history::{Entry, History, Operation, Outcome},
    plan::MANAGERS,
    registers::{Kind, Register, Registers},
    rng::Rng,
};

/// Number of parallel clients.
pub const CLIENTS: u32 = 8;
/// Longest pause between two calls of a client, in milliseconds.
const PAUSE_MS_MAX: u64 = 60;

/// Data shared by all clients.
#[derive(Debug)]
pub struct Shared {
    /// Sockets of all nodes, node1 first.
    pub sockets: Vec<PathBuf>,
    pub registers: Registers,
    pub history: History,
}

/// Runs the clients until `stop` is cancelled, and waits for the end of their calls.
pub async fn run(shared: Arc<Shared>, seed: u64, stop: CancellationToken) {
    let mut clients = JoinSet::new();
    for number in 0..CLIENTS {
        let (shared, stop) = (shared.clone(), stop.clone());
        let rng = Rng::new(seed, 100 + u64::from(number));
        clients.spawn(run_client(shared, number, rng, stop));
    }
    clients.join_all().await;
}

async fn run_client(shared: Arc<Shared>, number: u32, mut rng: Rng, stop: CancellationToken) {
    let controls = shared
        .sockets
        .iter()
        .map(|path| calls::control(path.clone()));
    let mut controls: Vec<_> = controls.collect();
    while !stop.is_cancelled() {
        let register = shared.registers.draw(&mut rng);
        let operation = random_operation(&shared.registers, register.kind, &mut rng);
        // Workers forward only reads.
        let at = match (register.kind, operation) {
            (Kind::Label, Operation::Read | Operation::StaleRead) => rng.below(controls.len()),
            _ => rng.below(MANAGERS),
        };
        let client = Client {
            number,
            shared: &shared,
        };
        client
            .call(&mut controls[at], 1 + at, &register, operation)
            .await;
        sleep(Duration::from_millis(rng.between(0, PAUSE_MS_MAX))).await;
    }
}

fn random_operation(registers: &Registers, kind: Kind, rng: &mut Rng) -> Operation {
    match (rng.between(0, 100), kind) {
        (0..35, Kind::Label) => Operation::Set(registers.value()),
        (0..30, Kind::Config) => Operation::Create(registers.value()),
        (0..50, _) => Operation::Remove,
        (50..80, _) => Operation::Read,
        _ => Operation::StaleRead,
    }
}

/// A client that records its calls.
pub struct Client<'a> {
    /// Number of the client in the history.
    pub number: u32,
    pub shared: &'a Shared,
}

impl Client<'_> {
    /// Sends an operation, and records it if it was sent.
    pub async fn call(
        &self,
        control: &mut api::proto::control_client::ControlClient,
        node: usize,
        register: &Register,
        operation: Operation,
    ) -> Option<Outcome> {
        let history = &self.shared.history;
        let start_ns = history.now_ns();
        let outcome = calls::call(control, register, operation).await?;
        self.shared.registers.ended(register, &outcome);
        history.add(Entry {
            client: self.number,
            node,
            register: register.name.clone(),
            operation,
            outcome: outcome.clone(),
            start_ns,
            end_ns: history.now_ns(),
        });
        Some(outcome)
    }
}
