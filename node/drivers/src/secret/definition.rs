//! Sealing of instance definitions, which can hold console passwords and other secrets.

use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use chacha20poly1305::XNonce;
use chacha20poly1305::aead::{Aead, Payload};
use hmac::{Hmac, KeyInit, Mac};
use quorumfence_machine::InstanceId;
use sha2::Sha256;

use super::{ClusterKey, Error, FORMAT, NONCE_BYTES, Secret, cipher};

/// Prefix of a sealed definition. No XML starts with it, so plaintext definitions can be recognised.
const MARK: &str = "sealed:";

/// The encoding of a definition before it is sealed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Form {
    /// Its text.
    Text,
    /// The length of its text in four bytes, little-endian, and a block of LZ4.
    Compressed,
}

impl Form {
    /// Returns the format byte.
    fn byte(self) -> u8 {
        match self {
            Self::Text => FORMAT,
            Self::Compressed => 2,
        }
    }

    /// Returns what its nonces and associated data begin with: neither form opens as the other, and they share no nonce.
    fn label(self) -> &'static str {
        match self {
            Self::Text => "quorumfence instance definition",
            Self::Compressed => "quorumfence compressed definition",
        }
    }

    fn associated_data(self, instance: InstanceId) -> Vec<u8> {
        format!("{} {instance}", self.label()).into_bytes()
    }
}

impl ClusterKey {
    /// Seals the definition of an instance, as text.
    ///
    /// Sealing is deterministic across controllers, so an unchanged inventory matches the log. The result reveals only
    /// the length, and whether two definitions of one instance are equal.
    pub fn seal_definition(&self, instance: InstanceId, definition: &str) -> String {
        self.seal_as(Form::Text, instance, definition.as_bytes())
    }

    /// The same, compressed first where that makes it shorter: what libvirt writes shrinks to less than half.
    ///
    /// A definition with a console password is not compressed: an attacker who can set the guest's title and see the
    /// length could guess the password letter by letter (as in CRIME, CVE-2012-4929).
    pub fn compress_and_seal_definition(&self, instance: InstanceId, definition: &str) -> String {
        let compressed = Secret::new(lz4_flex::compress_prepend_size(definition.as_bytes()));
        if definition.contains("passwd=") || compressed.expose().len() >= definition.len() {
            return self.seal_definition(instance, definition);
        }
        self.seal_as(Form::Compressed, instance, compressed.expose())
    }

    /// Returns a keyed form of a definition's digest. The plain one would let a reader test guesses of a console's password.
    ///
    /// It keeps to the first key: the log takes another digest for another definition, and no rotation can compute it anew.
    pub fn seal_digest(&self, digest: u64) -> u64 {
        let mut mac = Hmac::<Sha256>::new_from_slice(self.expose_first()).expect("HMAC takes keys of any length");
        mac.update(b"quorumfence definition digest");
        mac.update(&digest.to_le_bytes());
        u64::from_le_bytes(*mac.finalize().into_bytes().first_chunk().expect("SHA-256 has 32 bytes"))
    }

    /// Opens the definition of an instance; one that was kept in clear is returned as it is.
    pub fn open_definition(&self, instance: InstanceId, kept: &str) -> Result<String, Error> {
        let Some(sealed) = kept.strip_prefix(MARK) else { return Ok(kept.into()) };
        let bytes = STANDARD_NO_PAD.decode(sealed).map_err(|_| Error::Format)?;
        let (first, rest) = bytes.split_first().ok_or(Error::Format)?;
        let form =
            [Form::Text, Form::Compressed].into_iter().find(|form| form.byte() == *first).ok_or(Error::Format)?;
        let opened = self.decrypt(&form.associated_data(instance), rest)?;
        let text = match form {
            Form::Text => opened,
            // The length can be believed: a controller wrote it.
            Form::Compressed => {
                lz4_flex::decompress_size_prepended(Secret::new(opened).expose()).map_err(|_| Error::Format)?
            }
        };
        String::from_utf8(text).map_err(|error| {
            drop(Secret::new(error.into_bytes()));
            Error::Format
        })
    }

