//! Detaches tasks: the reconciliation closes their ports and names, a job removes their namespace.

use super::{
    attach::refuse_all,
    command::Reply,
    state::{JobResult, PendingReply, Phase, State},
    task_netns::remove_task_netns,
};
use crate::{Attached, Error, Result, TaskId, plan::host_veth};
use std::net::SocketAddrV4;

impl State {
    pub async fn detach(&mut self, id: TaskId, reply: Reply<()>) {
        if let Some(entry) = self.tasks.get_mut(&id) {
            match &mut entry.phase {
                Phase::Attaching(_) => {
                    let _ = reply.send(Err(Error::Busy(id)));
                    return;
                }
                Phase::Detaching(replies) => {
                    replies.push(reply);
                    return;
                }
                Phase::Attached => entry.phase = Phase::Detaching(vec![reply]),
            }
            self.start_detach_job(&id);
            return;
        }
        // An earlier daemon may have left the task's namespace, not adopted yet.
        let errors = self.remove_task(&id).await.err().into_iter().collect();
        self.pending
            .push(PendingReply::Detached(vec![reply], errors));
    }

    /// Detaches a task whose ports couldn't be published, and fails its attach calls.
    pub fn undo_attach(&mut self, id: &TaskId, replies: Vec<Reply<Attached>>, error: Error) {
        if let Some(entry) = self.tasks.get_mut(id) {
            entry.phase = Phase::Detaching(Vec::new());
        }
        refuse_all(replies, error);
        self.start_detach_job(id);
    }

    fn start_detach_job(&mut self, id: &TaskId) {
        self.remove_resolver(id);
        let mut state = self.actual.tasks.remove(id).unwrap_or_default();
        // The link to the host doesn't end with the namespace, even if a resync has found it incomplete.
        let desired = self
            .tasks
            .get(id)
            .map(|entry| self.desired_task(&entry.local));
        state.shared_link = desired.and_then(|desired| desired.shared_link);
        let Some(entry) = self.tasks.get_mut(id) else {
            return;
        };
        entry.local.attached = false;
        let (server, ns) = (entry.server.take(), entry.ns.take());
        let (nft, sockets) = (entry.nft.take(), entry.sockets.take());
        entry.reservations.clear();
        let (context, networks) = (self.context.clone(), self.networks.clone());
        let id = id.clone();
        self.jobs.spawn(async move {
            if let Some(server) = server {
                server.stop().await;
            }
            support::task::spawn_blocking(move || drop((ns, nft, sockets)));
            let path = context.task_path(&id);
            let removed = remove_task_netns(&context, &path, &state, &networks).await;
            JobResult::Detached(id, removed)
        });
    }

    /// Takes over the result of a detach job.
    pub fn on_detached(&mut self, id: &TaskId, result: Result<()>) {
        let Some(entry) = self.tasks.remove(id) else {
            return;
        };
        self.forget_links(id);
        if let Some(rules) = &mut self.inherited.host.rules {
            let is_other = |to: &SocketAddrV4| *to.ip() != entry.local.gateway_addr;
            rules.ports.retain(|_, to| is_other(to));
            rules.internal.remove(&host_veth(id));
        }
        if let Phase::Detaching(replies) = entry.phase {
            let errors = result.err().into_iter().collect();
            self.pending.push(PendingReply::Detached(replies, errors));
        }
    }
}
