//! Fault counts of a script.

use quorumfence_machine::Millis;

use super::{
    Blow, BmcTrouble, Deed, DiskTrouble, Fault, GuestStep, HostAction, HostBlow, HypervisorTrouble, Impairment, Member,
    NovaTrouble, OperatorAction, PolicyDeed,
};

impl Fault {
    /// Returns the name of its kind, for counting.
    pub fn kind(&self) -> String {
        if let Self::SwitchReboot(..) = self {
            return "switch-reboot".into();
        }
        let words = self.to_string();
        let is_name = |word: &&str| !word.chars().any(|letter| letter.is_ascii_digit()) && *word != "->";
        words.split(' ').filter(is_name).collect::<Vec<_>>().join(" ")
    }

    /// Returns whether it ends a fault, and so is none itself.
    pub fn is_repair(&self) -> bool {
        matches!(
            self,
            Self::Controller(_, Blow::Start)
                | Self::Disk(_, DiskTrouble::Works)
                | Self::Join { .. }
                | Self::Rejoin(_)
                | Self::Weather(Impairment { loss_percent: 0, duplicate_percent: 0, delay_max: Millis::ZERO })
                | Self::Host(_, HostBlow::PowerOn)
                | Self::Bmc(_, BmcTrouble::Works)
                | Self::Hypervisor(_, HypervisorTrouble::Works)
                | Self::Nova(NovaTrouble::Works)
                | Self::Operator(Deed::Arm | Deed::EndMaintenance(_))
                | Self::Member(Member::Promote(_))
                | Self::Lifecycle(
                    _,
                    HostAction::StartAgent | HostAction::StorageUp | HostAction::ServiceWorks | HostAction::MountWorks
                )
                | Self::Lifecycle(
                    _,
                    HostAction::UplinkUp | HostAction::RegainCeph | HostAction::ProcessesResume | HostAction::Repaired
                )
                | Self::Instance(_, OperatorAction::Defined(GuestStep::Recover))
                | Self::Probes { sendable: true, .. }
                | Self::Operator(Deed::Policy(PolicyDeed::SegmentOn | PolicyDeed::LocationOn))
                | Self::Heal
        )
    }
}
