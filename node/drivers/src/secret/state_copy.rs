//! Sealing of state copies, which hold the keys in guests' TPMs.

use quorumfence_machine::{StateCopy, StateData};

use super::{ClusterKey, Error, NONCE_BYTES, Secret};

impl ClusterKey {
    /// Seals a copy. It opens only as this content of this guest's file.
    pub fn seal_state(&self, copy: &StateCopy, nonce: [u8; NONCE_BYTES]) -> StateCopy {
        let sealed = self.seal_for(&purpose(copy), &Secret::new(&*copy.data.0), nonce);
        let sealed = sealed.expect("a copy came in one message, and the cipher takes 256 GiB");
        StateCopy { data: StateData(sealed.0.into()), ..copy.clone() }
    }

    /// Opens a sealed copy.
    pub fn open_state(&self, copy: &StateCopy) -> Result<StateCopy, Error> {
        let opened = self.open_for(&purpose(copy), &copy.data.0)?;
        Ok(StateCopy { data: StateData(opened.expose().into()), ..copy.clone() })
    }
}

fn purpose(copy: &StateCopy) -> Vec<u8> {
    format!("quorumfence state copy {} {} {}", copy.instance, copy.kind.name(), hex::encode(copy.digest)).into_bytes()
}

#[cfg(test)]
mod tests {
    use quorumfence_machine::{InstanceId, StateKind};

    use super::*;

    #[test]
    fn a_copy_opens_only_as_what_it_was_sealed_as() {
        let key = ClusterKey::from_bytes(&[1; 32]).unwrap();
        let data = StateData(b"the guest's keys".as_slice().into());
        let copy = StateCopy { instance: InstanceId([1; 16]), kind: StateKind::Tpm, digest: [2; 32], data };
        let sealed = key.seal_state(&copy, [3; NONCE_BYTES]);
        assert!(!sealed.data.0.windows(4).any(|bytes| bytes == b"keys"));
        assert_eq!(key.open_state(&sealed), Ok(copy));
        for other in [
            StateCopy { instance: InstanceId([2; 16]), ..sealed.clone() },
            StateCopy { kind: StateKind::Nvram, ..sealed.clone() },
            StateCopy { digest: [3; 32], ..sealed.clone() },
        ] {
            assert_eq!(key.open_state(&other), Err(Error::Closed));
        }
    }
}
