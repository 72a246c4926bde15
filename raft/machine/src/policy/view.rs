//! One controller's evidence: volatile, its own, never trusted alone.

use std::collections::{BTreeMap, BTreeSet};

use crate::{
    Announcement, BootId, ClusterTime, ControllerId, HEARTBEAT_INTERVAL_MAX, Host, HostId, Millis, Power, State,
    StopKind,
};

/// Everything that one controller has seen, on its own monotonic clock.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct View {
    /// Since when this controller watches: silence from before does not count.
    pub since: Millis,
    /// The boot of the machine that this controller runs on, where it is known: a host in that boot is under its feet.
    pub boot: Option<BootId>,
    /// The last outage of this controller's network. Whom it did not hear for that reason it does not condemn.
    pub outage: Option<Outage>,
    /// When this controller became leader and at which cluster time; `None` while it is not.
    pub leading: Option<(Millis, ClusterTime)>,
    /// The controllers that answer it while it leads, and itself.
    pub answering: BTreeSet<ControllerId>,
    /// What was seen of each host.
    pub hosts: BTreeMap<HostId, Sight>,
    /// The hosts whose last heartbeat said that their hypervisor does not answer.
    pub hypervisors_down: BTreeSet<HostId>,
}

/// An outage of one controller's network.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Outage {
    /// When the last of the hosts that fell silent was heard.
    pub since: Millis,
    /// When they were last seen to be silent.
    pub seen: Millis,
}

/// What one controller saw of one host.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Sight {
    /// The last heartbeat.
    pub heartbeat: Option<Heartbeat>,
    /// When it last answered a ping.
    pub ping: Option<Millis>,
    /// When its health endpoint last answered.
    pub health: Option<Millis>,
    /// What its BMC said last.
    pub power: Option<PowerReading>,
    /// When its BMC last read On after Off.
    pub powered_on: Option<Millis>,
    /// When a probe last could not be sent.
    pub probe_failed: Option<Millis>,
}

/// One heartbeat of an agent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Heartbeat {
    /// When it arrived.
    pub at: Millis,
    /// The boot that sent it.
    pub boot: BootId,
    /// When heartbeats of this boot began to arrive without a gap.
    pub steady_since: Millis,
    /// Its agent sends the next one after this long, as far as it had been told by then.
    pub next_within: Millis,
    /// When it was sent, on the host's clock.
    pub sent: Millis,
    /// The stop that it announces.
    pub stop: Option<StopKind>,
}

impl Heartbeat {
    pub(crate) fn announcement(&self) -> Announcement {
        Announcement { boot: self.boot, sent: self.sent, stop: self.stop }
    }

    /// Returns how much longer than the interval that is wanted now the next one may take: an agent learns with the answer
    /// to a heartbeat how often they are wanted.
    pub fn slack(&self, heartbeat_interval: Millis) -> Millis {
        self.next_within - heartbeat_interval
    }
}

/// One look at a BMC: the same state read twice, in separate sessions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PowerReading {
    /// When the first of the two readings was asked for.
    pub at: Millis,
    /// The state.
    pub power: Power,
}

impl View {
    /// Returns the cluster's clock at `now`, continued by this leader from `applied`, the highest that it has applied.
    pub fn cluster_time(&self, applied: ClusterTime, now: Millis) -> ClusterTime {
        match self.leading {
            Some((since, clock)) => clock.after(now - since).max(applied),
            None => applied,
        }
    }

    /// Notes a heartbeat. `gap` is the silence after which heartbeats are not steady any more.
    pub fn heard(&mut self, host: &HostId, boot: BootId, at: Millis, gap: Millis) {
        let sight = match self.hosts.get_mut(host) {
            Some(sight) => sight,
            None => self.hosts.entry(host.clone()).or_default(),
        };
        let steady_since = match sight.heartbeat {
            Some(last) if last.boot == boot && at - last.at <= gap => last.steady_since,
            Some(_) | None => at,
        };
        sight.heartbeat =
            Some(Heartbeat { at, boot, steady_since, next_within: Millis::ZERO, sent: Millis::ZERO, stop: None });
    }

    /// Notes after how long the agent of a host that was just heard sends the next heartbeat; more than may be set is not
    /// believed, or its host would never be missed.
    pub fn next_within(&mut self, host: &HostId, time: Millis) {
        if let Some(beat) = self.hosts.get_mut(host).and_then(|sight| sight.heartbeat.as_mut()) {
            beat.next_within = time.min(HEARTBEAT_INTERVAL_MAX);
        }
    }

    /// Notes when the heartbeat that was just heard was sent, and whether it announces a stop.
    pub fn announced(&mut self, host: &HostId, sent: Millis, stop: Option<StopKind>) {
        if let Some(beat) = self.hosts.get_mut(host).and_then(|sight| sight.heartbeat.as_mut()) {
            (beat.sent, beat.stop) = (sent, stop);
        }
    }

    /// Notes what a host's BMC says.
    pub fn read_power(&mut self, host: &HostId, reading: PowerReading) {
        let sight = self.hosts.entry(host.clone()).or_default();
        let heard = sight.heartbeat.map(|beat| beat.at);
        let was_off =
            sight.power.replace(reading).is_some_and(|last| last.power == Power::Off && Some(last.at) > heard);
        if was_off && reading.power == Power::On {
            sight.powered_on = Some(reading.at);
        }
    }

    /// Returns every host of the state with what was seen of it. Both are in the order of their names, so nothing is looked up,
    /// and no row is read: whoever asks the sight first passes ten thousand hosts that are well without a look at them.
    pub fn of_hosts<'a>(&'a self, state: &'a State) -> impl Iterator<Item = (&'a Host, &'a Sight)> {
        const UNSEEN: Sight =
            Sight { heartbeat: None, ping: None, health: None, power: None, powered_on: None, probe_failed: None };
        let mut sights = self.hosts.iter().peekable();
        state.named_hosts().map(move |(name, host)| {
            while sights.next_if(|(id, _)| *id < name).is_some() {}
            (host, sights.next_if(|(id, _)| *id == name).map_or(&UNSEEN, |(_, sight)| sight))
        })
    }

    /// Returns when a host was heard last, or could have been.
    pub fn last_heard(&self, sight: &Sight) -> Millis {
        sight.heartbeat.map_or(self.since, |beat| beat.at.max(self.since))
    }

    /// Returns how much longer than an interval the next heartbeat of a host may take.
    pub(crate) fn slack(&self, host: &HostId, heartbeat_interval: Millis) -> Millis {
        let beat = self.hosts.get(host).and_then(|sight| sight.heartbeat);
        beat.map_or(Millis::ZERO, |beat| beat.slack(heartbeat_interval))
    }
}
