//! Runs whose faults stay, in the simulation: their guests' storage, their operators, and the final `status --check`.

use quorumfence_drivers::lab::SHARED_MOUNT;
use quorumfence_drivers::order::Domain;
use quorumfence_machine::health::{AdvicePart, Finding, Health, Subject, Urgency};
use quorumfence_machine::protection::Code;
use quorumfence_machine::{Change, Millis, Segment};

use super::Sim;
use super::hosts::running;
use crate::lasting;
use crate::observation::Seen;
use crate::swarm::{Guests, Lifecycle, Plan, Profile, Shape, Workload};
use crate::world::sim::Run;

/// The last entries of a run reach all controllers within this time after its last step.
const LAST_WORDS: Millis = Millis(1000);

impl Run {
    /// Returns the run of a seed whose faults stay, with libvirt's guests or with Nova's servers.
    pub fn with_lasting_faults(seed: u64, on_nova: bool) -> Self {
        let usual = Plan::of(seed).shape;
        let shape = Shape {
            hosts: usual.hosts.min(5),
            room_for: None,
            nova: on_nova,
            defined: !on_nova,
            monitors: on_nova || seed.is_multiple_of(3),
            versions: !on_nova && seed.is_multiple_of(2),
            // Only the default wait is long enough for a controller's pauses to matter.
            lifecycle: Some(Lifecycle {
                check_interval: (seed % 4 < 2).then(|| Segment::default().check_interval),
                storage_ping: false,
            }),
            profile: Profile::Default,
            outage: None,
            one_stays_off: false,
            workload: Workload { clients: 0, ..Workload::default() },
            ..usual
        };
        let script = lasting::script(seed, &lasting::Site::of(&shape));
        let chaos = script.actions.last().map_or(Millis::ZERO, |last| last.at) + LAST_WORDS;
        Self { seed, shape, chaos, script: Some(script) }
    }
}

impl Sim {
    fn has_shared_mount(&self) -> bool {
        self.has_lasting_faults && self.guests != Guests::Transient
    }

    pub(super) async fn declare_shared_mount(&self) -> anyhow::Result<()> {
        if self.has_shared_mount() {
            let shared_storage = Some([SHARED_MOUNT.into()].into());
            let segment = Segment::default().id;
            self.propose(Change::SegmentPlacement { segment, overcommit_percent: None, shared_storage }).await?;
        }
        Ok(())
    }

    /// Gives a guest a disk on the mount that hosts can lose. The kernel writes such a disk, so rule 71 applies.
    pub(super) fn with_shared_disk(&self, domain: Domain) -> Domain {
        if !self.has_shared_mount() {
            return domain;
        }
        let disk =
            format!("<disk type='file'><source file='{SHARED_MOUNT}/{}'/><target dev='vdz'/></disk>", domain.name);
        let definition = if domain.definition.contains("</devices>") {
            domain.definition.replace("</devices>", &format!("{disk}</devices>"))
        } else {
            domain.definition.replace("</domain>", &format!("<devices>{disk}</devices></domain>"))
        };
        Domain { autostart: domain.autostart, ..running(&definition) }
    }

    /// Runs the first command that each alarm about a guest advises.
    pub(super) fn follow_advice(&mut self) {
        let Some(health) = self.health() else { return };
        for finding in alarms_about_guests(&health) {
            let remedies = finding.advice.parts.iter().filter_map(|part| match part {
                AdvicePart::Remedy(remedy) => Some(remedy.to_string()),
                AdvicePart::Words(_) => None,
            });
            if let Some(step) = lasting::first_step(remedies) {
                self.inflict(&step);
            }
        }
    }

    pub(super) fn check_status(&self) {
        let Some(health) = self.health() else {
            return self.record.doubt("L6", "no controller answers status".into());
        };
        let mut named = Vec::new();
        for finding in alarms_about_guests(&health) {
            if let Subject::Guest { id, .. } = finding.subject {
                named.push(id);
            }
        }
        // The guests of a host that is not proven off are named below the alarm about that host.
        for outage in health.present.outages.iter().filter(|outage| will_need_person(&outage.reason)) {
            named.extend(outage.guests.keys());
        }
        named.sort_unstable();
        named.dedup();
        self.record.see(Seen::StatusChecked { named });
    }
}

/// The verdict is read once, so a finding's grace begins only now. One that outlasts its grace is an alarm.
fn will_need_person(finding: &Finding) -> bool {
    finding.urgency > Urgency::Note && finding.accepted.is_none()
}

fn alarms_about_guests(health: &Health) -> impl Iterator<Item = &Finding> {
    health.findings.iter().filter(|finding| finding.code == Code::Down && will_need_person(finding))
}
