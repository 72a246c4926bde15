//! Servers that crash on living hosts. Here a reboot and a live migration take no time.

use quorumfence_drivers::order::Condition;
use quorumfence_machine::{InstanceId, Outcome, Refusal, Remedy, RestartEnding, RestartWork};

use super::Nova;
use crate::fault::NovaTrouble;
use crate::observation::Seen;

impl Nova {
    pub(in crate::world::sim) fn crash(&self, instance: InstanceId) {
        self.database().servers.entry(instance).and_modify(|server| server.has_crashed = true);
        self.laboratory.end_instance(instance);
    }

    pub(in crate::world::sim) fn condition(&self, work: &RestartWork) -> Outcome<Condition> {
        let (database, instance) = (self.database(), work.restart.instance);
        let Some(server) = database.servers.get(&instance) else {
            return Outcome::Observed(Condition::Ended(RestartEnding::Gone));
        };
        let mark = server.remedies.to_string();
        let is_untouched = work.restart.mark.as_ref().is_none_or(|known| *known == mark);
        let is_asked_for = server.domain.ha_enabled || work.rules.process_all_instances;
        Outcome::Observed(match work.restart.remedy {
            _ if !is_asked_for => Condition::Ended(RestartEnding::NotOptedIn),
            _ if database.is_moving(instance) => Condition::Busy,
            _ if server.is_stopped => Condition::Ended(RestartEnding::LeftAlone),
            _ if database.is_broken(instance) => Condition::Ended(RestartEnding::LeftAlone),
            Remedy::Reboot if server.host != work.host => Condition::Ended(RestartEnding::Gone),
            Remedy::Migrate if server.host != work.host => Condition::Ended(RestartEnding::Moved),
            _ if is_untouched => Condition::Untouched { mark },
            Remedy::Reboot if self.laboratory.runs_on(instance).is_empty() => Condition::Ended(RestartEnding::Failed),
            Remedy::Reboot => Condition::Runs { mark },
            Remedy::Migrate => Condition::Ended(RestartEnding::NotMoved),
        })
    }

    /// Carries an order out wherever the server is by now. The `nova-compute` of a host that was taken for down waits for a person.
    pub(in crate::world::sim) fn remedy(&self, work: &RestartWork) -> Outcome<()> {
        let (mut database, instance) = (self.database(), work.restart.instance);
        let Some(server) = database.servers.get(&instance).filter(|_| !database.is_moving(instance)) else {
            return Outcome::Refused(Refusal::Hypervisor);
        };
        let works =
            |host| self.laboratory.is_up(host) && self.is_up(&database, host) && self.laboratory.defect(host).is_none();
        let to = match work.restart.remedy {
            _ if !works(&server.host) || database.trouble == NovaTrouble::Fails => None,
            Remedy::Reboot => Some(server.host.clone()),
            Remedy::Migrate if self.laboratory.runs_on(instance) != [server.host.clone()] => None,
            Remedy::Migrate => database.hosts.iter().find_map(|(host, row)| {
                let has_room = database.taken(host) + server.domain.memory_mib <= row.memory_mib;
                (*host != server.host && works(host) && !row.is_disabled && has_room).then(|| host.clone())
            }),
        };
        let server = database.servers.get_mut(&instance).expect("it was found above");
        server.remedies += 1;
        self.record.see(Seen::RemedyTaken { instance, notification: work.notification, remedy: work.restart.remedy });
        if let Some(to) = to {
            // A guest of which Nova does not know goes on.
            if self.laboratory.runs_on(instance).contains(&server.host) {
                self.laboratory.end_instance(instance);
            }
            self.laboratory.seed_instance(&to, server.domain.clone());
            (server.host, server.has_crashed) = (to, false);
        }
        Outcome::Observed(())
    }
}
