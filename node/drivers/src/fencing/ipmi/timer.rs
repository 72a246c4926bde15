//! The BMC timer: IPMI's watchdog timer (IPMI 2.0, sections 27.5 to 27.7), used in-band and over the LAN.

use ipmi_rs::connection::{IpmiCommand, Message, NetFn, NotEnoughData};
use quorumfence_machine::Millis;

use crate::order::TimerReading;

/// The timer use "OEM". Operating systems and their tools take "SMS/OS".
const USE_OEM: u8 = 5;
const USE_MASK: u8 = 0x07;
const RUNNING: u8 = 0x40;
const DO_NOT_LOG: u8 = 0x80;

/// No interrupt, and nothing at the timeout.
const NO_ACTION: u8 = 0;
const ACTIONS_MASK: u8 = 0x77;

/// In tenths of a second. An hour, because some BMCs reset the host whatever action was asked for; the odd value marks
/// the timer as ours.
const COUNTDOWN: u16 = 36_007;

/// Get Watchdog Timer.
pub(crate) struct GetTimer;

impl From<GetTimer> for Message {
    fn from(_: GetTimer) -> Self {
        Self::new_request(NetFn::App, 0x25, Vec::new())
    }
}

impl IpmiCommand for GetTimer {
    type Output = Vec<u8>;
    type Error = NotEnoughData;

    fn parse_success_response(data: &[u8]) -> Result<Vec<u8>, NotEnoughData> {
        Ok(data.into())
    }
}

/// Returns Set Watchdog Timer, which also stops the timer.
pub(crate) fn set() -> Message {
    let [low, high] = COUNTDOWN.to_le_bytes();
    Message::new_request(NetFn::App, 0x24, vec![DO_NOT_LOG | USE_OEM, NO_ACTION, 0, 0, low, high])
}

/// Returns Reset Watchdog Timer, which starts the countdown anew.
pub(crate) fn reset() -> Message {
    Message::new_request(NetFn::App, 0x22, Vec::new())
}

/// The state of the timer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Timer {
    /// It does not run.
    Stopped,
    /// It runs for the feeder, and was restarted this long ago.
    Ours(Millis),
    /// It runs for something else.
    Foreign,
}

impl Timer {
    pub(crate) const IN_USE: &str = "something else uses its BMC's watchdog timer";

    /// Parses the answer to [`GetTimer`].
    pub(crate) fn parse(answer: &[u8]) -> Result<Self, String> {
        let &[timer_use, actions, _, _, initial_low, initial_high, low, high, ..] = answer else {
            return Err(format!("its BMC answers Get Watchdog Timer with {} bytes instead of 8", answer.len()));
        };
        if timer_use & RUNNING == 0 {
            return Ok(Self::Stopped);
        }
        // Older OpenBMCs report the reserved use 0, whatever was set.
        let is_ours = matches!(timer_use & USE_MASK, USE_OEM | 0)
            && actions & ACTIONS_MASK == NO_ACTION
            && u16::from_le_bytes([initial_low, initial_high]) == COUNTDOWN;
        let tenths = COUNTDOWN.checked_sub(u16::from_le_bytes([low, high])).filter(|_| is_ours);
        Ok(tenths.map_or(Self::Foreign, |tenths| Self::Ours(Millis(100).times(tenths.into()))))
    }

    pub(crate) fn reading(self) -> TimerReading {
        match self {
            Self::Stopped => TimerReading::Unusable("its BMC's watchdog timer is not running".into()),
            Self::Ours(run_down) => TimerReading::RunDown(run_down),
            Self::Foreign => TimerReading::Unusable(Self::IN_USE.into()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_running_timer_with_our_settings_is_a_heartbeat() {
        let ours = [0xc5, 0, 0, 0, 0xa7, 0x8c, 0x7a, 0x8c];
        assert_eq!(Timer::parse(&ours), Ok(Timer::Ours(Millis(4500))));
        for (index, byte, timer) in [
            (0, 0x85, Timer::Stopped),
            (0, 0xc0, Timer::Ours(Millis(4500))),
            (0, 0x44, Timer::Foreign),
            (1, 0x01, Timer::Foreign),
            (4, 0xa0, Timer::Foreign),
            (7, 0xff, Timer::Foreign),
        ] {
            let mut answer = ours;
            answer[index] = byte;
            assert_eq!(Timer::parse(&answer), Ok(timer), "{answer:x?}");
        }
        assert_eq!(
            Timer::parse(&ours[..6]).unwrap_err(),
            "its BMC answers Get Watchdog Timer with 6 bytes instead of 8"
        );
    }
}
