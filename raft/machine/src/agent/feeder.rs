//! Feeder state machine: whether a host's watchdog may be fed now.
//!
//! | it holds | the watchdog is |
//! | --- | --- |
//! | no lease, or only an offer whose mailbox has not worked yet | disarmed |
//! | a lease that has time left | fed |
//! | a lease that has run out | starved, until a renewal or the release arrives |
//!
//! Invariant: every renewal counts from the moment that it was asked for, so no delay can lengthen a lease.

use crate::fallback::{Grant, LeaseAnswer, LeaseStanding, Mailbox};
use crate::id::BootId;
use crate::time::Millis;
use crate::token::LogIndex;

/// The lease of one boot, as its host knows it.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Feeder {
    boot: BootId,
    /// The newest entry that an answer has reflected.
    as_of: LogIndex,
    /// The lease in force, and when it ends.
    held: Option<(Grant, Millis)>,
    /// A lease whose mailbox does not work yet.
    offered: Option<Grant>,
}

/// What to do with the device.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FeederDuty {
    /// Disarm it, or leave it so.
    Disarm,
    /// Arm it, or feed it.
    Feed,
    /// Leave it alone, so that it resets the host.
    Starve,
}

impl Feeder {
    /// Creates the feeder of a boot, without a lease.
    pub fn new(boot: BootId) -> Self {
        Self { boot, as_of: LogIndex::default(), held: None, offered: None }
    }

    /// Takes a controller's answer. Answers may be late and in any order.
    pub fn answered(&mut self, answer: &LeaseAnswer) {
        // An old release would disarm a device on which the log counts again.
        if answer.as_of < self.as_of {
            return;
        }
        self.as_of = answer.as_of;
        match &answer.standing {
            LeaseStanding::Released => {
                self.held = None;
                self.offered = None;
            }
            LeaseStanding::Granted(grant) if grant.mailbox.boot == self.boot => {
                // If the log has gone on to another epoch, no proof rests on the held one any more.
                self.renew(answer.asked);
                self.offered = if self.held() == Some(grant) { None } else { Some(grant.clone()) };
            }
            LeaseStanding::Granted(_) | LeaseStanding::Revoked => self.offered = None,
        }
    }

    /// Takes a read of a mailbox that began at this time, and found it valid.
    ///
    /// An offer is taken only now. A host whose mailbox does not work would reset with the loss of the controllers.
    pub fn mailbox_read(&mut self, mailbox: &Mailbox, began: Millis) {
        if let Some(grant) = self.offered.take_if(|grant| grant.mailbox == *mailbox) {
            // The end of the former lease must not carry over: that may have been a longer one.
            let ends = began + grant.length;
            self.held = Some((grant, ends));
        } else if self.held().is_some_and(|grant| grant.mailbox == *mailbox) {
            self.renew(began);
        }
    }

    fn renew(&mut self, asked: Millis) {
        if let Some((grant, ends)) = &mut self.held {
            *ends = (asked + grant.length).max(*ends);
        }
    }

    /// Returns the lease in force.
    pub fn held(&self) -> Option<&Grant> {
        self.held.as_ref().map(|(grant, _)| grant)
    }

    /// Returns the lease whose mailbox is to be created.
    pub fn offered(&self) -> Option<&Grant> {
        self.offered.as_ref()
    }

    /// Returns what is left of the lease in force.
    pub fn left(&self, now: Millis) -> Option<Millis> {
        self.held.as_ref().map(|(_, ends)| *ends - now)
    }

    /// Returns what to do with the device now.
    pub fn duty(&self, now: Millis) -> FeederDuty {
        match self.left(now) {
            None => FeederDuty::Disarm,
            Some(Millis::ZERO) => FeederDuty::Starve,
            Some(_) => FeederDuty::Feed,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BOOT: BootId = BootId([1; 16]);

    fn grant(epoch: u64, length: u64) -> Grant {
        let mailbox =
            Mailbox { directory: "/m".into(), host: "a".parse().unwrap(), boot: BOOT, epoch: LogIndex(epoch) };
        Grant { mailbox, length: Millis(length) }
    }

    fn answer(asked: u64, as_of: u64, standing: LeaseStanding) -> LeaseAnswer {
        LeaseAnswer { asked: Millis(asked), as_of: LogIndex(as_of), standing }
    }

    fn armed() -> Feeder {
        let mut feeder = Feeder::new(BOOT);
        feeder.answered(&answer(0, 5, LeaseStanding::Granted(grant(5, 100))));
        assert_eq!(feeder.duty(Millis(1)), FeederDuty::Disarm, "its mailbox has not worked yet");
        feeder.mailbox_read(&grant(5, 100).mailbox, Millis(10));
        feeder
    }

    #[test]
    fn either_channel_renews_from_the_moment_that_it_was_asked() {
        let mut feeder = armed();
        assert_eq!([109, 110].map(|now| feeder.duty(Millis(now))), [FeederDuty::Feed, FeederDuty::Starve]);
        feeder.answered(&answer(50, 6, LeaseStanding::Granted(grant(5, 100))));
        assert_eq!(feeder.left(Millis(100)), Some(Millis(50)));
        feeder.mailbox_read(&grant(5, 100).mailbox, Millis(70));
        feeder.mailbox_read(&grant(5, 100).mailbox, Millis(20));
        feeder.mailbox_read(&grant(4, 100).mailbox, Millis(90));
        assert_eq!(feeder.left(Millis(100)), Some(Millis(70)));
    }

    #[test]
    fn only_a_newer_release_disarms() {
        let mut feeder = armed();
        feeder.answered(&answer(20, 4, LeaseStanding::Released));
        feeder.answered(&answer(30, 7, LeaseStanding::Revoked));
        assert_eq!(feeder.left(Millis(30)), Some(Millis(80)));
        feeder.answered(&answer(40, 8, LeaseStanding::Released));
        feeder.answered(&answer(50, 5, LeaseStanding::Granted(grant(5, 100))));
        assert_eq!((feeder.duty(Millis(50)), feeder.offered()), (FeederDuty::Disarm, None));
    }

    #[test]
    fn a_new_epoch_waits_for_its_mailbox_and_keeps_nothing_of_a_longer_lease() {
        let mut feeder = armed();
        feeder.answered(&answer(20, 9, LeaseStanding::Granted(grant(9, 30))));
        assert_eq!((feeder.held(), feeder.left(Millis(20))), (Some(&grant(5, 100)), Some(Millis(100))));
        feeder.mailbox_read(&grant(9, 30).mailbox, Millis(25));
        assert_eq!((feeder.held(), feeder.left(Millis(25))), (Some(&grant(9, 30)), Some(Millis(30))));
    }
}
