//! The setup of an open watchdog: its timeout, and its pretimeout.
//!
//! A pretimeout panics the kernel that long before the timeout. `hpwdt` has one of 9 s.
#![expect(unsafe_code, reason = "the watchdog API consists of ioctls")]

use std::fs::File;
use std::io;

use quorumfence_machine::{Millis, WATCHDOG_TIMEOUTS};
use rustix::ioctl::{Getter, Opcode, Updater, ioctl, opcode};

/// The time for which the device is asked to let the host run without a feeding. It may choose another.
const TIMEOUT_SECONDS: i32 = 10;

/// A pretimeout that stays must leave the time for this many feedings.
const FEEDINGS_MIN: i32 = 5;

pub(super) const ONLY_ALARMS: &str = "only raises an alarm, and never resets the host";

/// `struct watchdog_info` of `linux/watchdog.h`.
#[repr(C)]
struct Info {
    options: u32,
    _firmware_version: u32,
    _identity: [u8; 32],
}

const GET_SUPPORT: Opcode = opcode::read::<Info>(b'W', 0);
const SET_OPTIONS: Opcode = opcode::read::<i32>(b'W', 4);
const SET_TIMEOUT: Opcode = opcode::read_write::<i32>(b'W', 6);
const GET_TIMEOUT: Opcode = opcode::read::<i32>(b'W', 7);
const SET_PRETIMEOUT: Opcode = opcode::read_write::<i32>(b'W', 8);
const GET_PRETIMEOUT: Opcode = opcode::read::<i32>(b'W', 9);

const DISABLE: i32 = 0x0001;
const HAS_MAGIC_CLOSE: u32 = 0x0100;
const HAS_PRETIMEOUT: u32 = 0x0200;
pub(super) const IS_ALARM_ONLY: u32 = 0x0400;

/// What a device says about itself. Times are in seconds.
#[derive(Debug, Clone, Copy)]
struct Settings {
    options: u32,
    timeout: i32,
    pretimeout: i32,
}

/// Sets a device up. Returns its timeout, or its defect as the rest of a sentence about it.
pub(super) fn configure(device: &File) -> Result<Millis, String> {
    check(negotiate(device).map_err(|error| format!("does not work as a watchdog: {error}"))?)
}

/// Stops the countdown at once. The magic close stops a device that refuses this.
pub(super) fn stop(device: &File) {
    ask_for::<SET_OPTIONS>(device, DISABLE);
}

fn check(Settings { options, timeout, pretimeout }: Settings) -> Result<Millis, String> {
    if options & IS_ALARM_ONLY != 0 {
        return Err(ONLY_ALARMS.into());
    }
    if options & HAS_MAGIC_CLOSE == 0 {
        return Err("would be disarmed by the death of the feeder, since its driver has no magic close".into());
    }
    let time = Millis(1000).times(timeout.try_into().unwrap_or(0));
    if !WATCHDOG_TIMEOUTS.contains(&time) {
        return Err(format!("has a timeout of {timeout} s, and needs one from 3 to 120 s"));
    }
    if pretimeout > 0 && timeout - pretimeout < FEEDINGS_MIN {
        return Err(format!(
            "keeps a pretimeout of {pretimeout} s with a timeout of {timeout} s; load its driver with pretimeout=0"
        ));
    }
    Ok(time)
}

fn negotiate(device: &File) -> io::Result<Settings> {
    // SAFETY: the opcode has this argument type in linux/watchdog.h.
    let options = unsafe { ioctl(device, Getter::<GET_SUPPORT, Info>::new()) }?.options;
    let pretimeout = || if options & HAS_PRETIMEOUT == 0 { Ok(0) } else { get::<GET_PRETIMEOUT>(device) };
    // This comes first: beside the pretimeout, a short timeout could panic the host at once.
    if pretimeout()? != 0 {
        ask_for::<SET_PRETIMEOUT>(device, 0);
    }
    ask_for::<SET_TIMEOUT>(device, TIMEOUT_SECONDS.saturating_add(pretimeout()?));
    Ok(Settings { options, timeout: get::<GET_TIMEOUT>(device)?, pretimeout: pretimeout()? })
}

fn get<const OPCODE: Opcode>(device: &File) -> io::Result<i32> {
    // SAFETY: each opcode that is used here takes an int.
    Ok(unsafe { ioctl(device, Getter::<OPCODE, i32>::new()) }?)
}

/// A device may refuse or round any value, so its answer says little.
fn ask_for<const OPCODE: Opcode>(device: &File, mut value: i32) {
    // SAFETY: each opcode that is used here takes an int.
    unsafe { ioctl(device, Updater::<OPCODE, i32>::new(&mut value)) }.unwrap_or_default();
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pretimeout_that_stays_must_be_far_from_the_feedings() {
        let far = Settings { options: HAS_MAGIC_CLOSE | HAS_PRETIMEOUT, timeout: 19, pretimeout: 9 };
        assert_eq!(check(far), Ok(Millis(19_000)));
        assert!(check(Settings { timeout: 13, ..far }).unwrap_err().contains("pretimeout=0"));
        assert_eq!(check(Settings { options: HAS_MAGIC_CLOSE | IS_ALARM_ONLY, ..far }), Err(ONLY_ALARMS.into()));
    }
}
