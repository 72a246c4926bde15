//! Datagrams from a BMC's address, and messages of a BMC that has the session's keys.
#![no_main]

use quorumfence_drivers::order;

libfuzzer_sys::fuzz_target!(|input: &[u8]| driver::hear(input));

/// The driver's own files. It shows its readers to nobody, and a socket and a handshake for each input would take too long.
#[path = "../../../node/drivers/src/fencing/ipmi"]
#[expect(dead_code, unreachable_pub, reason = "only what reads is called")]
mod driver {
    mod commands;
    mod error;
    mod message;
    mod packet;
    mod rakp;
    mod suite;

    use std::collections::BTreeSet;
    use std::hint::black_box;

    use ipmi_rs::connection::{CompletionErrorCode, IpmiCommand};
    use quorumfence_drivers::order::DeviceAccess;
    use quorumfence_drivers::secret::Secret;

    use self::commands::{ChassisStatus, Privilege, SetPrivilege, SystemGuid};
    use self::message::RequestKey;
    use self::packet::{Opened, Payload, ReplayWindow, SessionKeys};
    use self::rakp::{Attempt, BmcChallenge};
    use self::suite::Suite;

    /// Named in the words of errors that no datagram causes.
    const USER_BYTES_MAX: usize = 16;
    const KEY_BYTES_MAX: usize = 20;

    const SESSION: u32 = 0x1122_3344;

    pub(super) fn hear(input: &[u8]) {
        let Some((kind, bytes)) = input.split_first() else { return };
        for suite in [Suite::Three, Suite::Seventeen] {
            let (integrity_key, encryption_key) = (vec![1; 20].into(), [2; 16].into());
            let seal = SessionKeys { suite, integrity_key, encryption_key, ours: SESSION, theirs: SESSION };
            match kind {
                b'h' => handshake(suite, bytes),
                b'p' => datagram(&seal, bytes),
                b'm' => answer(&seal, bytes),
                _ => numbers(bytes),
            }
        }
    }

    fn handshake(suite: Suite, bytes: &[u8]) {
        let attempt = Attempt { suite, privilege: Privilege::Operator, tag: 0x5a, ours: SESSION, challenge: [3; 16] };
        let counterpart = BmcChallenge { theirs: 7, challenge: [4; 16], guid: [5; 16] };
        let (address, password) = ("127.0.0.1:623".into(), Secret::new("0perator"));
        let access = DeviceAccess { address, user: "fence".into(), password, kg: None, suite: None };
        let body_of = |kind| packet::parse_plain(bytes, kind);
        let errors = [
            body_of(Payload::OpenSessionResponse).and_then(|body| attempt.read_open_session(body).err()),
            body_of(Payload::Rakp2).and_then(|body| {
                let read = attempt.read_rakp2(body, counterpart.theirs, &access);
                assert!(!matches!(read, Ok(Some(_))), "a proof without the password was taken");
                read.err()
            }),
            body_of(Payload::Rakp4).and_then(|body| {
                let read = attempt.read_rakp4(body, &counterpart, &access);
                assert!(!matches!(read, Ok(Some(_))), "a proof without the session's key was taken");
                read.err()
            }),
        ];
        for error in errors.into_iter().flatten() {
            black_box((error.classify(), error.to_string()));
        }
    }

    /// With its code a datagram is read to its end; with one bit of the code changed, never.
    fn datagram(seal: &SessionKeys, bytes: &[u8]) {
        black_box(seal.open(bytes));
        let code = seal.suite.code(&seal.integrity_key, &[bytes.get(4..).unwrap_or_default()]);
        let mut signed = [bytes, &code[..seal.suite.tag_bytes()]].concat();
        black_box(seal.open(&signed));
        signed[bytes.len()] ^= 1;
        assert_eq!(seal.open(&signed), None);
    }

    fn answer(seal: &SessionKeys, bytes: &[u8]) {
        // No datagram is longer.
        let bytes = &bytes[..bytes.len().min(1024)];
        assert_eq!(seal.open(&seal.close(9, [6; 16], bytes)), Some(Opened { sequence: 9, message: bytes.into() }));
        let Some((head, body)) = bytes.split_first_chunk::<2>() else { return };
        let sum = |bytes: &[u8]| bytes.iter().fold(0_u8, |sum, byte| sum.wrapping_sub(*byte));
        let summed = [&head[..], &[sum(head)], body, &[sum(body)]].concat();
        let question = RequestKey { netfn: 6, command: 1, sequence: 1 };
        for response in [bytes, &summed].into_iter().filter_map(|bytes| message::parse(bytes, question)) {
            let data = response.data();
            if let Ok(code) = CompletionErrorCode::try_from(response.cc()) {
                black_box(SetPrivilege::handle_completion_code(code, data));
            }
            black_box([
                ChassisStatus::parse_success_response(data).is_ok(),
                SystemGuid::parse_success_response(data).is_ok(),
                SetPrivilege::parse_success_response(data).is_ok(),
            ]);
        }
    }

    fn numbers(bytes: &[u8]) {
        let (mut window, mut taken) = (ReplayWindow::default(), BTreeSet::new());
        for number in bytes.as_chunks().0.iter().map(|bytes| u32::from_le_bytes(*bytes)) {
            assert!(!window.admit(number) || taken.insert(number), "{number} passed for fresh twice");
        }
    }
}
