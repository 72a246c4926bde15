//! IPMI commands that `ipmi-rs` lacks, implemented with its traits.

use ipmi_rs::connection::{CompletionErrorCode, IpmiCommand, Message, NetFn, NotEnoughData};
use quorumfence_machine::{Power, SystemUuid};

use super::error::Error;

/// The privilege level that a session asks for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Privilege {
    /// The least that may switch power, by the specification.
    Operator = 3,
    /// For BMCs that demand it.
    Administrator = 4,
}

/// Get Chassis Status (IPMI 2.0, section 28.2): whether the power is on, and the power-restore policy.
pub(super) struct ChassisStatus;

impl From<ChassisStatus> for Message {
    fn from(_: ChassisStatus) -> Self {
        Self::new_request(NetFn::Chassis, 0x01, Vec::new())
    }
}

impl IpmiCommand for ChassisStatus {
    type Output = (Power, Option<&'static str>);
    type Error = NotEnoughData;

    fn parse_success_response(data: &[u8]) -> Result<Self::Output, NotEnoughData> {
        // Power state, last power event and chassis state are mandatory; less is not this answer.
        let [power_state, _, _, ..] = data else { return Err(NotEnoughData) };
        let policy = ["always-off", "last-state", "always-on"].get(usize::from(power_state >> 5 & 0x03)).copied();
        Ok((if power_state & 0x01 == 0x01 { Power::On } else { Power::Off }, policy))
    }
}

/// Chassis Control (IPMI 2.0, section 28.3). Cycle, reset and soft shutdown are deliberately absent.
pub(super) enum ChassisControl {
    PowerDown,
    PowerUp,
}

impl From<ChassisControl> for Message {
    fn from(control: ChassisControl) -> Self {
        let order = match control {
            ChassisControl::PowerDown => 0x00,
            ChassisControl::PowerUp => 0x01,
        };
        Self::new_request(NetFn::Chassis, 0x02, vec![order])
    }
}

impl IpmiCommand for ChassisControl {
    type Output = ();
    type Error = NotEnoughData;

    fn parse_success_response(_: &[u8]) -> Result<(), NotEnoughData> {
        Ok(())
    }
}

/// Get System GUID (IPMI 2.0, section 22.14), in the order in which the BMC sends it.
pub(super) struct SystemGuid;

impl From<SystemGuid> for Message {
    fn from(_: SystemGuid) -> Self {
        Self::new_request(NetFn::App, 0x37, Vec::new())
    }
}

impl IpmiCommand for SystemGuid {
    type Output = SystemUuid;
    type Error = NotEnoughData;

    fn parse_success_response(data: &[u8]) -> Result<SystemUuid, NotEnoughData> {
        data.first_chunk().copied().map(SystemUuid).ok_or(NotEnoughData)
    }
}

/// Get Device ID (IPMI 2.0, section 20.1), as words for a bug report. The manufacturer is an enterprise number of IANA.
pub(super) struct DeviceId;

impl From<DeviceId> for Message {
    fn from(_: DeviceId) -> Self {
        Self::new_request(NetFn::App, 0x01, Vec::new())
    }
}

impl IpmiCommand for DeviceId {
    type Output = String;
    type Error = NotEnoughData;

    fn parse_success_response(data: &[u8]) -> Result<String, NotEnoughData> {
        let [_, _, major, minor, _, _, maker_0, maker_1, maker_2, product_0, product_1, ..] = *data else {
            return Err(NotEnoughData);
        };
        let maker = u32::from_le_bytes([maker_0, maker_1, maker_2, 0]);
        let product = u16::from_le_bytes([product_0, product_1]);
        Ok(format!("manufacturer {maker}, product {product}, firmware {}.{minor:02x}", major & 0x7f))
    }
}

/// Set Session Privilege Level (IPMI 2.0, section 22.18). Without it a session stays at User, which may not switch.
pub(super) struct SetPrivilege(pub(super) Privilege);

impl From<SetPrivilege> for Message {
    fn from(SetPrivilege(level): SetPrivilege) -> Self {
        Self::new_request(NetFn::App, 0x3b, vec![level as u8])
    }
}

impl IpmiCommand for SetPrivilege {
    /// The level that was granted.
    type Output = u8;
    type Error = Error;

    fn handle_completion_code(code: CompletionErrorCode, _: &[u8]) -> Option<Error> {
        // 0x80: not available to this user; 0x81: above the limit of the channel or user.
        matches!(code, CompletionErrorCode::CommandSpecific(0x80 | 0x81)).then_some(Error::Privilege { granted: 0 })
    }

    fn parse_success_response(data: &[u8]) -> Result<u8, Error> {
        data.first().copied().ok_or(Error::Truncated)
    }
}

/// Close Session (IPMI 2.0, section 22.19), by the identifier that the BMC gave it.
pub(super) struct CloseSession {
    pub(super) session: u32,
}

impl From<CloseSession> for Message {
    fn from(close: CloseSession) -> Self {
        Self::new_request(NetFn::App, 0x3c, close.session.to_le_bytes().to_vec())
    }
}

impl IpmiCommand for CloseSession {
    type Output = ();
    type Error = NotEnoughData;

    fn parse_success_response(_: &[u8]) -> Result<(), NotEnoughData> {
        Ok(())
    }
}
