//! IPMI messages inside a packet (IPMI 2.0, section 13.8): addresses, netfn, sequence, command, data, two checksums.

use ipmi_rs::connection::{Message, Request, Response};

/// The BMC's address on its own bus.
const BMC: u8 = 0x20;

/// The address of remote console software.
const CONSOLE: u8 = 0x81;

/// Header and checksums around the data, completion code included.
const RESPONSE_BYTES_MIN: usize = 8;

/// Which request a response must answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct RequestKey {
    pub(super) netfn: u8,
    pub(super) command: u8,
    /// Six bits.
    pub(super) sequence: u8,
}

impl RequestKey {
    pub(super) fn of(request: &Request, sequence: u8) -> Self {
        Self { netfn: request.netfn_raw(), command: request.cmd(), sequence }
    }
}

/// Writes a request.
pub(super) fn encode(request: &Request, request_key: RequestKey) -> Vec<u8> {
    let mut bytes = vec![BMC, (request_key.netfn << 2) | request.target().lun().value()];
    bytes.push(checksum(&bytes));
    let body = bytes.len();
    bytes.extend([CONSOLE, request_key.sequence << 2, request_key.command]);
    bytes.extend(request.data());
    bytes.push(checksum(&bytes[body..]));
    bytes
}

/// Parses the response to this request; `None` for any other message.
///
/// The checksums are not compared: some BMCs get them wrong, and the packet's HMAC has covered every byte.
pub(super) fn parse(bytes: &[u8], request_key: RequestKey) -> Option<Response> {
    if bytes.len() < RESPONSE_BYTES_MIN {
        return None;
    }
    let [_, netfn, _, _, sequence, command, data @ .., _] = bytes else { return None };
    let answers = netfn >> 2 == request_key.netfn | 0x01
        && sequence >> 2 == request_key.sequence
        && *command == request_key.command;
    let message = answers.then(|| Message::new_raw(netfn >> 2, *command, data.to_vec()))?;
    Response::new(message, i64::from(request_key.sequence))
}

/// Two's complement of the sum, so the bytes and their checksum add up to zero.
fn checksum(bytes: &[u8]) -> u8 {
    bytes.iter().fold(0u8, |sum, byte| sum.wrapping_sub(*byte))
}

#[cfg(test)]
pub(super) fn encode_response(request_key: RequestKey, data: &[u8]) -> Vec<u8> {
    let mut bytes = vec![CONSOLE, (request_key.netfn | 0x01) << 2];
    bytes.push(checksum(&bytes));
    bytes.extend([BMC, request_key.sequence << 2, request_key.command]);
    bytes.extend(data);
    bytes.push(checksum(&bytes[3..]));
    bytes
}
