//! Orders that wait: starts in the queue of a dead host, and evacuations that their target does not get on with.

use quorumfence_machine::{HostId, InstanceId, Millis};

use super::{Nova, Status};
use crate::fault::NovaTrouble;

/// `nova-compute` takes its first order between 0 and 30 s after the boot, in steps of this.
const COMPUTE_START: Millis = Millis(3000);
const COMPUTE_STARTS: u64 = 11;

/// An owner's start that waits on the message bus.
#[derive(Debug)]
pub(super) struct QueuedStart {
    pub(super) host: HostId,
    server: InstanceId,
    /// From the boot to the order's turn.
    delay: Millis,
    /// When it has its turn; `None` while the host is off.
    due: Option<Millis>,
}

impl Nova {
    /// Moves on with the orders that wait.
    pub(in crate::world::sim) fn tend(&self) {
        if self.trouble() == NovaTrouble::Queues {
            self.queue_starts();
        }
        self.carry_out_starts();
        self.end_stalls();
        self.let_tenants_work();
    }

    fn queue_starts(&self) {
        let database = &mut *self.database();
        let now = self.laboratory.now();
        for (id, server) in database.servers.iter().filter(|(_, server)| !self.laboratory.is_up(&server.host)) {
            let is_new = database.queued.iter().all(|order| (order.server, &order.host) != (*id, &server.host));
            // A guest of which Nova does not know is not stopped, so its owner would not start it.
            let is_off = self.laboratory.runs_on(*id).is_empty();
            if is_new && is_off && self.laboratory.keep_server(&server.host, server.domain.clone()) {
                let delay = COMPUTE_START.times(now.0 / 100 % COMPUTE_STARTS);
                database.queued.push(QueuedStart { host: server.host.clone(), server: *id, delay, due: None });
            }
        }
    }

    fn carry_out_starts(&self) {
        let now = self.laboratory.now();
        self.database().queued.retain_mut(|order| {
            if !self.laboratory.is_up(&order.host) {
                order.due = None;
                return true;
            }
            // Orders are taken in turn, so one that has started the server there came after this one.
            let is_overtaken = self.laboratory.runs_on(order.server).contains(&order.host);
            let is_due = is_overtaken || now >= *order.due.get_or_insert(now + order.delay);
            if is_due {
                self.laboratory.start_kept_server(&order.host, order.server);
            }
            !is_due
        });
    }

    fn end_stalls(&self) {
        let goes_on = self.trouble() != NovaTrouble::Stalls;
        let mut ended = Vec::new();
        for row in self.database().migrations.iter_mut().filter(|row| row.status == Status::Stalled) {
            let Some((target, boot)) = &row.target else { continue };
            let is_alive = self.laboratory.is_up(target) && self.laboratory.boot(target) == Some(*boot);
            if goes_on || !is_alive {
                row.status = if is_alive { Status::Done } else { Status::Orphaned };
                ended.push((row.server, row.status, target.clone()));
            }
        }
        for (server, status, target) in ended {
            self.finish(server, status, Some(target));
        }
    }
}
