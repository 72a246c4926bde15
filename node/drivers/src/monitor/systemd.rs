//! systemd over the system bus. Reading needs no privilege; a restart needs polkit's `manage-units` for that unit.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use quorumfence_machine::UnitFault;
use tokio::sync::Mutex;
use tokio::time::timeout;
use zbus::{Connection, Message, OwnedObjectPath, OwnedVariant};

use super::restart_loop::RestartLoop;
use crate::hypervisor::describe::one_line;
use crate::order::{UnitControl, UnitStatus};
use crate::single_flight::lock;

const DEADLINE: Duration = Duration::from_secs(5);

/// An inventory waits for logind.
const LOGIND_DEADLINE: Duration = Duration::from_secs(2);

const SERVICE: Option<&str> = Some("org.freedesktop.systemd1");
const PATH: &str = "/org/freedesktop/systemd1";
const MANAGER: Option<&str> = Some("org.freedesktop.systemd1.Manager");
const PROPERTIES: Option<&str> = Some("org.freedesktop.DBus.Properties");

/// A row of `ListUnitsByNames`: id, description, load state, active state, substate, followed unit, path, and its job.
type Listed = (String, String, String, String, String, String, OwnedObjectPath, u32, String, OwnedObjectPath);

/// This host's systemd. It connects with the first call, and again after a failure.
#[derive(Debug, Default)]
pub struct Systemd {
    bus: Mutex<Option<Connection>>,
    restarts: std::sync::Mutex<BTreeMap<String, RestartLoop>>,
}

impl Systemd {
    /// Returns whether logind has announced a shutdown. Where it does not answer, it has announced none to libvirt either.
    pub(crate) async fn is_preparing_for_shutdown(&self) -> bool {
        timeout(LOGIND_DEADLINE, self.call(preparing_for_shutdown)).await == Ok(Ok(true))
    }

    async fn call<T>(&self, call: impl AsyncFnOnce(Connection) -> zbus::Result<T>) -> Result<T, String> {
        let mut kept = self.bus.lock().await;
        let answered = timeout(DEADLINE, async {
            let bus = match kept.take() {
                Some(bus) => bus,
                None => Connection::system().await?,
            };
            let answer = call(bus.clone()).await?;
            *kept = Some(bus);
            zbus::Result::Ok(answer)
        });
        answered.await.map_err(|_| "no answer in time".to_string())?.map_err(|error| one_line(&error.to_string()))
    }
}

#[async_trait]
impl UnitControl for Systemd {
    async fn status(&self, unit: &str) -> Result<UnitStatus, String> {
        let name = unit.to_string();
        let (status, restarts) = self.call(move |bus| status(bus, name)).await?;
        let mut known = lock(&self.restarts);
        let Some(restarts) = restarts else {
            known.remove(unit);
            return Ok(status);
        };
        let fault = known.entry(unit.into()).or_default().observe(restarts, Instant::now());
        Ok(fault.map_or(status, UnitStatus::Failed))
    }

    async fn restart(&self, unit: &str) -> Result<(), String> {
        let unit = unit.to_string();
        self.call(move |bus| restart(bus, unit)).await
    }
}

async fn preparing_for_shutdown(bus: Connection) -> zbus::Result<bool> {
    let property = ("org.freedesktop.login1.Manager", "PreparingForShutdown");
    let reply = bus
        .call_method(Some("org.freedesktop.login1"), "/org/freedesktop/login1", PROPERTIES, "Get", &property)
        .await?;
    let value: OwnedVariant = reply.body().deserialize()?;
    Ok(matches!(bool::try_from(&value), Ok(true)))
}

async fn restart(bus: Connection, unit: String) -> zbus::Result<()> {
    // systemd refuses to start a unit that has hit its start limit.
    bus.call_method(SERVICE, PATH, MANAGER, "ResetFailedUnit", &(&unit,)).await?;
    bus.call_method(SERVICE, PATH, MANAGER, "StartUnit", &(&unit, "fail")).await.map(drop)
}

/// Returns a unit's status, and for an active service how often systemd has restarted it.
async fn status(bus: Connection, unit: String) -> zbus::Result<(UnitStatus, Option<u32>)> {
    let listed: Message = bus.call_method(SERVICE, PATH, MANAGER, "ListUnitsByNames", &(vec![unit],)).await?;
    let Some((id, _, load, active, _, _, path, ..)) = listed.body().deserialize::<Vec<Listed>>()?.pop() else {
        return Ok((UnitStatus::Missing, None));
    };
    let status = match (load.as_str(), active.as_str()) {
        ("not-found", _) => UnitStatus::Missing,
        ("masked", _) | (_, "inactive") => UnitStatus::Inactive,
        (_, "failed") => {
            failure(&bus.call_method(SERVICE, &path, PROPERTIES, "GetAll", &("",)).await?.body().deserialize()?)
        }
        _ => UnitStatus::Active,
    };
    if status != UnitStatus::Active || !id.ends_with(".service") {
        return Ok((status, None));
    }
    let property = ("org.freedesktop.systemd1.Service", "NRestarts");
    let restarts: OwnedVariant =
        bus.call_method(SERVICE, &path, PROPERTIES, "Get", &property).await?.body().deserialize()?;
    Ok((status, u32::try_from(&restarts).ok()))
}

/// A service that exits with an error when it is told to stop is `failed` too, but it has left the active state before
/// its main process ended.
fn failure(properties: &BTreeMap<String, OwnedVariant>) -> UnitStatus {
    let time = |name: &str| {
        properties.get(&format!("{name}TimestampMonotonic")).and_then(|value| u64::try_from(value).ok()).unwrap_or(0)
    };
    let text = |name: &str| properties.get(name).and_then(|value| <&str>::try_from(value).ok()).unwrap_or("unknown");
    if text("ActiveState") != "failed" {
        return UnitStatus::Active;
    }
    let was_stopped = time("ExecMainStart") < time("ActiveExit") && time("ActiveExit") < time("ExecMainExit");
    match text("Result") {
        "exit-code" | "signal" | "core-dump" | "timeout" if was_stopped => UnitStatus::Stopped,
        result => {
            UnitStatus::Failed(UnitFault { failure: time("InactiveEnter"), reason: format!("result '{result}'") })
        }
    }
}
