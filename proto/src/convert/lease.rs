//! Conversions of watchdog leases, and of what feeders are told and report.

use quorumfence_machine::{
    Added, BootId, ClusterTime, FeederOrders, FeederReport, Grant, Lease, LeaseAnswer, LeaseStanding, LogIndex,
    Mailbox, Millis, WatchdogNotes,
};

use super::{Error, list, missing, name, number, plain_enum, required, sorted, uuid};
use crate::pb;
use crate::pb::lease_answer::Standing;

plain_enum!(LeaseStage { Offered, Armed, Revoked, Closed });

impl From<Mailbox> for pb::Mailbox {
    fn from(Mailbox { directory, host, boot, epoch }: Mailbox) -> Self {
        Self { directory, host: host.into(), boot: boot.0.into(), epoch: epoch.0 }
    }
}

impl TryFrom<pb::Mailbox> for Mailbox {
    type Error = Error;

    fn try_from(pb::Mailbox { directory, host, boot, epoch }: pb::Mailbox) -> Result<Self, Error> {
        Ok(Self { directory, host: name(host, "host")?, boot: BootId(uuid(boot, "boot")?), epoch: LogIndex(epoch) })
    }
}

impl From<Grant> for pb::Grant {
    fn from(grant: Grant) -> Self {
        Self { mailbox: Some(grant.mailbox.into()), length_ms: grant.length.0 }
    }
}

impl TryFrom<pb::Grant> for Grant {
    type Error = Error;

    fn try_from(message: pb::Grant) -> Result<Self, Error> {
        Ok(Self { mailbox: required(message.mailbox, "mailbox")?, length: Millis(message.length_ms) })
    }
}

impl From<Lease> for pb::Lease {
    fn from(lease: Lease) -> Self {
        Self {
            grant: Some(lease.grant.into()),
            stage: pb::LeaseStage::from(lease.stage).into(),
            since_ms: lease.since.0,
            timeout_ms: lease.timeout.0,
            directory_id: lease.directory_id,
        }
    }
}

impl TryFrom<pb::Lease> for Lease {
    type Error = Error;

    fn try_from(message: pb::Lease) -> Result<Self, Error> {
        Ok(Self {
            grant: required(message.grant, "grant")?,
            stage: number::<pb::LeaseStage, _>(message.stage, "stage")?,
            since: ClusterTime(message.since_ms),
            timeout: Millis(message.timeout_ms),
            directory_id: message.directory_id,
        })
    }
}

impl From<LeaseAnswer> for pb::LeaseAnswer {
    fn from(answer: LeaseAnswer) -> Self {
        let standing = match answer.standing {
            LeaseStanding::Released => Standing::Released(true),
            LeaseStanding::Granted(grant) => Standing::Granted(grant.into()),
            LeaseStanding::Revoked => Standing::Revoked(true),
        };
        Self { asked_ms: answer.asked.0, as_of: answer.as_of.0, standing: Some(standing) }
    }
}

impl TryFrom<pb::LeaseAnswer> for LeaseAnswer {
    type Error = Error;

    fn try_from(message: pb::LeaseAnswer) -> Result<Self, Error> {
        let standing = match message.standing.ok_or_else(|| missing("standing"))? {
            Standing::Released(_) => LeaseStanding::Released,
            Standing::Granted(grant) => LeaseStanding::Granted(required(Some(grant), "granted")?),
            Standing::Revoked(_) => LeaseStanding::Revoked,
        };
        Ok(Self { asked: Millis(message.asked_ms), as_of: LogIndex(message.as_of), standing })
    }
}

impl From<FeederOrders> for pb::FeederOrders {
    fn from(orders: FeederOrders) -> Self {
        Self {
            directory: orders.directory,
            epoch: orders.epoch.map(|epoch| epoch.0),
            revocations: orders.revocations.into_iter().map(Into::into).collect(),
            bmc_heartbeat: orders.bmc_heartbeat,
        }
    }
}

impl TryFrom<pb::FeederOrders> for FeederOrders {
    type Error = Error;

    fn try_from(message: pb::FeederOrders) -> Result<Self, Error> {
        Ok(Self {
            directory: message.directory,
            epoch: message.epoch.map(LogIndex),
            revocations: list(message.revocations, "revocations")?.into_iter().collect(),
            bmc_heartbeat: message.bmc_heartbeat,
        })
    }
}

impl From<FeederReport> for pb::FeederReport {
    fn from(report: FeederReport) -> Self {
        Self {
            driver: report.driver,
            problem: report.problem,
            epoch: report.epoch.map(|epoch| epoch.0),
            timeout_ms: report.timeout.0,
            directory_id: report.directory_id,
            directory_problem: report.directory_problem,
            has_lost_mailbox: report.has_lost_mailbox,
            revoked: report.revoked.into_iter().map(|epoch| epoch.0).collect(),
            timer_problem: report.timer_problem,
            has_pretimeout: report.notes.has_pretimeout,
            has_crash_kernel: report.notes.has_crash_kernel,
        }
    }
}

impl TryFrom<pb::FeederReport> for FeederReport {
    type Error = Error;

    fn try_from(message: pb::FeederReport) -> Result<Self, Error> {
        Ok(Self {
            driver: message.driver,
            problem: message.problem,
            epoch: message.epoch.map(LogIndex),
            timeout: Millis(message.timeout_ms),
            directory_id: message.directory_id,
            directory_problem: message.directory_problem,
            has_lost_mailbox: message.has_lost_mailbox,
            revoked: sorted(message.revoked, "revoked")?.into_iter().map(LogIndex).collect(),
            timer_problem: message.timer_problem,
            notes: Added(WatchdogNotes {
                has_pretimeout: message.has_pretimeout,
                has_crash_kernel: message.has_crash_kernel,
            }),
        })
    }
}
