//! Clock check. No decision uses wall clocks, but logs and certificates do.

use quorumfence_machine::protection::Code;
use quorumfence_machine::{ControllerId, Millis};

use super::{Check, Clock, ClusterView, Finding};

/// A larger skew makes the logs of two controllers hard to compare.
const SKEW_MAX: Millis = Millis(1000);

pub(super) fn check(cluster: &ClusterView) -> Check {
    let clocks: Vec<(ControllerId, Clock)> = cluster.seen().map(|(id, observation)| (id, observation.clock)).collect();
    let pairs = clocks.iter().enumerate().flat_map(|(at, one)| clocks[at + 1..].iter().map(move |other| (one, other)));
    let widest = pairs.max_by_key(|((_, one), (_, other))| apart(*one, *other));
    let seen = match (clocks.len(), widest) {
        (0, _) => "no controller can be asked".into(),
        (_, None) => "one clock".into(),
        (count, Some(((_, one), (_, other)))) => {
            let most = one.ahead.abs_diff(other.ahead) + one.uncertainty + other.uncertainty;
            format!("{count} clocks, at most {} apart", Millis(most))
        }
    };
    let findings =
        widest.filter(|((_, one), (_, other))| apart(*one, *other) > SKEW_MAX).map(|((a, one), (b, other))| {
            Finding::warning(
                Code::ClocksApart,
                format!("the clocks of {a} and {b} are at least {} apart", apart(*one, *other)),
                "Let an NTP client set the clock of every controller's machine.",
            )
        });
    Check { name: "clocks", seen, findings: findings.into_iter().collect() }
}

/// Returns the lower bound of the skew between two clocks.
fn apart(one: Clock, other: Clock) -> Millis {
    Millis(one.ahead.abs_diff(other.ahead)) - Millis(one.uncertainty + other.uncertainty)
}

#[cfg(test)]
mod tests {
    use super::super::sample::{cluster, seen_by};
    use super::*;

    fn found(ahead: [i64; 3]) -> (String, Vec<String>) {
        let mut cluster = cluster();
        for (id, ahead) in (1..).zip(ahead) {
            seen_by(&mut cluster, id).clock = Clock { ahead, uncertainty: 5 };
        }
        let Check { seen, findings, .. } = check(&cluster);
        (seen, findings.into_iter().map(|finding| finding.what).collect())
    }

    #[test]
    fn clocks_that_are_surely_apart_are_found() {
        assert_eq!(found([0, 1010, 3]), ("3 clocks, at most 1.020 s apart".into(), vec![]), "nobody can tell");
        let apart = "the clocks of controller-1 and controller-2 are at least 60.001 s apart";
        assert_eq!(found([-60_000, 11, 3]).1, [apart]);
    }
}
