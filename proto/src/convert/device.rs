//! Conversions of fencing devices and drills.

use quorumfence_machine::{
    Added, BootId, Budget, ClusterTime, Device, DeviceDetails, DeviceStatus, Drill, DrillRecord, Level, LogIndex,
    Millis, SystemUuid, WallMillis,
};

use super::{Error, byte, list, number, optional, optional_uuid, plain_enum, sorted, uuid};
use crate::pb;
use crate::pb::device_details::SealedSecret;

plain_enum!(Driver { Ipmi, Laboratory, Named });
plain_enum!(Trust { Trusted, Unverified, Distrusted });
plain_enum!(Wiring { Assumed, Unconfirmed, Vouched, Drilled });
plain_enum!(DrillPhase { Ready, Off, On, Booting });
plain_enum!(DrillFailure { Cancelled, Held, PowerOff, StillRuns, PowerOn, NoReturn });

impl From<Level> for pb::Level {
    fn from(level: Level) -> Self {
        Self { devices: level.devices.into_iter().map(Into::into).collect() }
    }
}

impl TryFrom<pb::Level> for Level {
    type Error = Error;
    fn try_from(message: pb::Level) -> Result<Self, Error> {
        Ok(Self { devices: list(message.devices, "devices")? })
    }
}

impl From<Device> for pb::Device {
    fn from(device: Device) -> Self {
        let Device { driver, address, user, sealed_password, suite, identity, details } = device;
        Self {
            driver: pb::Driver::from(driver).into(),
            address,
            user,
            sealed_password,
            suite: suite.map(Into::into),
            identity: identity.map(|identity| identity.0.into()),
            details: details.into_set().map(Into::into),
        }
    }
}

impl TryFrom<pb::Device> for Device {
    type Error = Error;
    fn try_from(message: pb::Device) -> Result<Self, Error> {
        let pb::Device { driver, address, user, sealed_password, suite, identity, details } = message;
        Ok(Self {
            driver: number::<pb::Driver, _>(driver, "driver")?,
            address,
            user,
            sealed_password,
            suite: suite.map(|suite| byte(suite, "suite")).transpose()?,
            identity: optional_uuid(identity, "identity")?.map(SystemUuid),
            details: Added(optional(details, "details")?.unwrap_or_default()),
        })
    }
}

impl From<DeviceDetails> for pb::DeviceDetails {
    fn from(details: DeviceDetails) -> Self {
        let DeviceDetails { driver_name, target, options, sealed_secrets, budget, bound, status } = details;
        let DeviceStatus { trust, drill, as_of, wiring } = status;
        Self {
            driver_name,
            target,
            options: options.into_iter().map(|(name, value)| pb::DeviceOption { name, value }).collect(),
            sealed_secrets: sealed_secrets.into_iter().map(|(name, sealed)| SealedSecret { name, sealed }).collect(),
            budget: Some(budget.into()),
            bound: bound.map(|bound| bound.0.into()),
            trust: pb::Trust::from(trust).into(),
            drill: drill.map(|DrillRecord { at, off_took, boot_took }| pb::DrillRecord {
                at_ms: at.0,
                off_took_ms: off_took.0,
                boot_took_ms: boot_took.0,
            }),
            as_of: as_of.0,
            wiring: wiring.into_set().map(|wiring| pb::Wiring::from(wiring).into()),
        }
    }
}

impl TryFrom<pb::DeviceDetails> for DeviceDetails {
    type Error = Error;
    fn try_from(message: pb::DeviceDetails) -> Result<Self, Error> {
        let pb::DeviceDetails {
            driver_name,
            target,
            options,
            sealed_secrets,
            budget,
            bound,
            trust,
            drill,
            as_of,
            wiring,
        } = message;
        let wiring = wiring.map(|wiring| number::<pb::Wiring, _>(wiring, "wiring")).transpose()?;
        sorted::<&String>(options.iter().map(|option| &option.name).collect(), "options")?;
        sorted::<&String>(sealed_secrets.iter().map(|secret| &secret.name).collect(), "sealed_secrets")?;
        let drill = drill.map(|pb::DrillRecord { at_ms, off_took_ms, boot_took_ms }| DrillRecord {
            at: WallMillis(at_ms),
            off_took: Millis(off_took_ms),
            boot_took: Millis(boot_took_ms),
        });
        Ok(Self {
            driver_name,
            target,
            options: options.into_iter().map(|option| (option.name, option.value)).collect(),
            sealed_secrets: sealed_secrets.into_iter().map(|secret| (secret.name, secret.sealed)).collect(),
            budget: budget.unwrap_or_default().into(),
            bound: optional_uuid(bound, "bound")?.map(SystemUuid),
            status: DeviceStatus {
                trust: number::<pb::Trust, _>(trust, "trust")?,
                drill,
                as_of: LogIndex(as_of),
                wiring: Added(wiring.unwrap_or_default()),
            },
        })
    }
}

impl From<Budget> for pb::Budget {
    fn from(Budget { login, answer, off }: Budget) -> Self {
        let [login_ms, answer_ms, off_ms] = [login, answer, off].map(|time| time.map(|time| time.0));
        Self { login_ms, answer_ms, off_ms }
    }
}

impl From<pb::Budget> for Budget {
    fn from(pb::Budget { login_ms, answer_ms, off_ms }: pb::Budget) -> Self {
        Self { login: login_ms.map(Millis), answer: answer_ms.map(Millis), off: off_ms.map(Millis) }
    }
}

impl From<Drill> for pb::Drill {
    fn from(drill: Drill) -> Self {
        Self {
            level: drill.level.into(),
            last_level: drill.last_level.into(),
            phase: pb::DrillPhase::from(drill.phase).into(),
            at: drill.at.0,
            since_ms: drill.since.0,
            boot: drill.boot.0.into(),
            permit: drill.permit.map(|permit| permit.0),
            quiet_from_ms: drill.quiet_from.map(|from| from.0),
            not_before_ms: drill.not_before.0,
            failed: drill.failed,
            off_took_ms: drill.off_took.0,
            failure: drill.failure.map(|failure| pb::DrillFailure::from(failure).into()),
        }
    }
}

impl TryFrom<pb::Drill> for Drill {
    type Error = Error;
    fn try_from(drill: pb::Drill) -> Result<Self, Error> {
        Ok(Self {
            level: byte(drill.level, "level")?,
            last_level: byte(drill.last_level, "last_level")?,
            phase: number::<pb::DrillPhase, _>(drill.phase, "phase")?,
            at: LogIndex(drill.at),
            since: ClusterTime(drill.since_ms),
            boot: BootId(uuid(drill.boot, "boot")?),
            permit: drill.permit.map(LogIndex),
            quiet_from: drill.quiet_from_ms.map(ClusterTime),
            not_before: ClusterTime(drill.not_before_ms),
            failed: drill.failed,
            off_took: Millis(drill.off_took_ms),
            failure: drill.failure.map(|failure| number::<pb::DrillFailure, _>(failure, "failure")).transpose()?,
        })
    }
}
