//! Tenants' ordinary work. None of it may raise an alarm.

use std::collections::BTreeMap;

use crate::observation::Seen;
use quorumfence_machine::{InstanceId, Millis};

use super::listing::List;
use super::{Database, Nova};
use crate::fault::NovaTrouble;
use crate::rng::Rng;

/// Time between the beginnings of two actions.
const INTERVAL: Millis = Millis(20_000);

/// How long a controller's copy of Nova's list lags behind.
const LIST_LAG: Millis = Millis(15_000);

/// What a tenant has a server do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Activity {
    Stopped,
    /// Paused, or in rescue. It keeps its process.
    SetAside,
    /// Nova builds or rebuilds it, so it has no process yet.
    Building,
    Rebooting,
    Migrating,
}

#[derive(Debug, Default)]
pub(super) struct Tenants {
    next: Millis,
    /// Each activity, with its end.
    busy: BTreeMap<InstanceId, (Activity, Millis)>,
    /// The list that the controllers have while tenants are at work, and when it was read.
    pub(super) copy: Option<(Millis, List)>,
}

impl Tenants {
    pub(super) fn is_busy_with(&self, server: InstanceId) -> bool {
        self.busy.contains_key(&server)
    }

    pub(super) fn activity(&self, server: InstanceId) -> Option<Activity> {
        self.busy.get(&server).map(|(activity, _)| *activity)
    }
}

impl Nova {
    /// Starts or stops a server for its user. Nova refuses both while the server's host is away.
    pub(in crate::world::sim) fn obey_user(&self, id: InstanceId, is_to_run: bool) {
        let mut database = self.database();
        let Some(host) = database.servers.get(&id).map(|server| server.host.clone()) else { return };
        if database.is_moving(id) || !self.laboratory.is_up(&host) || !self.is_up(&database, &host) {
            return;
        }
        let server = database.servers.get_mut(&id).expect("it was found above");
        if !is_to_run {
            server.is_stopped = true;
            self.laboratory.end_instance(id);
            self.record.see(Seen::StopReported { instance: id });
        } else if self.laboratory.runs_on(id).is_empty() && self.laboratory.defect(&host).is_none() {
            server.is_stopped = false;
            self.laboratory.seed_instance(&host, server.domain.clone());
        }
    }

    pub(super) fn let_tenants_work(&self) {
        let now = self.laboratory.now();
        let database = &mut *self.database();
        let is_open = database.trouble == NovaTrouble::Tenants;
        for (id, (activity, end)) in database.tenants.busy.clone() {
            if now >= end || !is_open {
                database.tenants.busy.remove(&id);
                self.end_activity(database, id, activity);
            }
        }
        database.tenants.copy.take_if(|(read_at, _)| !is_open || now - *read_at >= LIST_LAG);
        if is_open && now >= database.tenants.next {
            database.tenants.next = now + INTERVAL;
            self.begin_activity(database, now);
        }
    }

    fn begin_activity(&self, database: &mut Database, now: Millis) {
        use Activity::{Building, Migrating, Rebooting, SetAside, Stopped};
        let mut rng = Rng::new(now.0, "tenants");
        let idle = Vec::from_iter(database.servers.keys().copied().filter(|id| !database.tenants.is_busy_with(*id)));
        let Some(id) = rng.pick(&idle).copied() else { return };
        let Some(activity) = rng.pick(&[Stopped, SetAside, Building, Rebooting, Migrating]).copied() else { return };
        if [Stopped, Building, Rebooting].contains(&activity) {
            self.laboratory.end_instance(id);
        }
        database.tenants.busy.insert(id, (activity, now + rng.time(Millis(2000), Millis(200_000))));
    }

    fn end_activity(&self, database: &mut Database, id: InstanceId, activity: Activity) {
        let server = &database.servers[&id];
        let domain = server.domain.clone();
        let mut host = server.host.clone();
        if activity == Activity::Migrating {
            let has_room = |name| database.taken(name) + domain.memory_mib <= database.hosts[name].memory_mib;
            let others = database.hosts.keys().filter(|name| **name != host && has_room(*name));
            let Some(emptiest) = others.min_by_key(|name| database.taken(name)).cloned() else { return };
            self.laboratory.end_instance(id);
            host = emptiest;
        }
        if self.laboratory.runs_on(id).is_empty() {
            self.laboratory.seed_instance(&host, domain);
        }
        database.servers.entry(id).and_modify(|server| server.host = host);
    }
}
