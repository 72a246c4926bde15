//! Certificate validity: expiry, renewal schedule and renewal grace.

use std::time::{Duration, SystemTime};

use x509_parser::certificate::X509Certificate;
use x509_parser::time::ASN1Time;

use super::authority::CLOCK_SKEW_MAX;
use super::identity::{Error, Peer};

/// Bounds of the interval between renewal checks: the clock may be set at any time.
const CHECK_INTERVAL_MIN: Duration = Duration::from_secs(1);
const CHECK_INTERVAL_MAX: Duration = Duration::from_secs(60);

/// The longest interval between attempts to renew a certificate that is still valid.
const RETRY_INTERVAL_MAX: Duration = Duration::from_secs(60 * 60);

/// The second that a certificate names as its end still belongs to it (RFC 5280, 4.1.2.5).
const LAST_SECOND: Duration = Duration::from_secs(1);

/// A failed renewal is retried this many times in the remaining lifetime.
const TRIES: u32 = 20;

/// For this long after its end an agent's certificate can still be renewed: a site may be off for a season.
pub const RENEWAL_GRACE: Duration = Duration::from_secs(180 * 24 * 60 * 60);

/// A certificate's validity period.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Validity {
    /// When it was signed.
    pub signed: SystemTime,
    /// When it expires.
    pub ends: SystemTime,
}

impl Validity {
    /// Returns the dates of a certificate.
    pub(super) fn of_certificate(certificate: &X509Certificate<'_>) -> Result<Self, Error> {
        let moment = |time: ASN1Time| {
            let since_epoch = u64::try_from(time.timestamp());
            let since_epoch = since_epoch.map_err(|_| Error::NotACertificate { what: "the member's certificate" });
            since_epoch.map(|seconds| SystemTime::UNIX_EPOCH + Duration::from_secs(seconds))
        };
        let signed = moment(certificate.validity().not_before)? + CLOCK_SKEW_MAX;
        Ok(Self { signed, ends: moment(certificate.validity().not_after)? })
    }

    /// Returns when renewal is due: after two thirds of the lifetime.
    pub fn renewal(&self) -> SystemTime {
        self.signed + self.ends.duration_since(self.signed).unwrap_or_default() * 2 / 3
    }

    /// Returns whether its period has begun by this clock.
    pub fn has_begun(&self, now: SystemTime) -> bool {
        now + CLOCK_SKEW_MAX >= self.signed
    }

    /// Returns whether it is to be renewed now.
    ///
    /// Also true if it is not valid yet, as when it was signed while the clock was years ahead.
    pub fn is_due(&self, now: SystemTime) -> bool {
        now >= self.renewal() || !self.has_begun(now)
    }

    /// Returns the delay until the next renewal check.
    pub fn next_check(&self, now: SystemTime) -> Duration {
        let until = |then: SystemTime| then.duration_since(now).unwrap_or_default();
        if now >= self.ends || !self.has_begun(now) {
            return CHECK_INTERVAL_MAX;
        }
        if self.is_due(now) {
            return (until(self.ends) / TRIES).clamp(CHECK_INTERVAL_MIN, RETRY_INTERVAL_MAX);
        }
        until(self.renewal()).clamp(CHECK_INTERVAL_MIN, CHECK_INTERVAL_MAX)
    }

    /// Formats the expiry date.
    pub fn until(&self) -> String {
        date(self.ends)
    }

    /// Returns an error with the remedy if the certificate has expired.
    pub fn ended(&self, peer: &Peer, now: SystemTime) -> Option<Expired> {
        let is_in_grace = self.is_in_grace(peer, now);
        (now >= self.ends + LAST_SECOND).then(|| Expired { peer: peer.clone(), ends: self.ends, is_in_grace })
    }

    /// Returns whether it has expired and can still be renewed.
    pub fn is_in_grace(&self, peer: &Peer, now: SystemTime) -> bool {
        matches!(peer, Peer::Agent(_)) && (self.ends + LAST_SECOND..=self.ends + RENEWAL_GRACE).contains(&now)
    }
}

