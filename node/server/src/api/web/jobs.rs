//! Work that outlasts a request: drains, and the doctor's examination for the readiness page.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorumfence_machine::{HostId, WallMillis};
use quorumfence_node_client::client::Client;
use quorumfence_node_client::doctor::{self, Devices, Diagnosis};
use quorumfence_node_client::operation::drain::plan::Row;
use quorumfence_node_client::operation::drain::{self, Drain};
use quorumfence_node_client::{Exit, Failure};
use quorumfence_proto::pb;
use quorumfence_raft::{Clock, SystemClock};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

use super::lock;

/// The doctor runs at most this often, and for at most a twentieth of the time.
const DOCTOR_INTERVAL: Duration = Duration::from_secs(10);
const DOCTOR_DUTY: u32 = 20;

/// How long a page waits for an examination that it has started.
const DOCTOR_WAIT: Duration = Duration::from_millis(150);

/// The tasks of one console. They end with it.
#[derive(Debug, Default)]
pub(crate) struct Jobs {
    tasks: Mutex<JoinSet<()>>,
    drains: Arc<Mutex<BTreeMap<HostId, DrainJob>>>,
    examination: watch::Sender<Examination>,
}

/// A host's last drain from this controller.
#[derive(Debug, Clone, Default)]
pub(crate) struct DrainJob {
    /// The last step of each guest.
    pub(crate) steps: Vec<Row>,
    /// `None` while it runs.
    pub(crate) result: Option<Result<(), String>>,
}

#[derive(Debug, Clone, Default)]
struct Examination {
    last: Option<(WallMillis, Result<Arc<Diagnosis>, String>)>,
    is_running: bool,
    not_before: Option<Instant>,
}

fn check_no_drain(drains: &BTreeMap<HostId, DrainJob>, host: &HostId) -> Result<(), Failure> {
    if drains.get(host).is_some_and(|job| job.result.is_none()) {
        return Err(Failure::new(Exit::Conflict, format!("{host} is being drained already")));
    }
    Ok(())
}

impl Jobs {
    pub(super) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        let mut tasks = lock(&self.tasks);
        while tasks.try_join_next().is_some() {}
        tasks.spawn(task);
    }

    pub(crate) fn drain(&self, host: &HostId) -> Option<DrainJob> {
        lock(&self.drains).get(host).cloned()
    }

    pub(crate) fn check_no_drain(&self, host: &HostId) -> Result<(), Failure> {
        check_no_drain(&lock(&self.drains), host)
    }

    /// Drives a drain, or follows one that `is_led` by the leader. It ends with the request `last`.
    pub(crate) fn start_drain(
        &self,
        mut client: Client,
        parameters: Drain,
        is_led: bool,
        last: pb::Mutation,
    ) -> Result<(), Failure> {
        let (drains, host) = (Arc::clone(&self.drains), parameters.host.clone());
        {
            let mut known = lock(&drains);
            check_no_drain(&known, &host)?;
            known.insert(host.clone(), DrainJob::default());
        }
        self.spawn(async move {
            let progress = |row: &Row| {
                let mut known = lock(&drains);
                let steps = &mut known.entry(host.clone()).or_default().steps;
                steps.retain(|step| step.instance != row.instance);
                steps.push(row.clone());
                Ok(())
            };
            let result = drain::finish(&mut client, &parameters, is_led, last, &progress).await;
            lock(&drains).entry(host.clone()).or_default().result = Some(result.map(drop).map_err(|why| why.message));
        });
        Ok(())
    }

    /// Returns the doctor's last report and its time, and starts the next examination if one is due.
    pub(crate) async fn diagnosis(&self, mut client: Client) -> Option<(WallMillis, Result<Arc<Diagnosis>, String>)> {
        let began = Instant::now();
        let starts = self.examination.send_if_modified(|known| {
            // After a time in which nobody has looked, the last report would pass for the present.
            known
                .last
                .take_if(|_| known.not_before.is_some_and(|time| time + DOCTOR_INTERVAL < began) && !known.is_running);
            known.not_before.is_none_or(|time| time <= began) && !std::mem::replace(&mut known.is_running, true)
        });
        if starts {
            let (examination, mut changes) = (self.examination.clone(), self.examination.subscribe());
            self.spawn(async move {
                // Opening a page must not log in to a BMC.
                let found = doctor::examine(&mut client, Devices::LastReadings).await;
                let rest = found.as_ref().map_or(Duration::ZERO, |_| began.elapsed() * DOCTOR_DUTY);
                examination.send_replace(Examination {
                    last: Some((SystemClock.wall(), found.map(Arc::new).map_err(|failure| failure.message))),
                    is_running: false,
                    not_before: Some(Instant::now() + DOCTOR_INTERVAL.max(rest)),
                });
            });
            drop(timeout(DOCTOR_WAIT, changes.changed()).await);
        }
        self.examination.borrow().last.clone()
    }
}