    /// The nonce is derived from the message, so it is never reused, even if two releases compress differently.
    fn seal_as(&self, form: Form, instance: InstanceId, message: &[u8]) -> String {
        let key = self.expose();
        let mut mac = Hmac::<Sha256>::new_from_slice(key).expect("HMAC takes keys of any length");
        for part in [form.label().as_bytes(), b" nonce", &instance.0, message] {
            mac.update(part);
        }
        let nonce = XNonce::try_from(&mac.finalize().into_bytes()[..NONCE_BYTES]).expect("it has a nonce's length");
        let payload = Payload { msg: message, aad: &form.associated_data(instance) };
        let sealed = cipher(key).encrypt(&nonce, payload);
        let sealed = sealed.expect("a definition came in one message, and the cipher takes 256 GiB");
        format!("{MARK}{}", STANDARD_NO_PAD.encode([&[form.byte()], &nonce[..], &sealed].concat()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const VM1: InstanceId = InstanceId([1; 16]);
    const VM2: InstanceId = InstanceId([2; 16]);
    const XML: &str = "<domain><devices><graphics type='vnc' passwd='c0nsole'/></devices></domain>";

    fn key(byte: u8) -> ClusterKey {
        ClusterKey::from_bytes(&[byte; 32]).expect("32 bytes are a key")
    }

    #[test]
    fn a_definition_opens_for_its_instance_only_and_seals_to_the_same_text() {
        let sealed = key(1).seal_definition(VM1, XML);
        assert_eq!(key(1).open_definition(VM1, &sealed).as_deref(), Ok(XML));
        assert_eq!(key(1).seal_definition(VM1, XML), sealed);
        assert_eq!(key(1).open_definition(VM2, &sealed), Err(Error::Closed));
        assert_eq!(key(2).open_definition(VM1, &sealed), Err(Error::Closed));
        assert!(!sealed.contains("c0nsole") && !sealed.contains("domain"), "{sealed}");
        let others =
            [key(1).seal_definition(VM2, XML), key(2).seal_definition(VM1, XML), key(1).seal_definition(VM1, "")];
        assert!(others.iter().all(|other| other[..40] != sealed[..40]), "each has a nonce of its own");
    }

    #[test]
    fn a_definition_that_was_kept_in_clear_stays_what_it_is() {
        for kept in [XML, "", "<domain/>"] {
            assert_eq!(key(1).open_definition(VM1, kept).as_deref(), Ok(kept));
        }
    }

    #[test]
    fn what_an_agent_calls_sealed_is_sealed_again() {
        let sealed = key(1).seal_definition(VM1, XML);
        let twice = key(1).seal_definition(VM1, &sealed);
        assert_eq!(key(1).open_definition(VM1, &twice), Ok(sealed));
    }

    #[test]
    fn a_damaged_text_is_refused() {
        let sealed = key(1).seal_definition(VM1, XML);
        for length in MARK.len()..sealed.len() {
            assert!(key(1).open_definition(VM1, &sealed[..length]).is_err(), "cut to {length} bytes");
        }
        assert_eq!(key(1).open_definition(VM1, "sealed:?"), Err(Error::Format));
    }

    #[test]
    fn what_repeats_itself_is_compressed_unless_it_has_a_password_and_nothing_grows() {
        let long = "<disk/>".repeat(200);
        let sealed = key(1).compress_and_seal_definition(VM1, &long);
        assert!(sealed.len() < long.len() / 4, "{sealed}");
        assert_eq!(key(1).open_definition(VM1, &sealed), Ok(long));
        assert_eq!(key(1).open_definition(VM2, &sealed), Err(Error::Closed));
        for as_it_is in ["", "<domain/>", &XML.repeat(20)] {
            assert_eq!(key(1).compress_and_seal_definition(VM1, as_it_is), key(1).seal_definition(VM1, as_it_is));
        }
    }

    #[test]
    fn neither_form_opens_as_the_other() {
        let long = "<disk/>".repeat(200);
        for sealed in [key(1).seal_definition(VM1, &long), key(1).compress_and_seal_definition(VM1, &long)] {
            let mut bytes = STANDARD_NO_PAD.decode(&sealed[MARK.len()..]).expect("it is base64");
            bytes[0] ^= Form::Text.byte() ^ Form::Compressed.byte();
            let other = format!("{MARK}{}", STANDARD_NO_PAD.encode(bytes));
            assert_eq!(key(1).open_definition(VM1, &other), Err(Error::Closed));
        }
    }

    /// The first was opened, and the second made, with the reference implementation of LZ4 and another one of the cipher.
    #[test]
    fn the_compressed_form_is_frozen() {
        let text = "<disk/>".repeat(8);
        let ours = "sealed:Am2eIvHB+A+SPxYTff2NRYbt70KcKuQBPWTpDfHxRiAsUxXErKSKp/6BHQC/Y+nxneRW1mf2bXqPGB7AL9YW";
        let theirs = "sealed:AvXPN2yZgFnm5nzyfTR9fNkajDJB4+hARpHKycjilEcFIJVaeuT/2QjaHZGRDY0X84WeR8vFoIJ1BDdqcrw";
        assert_eq!(key(1).compress_and_seal_definition(VM1, &text), ours);
        for frozen in [ours, theirs] {
            assert_eq!(key(1).open_definition(VM1, frozen).as_ref(), Ok(&text));
        }
    }

    /// What is in a log stays readable. Computed with another implementation of both algorithms.
    #[test]
    fn the_sealed_form_is_frozen() {
        let frozen = "sealed:ASRtA1mJBkGz799tl5O1gW5rwYwhxeLnTDSpxp33jwFaathvMPQdhvmIAzhOsj9iEFs";
        assert_eq!(key(1).seal_definition(VM1, "<domain/>"), frozen);
    }
}