/// A certificate has expired.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the certificate of {peer} ended on {}, so no controller lets it in; {}", date(*ends), remedy(peer, *is_in_grace))]
pub struct Expired {
    peer: Peer,
    ends: SystemTime,
    is_in_grace: bool,
}

fn date(moment: SystemTime) -> String {
    let since_epoch = moment.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    let seconds = i64::try_from(since_epoch.as_secs()).unwrap_or(i64::MAX);
    ASN1Time::from_timestamp(seconds).map_or_else(|_| "an unknown day".into(), |time| time.to_string())
}

fn remedy(peer: &Peer, is_in_grace: bool) -> String {
    match peer {
        Peer::Controller(_) => "start it again, and it signs the next one itself".into(),
        Peer::Agent(_) if is_in_grace => {
            "the agent renews it by itself once the controllers have a quorum; if they refuse, its log says why".into()
        }
        Peer::Agent(host) => format!(
            "if this machine's clock is right, give host {host} another one: 'quorumfence cert revoke {peer}' and \
             'quorumfence token create --role agent' on an operator's machine, then here 'quorumfence agent join --again'"
        ),
        Peer::Operator(_) | Peer::Reader(_) => {
            "if this machine's clock is right, run 'quorumfence operator issue' on a controller, or join with \
                              a token of another operator"
                .into()
        }
    }
}

#[cfg(test)]
mod tests {
    use quorumfence_machine::ControllerId;

    use super::*;

    const DAY: Duration = Duration::from_secs(24 * 60 * 60);

    #[test]
    fn a_certificate_is_looked_at_more_often_the_less_is_left() {
        let signed = SystemTime::UNIX_EPOCH + 20_000 * DAY;
        let check = |life: Duration, after: Duration, expect: Duration| {
            let validity = Validity { signed, ends: signed + life };
            assert_eq!(validity.next_check(signed + after), expect, "{after:?} of {life:?}");
        };
        let (second, hour) = (Duration::from_secs(1), Duration::from_secs(60 * 60));
        check(90 * DAY, Duration::ZERO, 60 * second);
        check(90 * DAY, 60 * DAY - 7 * second, 7 * second);
        check(90 * DAY, 60 * DAY, hour);
        check(90 * DAY, 90 * DAY - hour, hour / 20);
        check(90 * DAY, 90 * DAY - second, second);
        check(90 * DAY, 91 * DAY, 60 * second);
        check(30 * second, 10 * second, 10 * second);
    }

    #[test]
    fn a_certificate_is_good_in_the_second_that_it_names_as_its_end() {
        let ends = SystemTime::UNIX_EPOCH + 20_000 * DAY;
        let validity = Validity { signed: ends - DAY, ends };
        let ended = |after| validity.ended(&Peer::Controller(ControllerId(1)), ends + Duration::from_millis(after));
        assert_eq!(ended(999), None);
        assert!(ended(1000).is_some());
    }

    #[test]
    fn only_an_agent_has_a_grace_and_it_is_bounded() {
        let ends = SystemTime::UNIX_EPOCH + 20_000 * DAY;
        let validity = Validity { signed: ends - DAY, ends };
        let graces = |name: &str| {
            [Duration::ZERO, LAST_SECOND, 180 * DAY, 180 * DAY + LAST_SECOND]
                .map(|after| validity.is_in_grace(&name.parse().expect("a member"), ends + after))
        };
        assert_eq!(graces("h1.agent"), [false, true, true, false]);
        assert_eq!(["controller-1", "ada.operator", "ada.reader"].map(graces), [[false; 4]; 3]);
    }

    /// Otherwise the controller stays locked out after its clock is corrected.
    #[test]
    fn what_a_clock_that_was_ahead_signed_is_renewed_once_it_is_right() {
        let right = SystemTime::UNIX_EPOCH + 20_000 * DAY;
        let ahead = right + 20 * 365 * DAY;
        let validity = Validity { signed: ahead, ends: ahead + 90 * DAY };
        assert!(!validity.is_due(ahead));
        assert!(validity.is_due(right));
        assert_eq!(validity.next_check(right), Duration::from_secs(60));
        let little = Validity { signed: right + CLOCK_SKEW_MAX, ends: right + 90 * DAY };
        assert!(!little.is_due(right), "everybody takes it");
    }
}
