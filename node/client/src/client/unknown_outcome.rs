//! Unknown outcomes: decides whether a failed request may have been executed.

use std::error::Error;

use tonic::{Code, Status};

use crate::dial::NotConnected;

/// Returns whether no connection was made, so the controller cannot have received the request.
///
/// A connection that was lost later is another matter, also where tonic calls it unavailable: when keep-alives go
/// unanswered, the request may be under way or done.
pub(super) fn was_not_sent(status: &Status) -> bool {
    let causes = std::iter::successors(status.source(), |&cause| cause.source());
    let mut causes = causes.map(|cause| cause.is::<NotConnected>() || cause.is::<tonic::ConnectError>());
    status.code() == Code::Unavailable && causes.any(|is_of_the_connection| is_of_the_connection)
}

/// Returns whether the request may have arrived although the call timed out or the connection broke.
pub(super) fn is_outcome_unknown(status: &Status) -> bool {
    status.code() == Code::DeadlineExceeded || (status.source().is_some() && !was_not_sent(status))
}

/// Picks which of a controller's two errors to report: the later, unless it hides an earlier unknown outcome.
pub(super) fn status_to_report(earlier: Option<Status>, later: Status) -> Status {
    earlier.filter(is_outcome_unknown).unwrap_or(later)
}

#[cfg(test)]
mod tests {
    use std::io;
    use std::sync::Arc;

    use super::*;
    use crate::dial::unreachable;

    fn unavailable(source: Option<Arc<dyn Error + Send + Sync>>) -> Status {
        let mut status = Status::unavailable("it cannot be reached");
        if let Some(source) = source {
            status.set_source(source);
        }
        status
    }

    #[test]
    fn only_a_connection_that_was_never_made_shows_that_nothing_was_done() {
        let refused = || io::Error::from(io::ErrorKind::ConnectionRefused);
        let never_made =
            [unreachable(refused()), unavailable(Some(Arc::new(tonic::ConnectError(Box::new(refused())))))];
        for status in never_made {
            assert_eq!((was_not_sent(&status), is_outcome_unknown(&status)), (true, false), "{status:?}");
        }
        // What tonic makes of keep-alives that nobody answered: the request may be under way.
        let lost = unavailable(Some(Arc::new(io::Error::from(io::ErrorKind::TimedOut))));
        assert_eq!((was_not_sent(&lost), is_outcome_unknown(&lost)), (false, true));
        let own_word = unavailable(None);
        assert_eq!((was_not_sent(&own_word), is_outcome_unknown(&own_word)), (false, false));
    }

    #[test]
    fn a_later_refusal_does_not_show_that_an_earlier_try_did_nothing() {
        let (late, no_leader) = (|| Status::deadline_exceeded("no answer"), || unavailable(None));
        assert!(is_outcome_unknown(&status_to_report(Some(late()), no_leader())));
        assert!(is_outcome_unknown(&status_to_report(Some(no_leader()), late())));
        assert!(!is_outcome_unknown(&status_to_report(Some(no_leader()), no_leader())));
    }
}
