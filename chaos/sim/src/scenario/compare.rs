//! Log comparison for the simulation: two logs are equal if they have the same lines in the same order, apart from
//! times, log indexes and the order of simultaneous lines. Those change whenever a message or an entry is added anywhere.

/// Lines at most this far apart are simultaneous: the spread of a few messages and syncs.
const SIMULTANEOUS_MS: u64 = 50;

/// Lines shown before and after the place where two logs part.
const AROUND: usize = 6;

/// One line of a log.
#[derive(Debug)]
pub(super) struct Entry {
    /// Since the script began; negative while the cluster is founded.
    pub(super) at_ms: i64,
    /// Without the time and the leading log index, and with `#` for every other index.
    pub(super) text: String,
}

impl Entry {
    /// A line without a time is compared whole, so that a damaged `log.expect` shows as a difference.
    fn parse(line: &str) -> Self {
        let timed = line.trim_start().split_once("  ");
        let timed = timed.and_then(|(time, text)| Some((time.replace('.', "").parse().ok()?, text)));
        let (at_ms, text) = timed.unwrap_or((0, line));
        let text = without_indexes(text);
        Self { at_ms, text: text.strip_prefix("#  ").unwrap_or(&text).into() }
    }

    fn is_simultaneous(&self, other: &Self) -> bool {
        self.at_ms.abs_diff(other.at_ms) <= SIMULTANEOUS_MS
    }
}

pub(super) fn entries(log: &str) -> Vec<Entry> {
    log.lines().map(Entry::parse).collect()
}

fn without_indexes(text: &str) -> String {
    let mut parts = text.split('#');
    let first = parts.next().unwrap_or_default().to_string();
    parts.fold(first, |text, part| text + "#" + part.trim_start_matches(|digit: char| digit.is_ascii_digit()))
}

/// Shows where two logs part; `None` if they are equal.
pub(super) fn difference(expect: &str, found: &str) -> Option<String> {
    let part = first_mismatch(&entries(expect), &entries(found))?;
    let mut shown = format!("the logs differ at line {}\n", part + 1);
    let mut show = |mark: &str, log: &str, from: usize, to: usize| {
        shown.extend(log.lines().take(to).skip(from).map(|line| format!("{mark}{line}\n")));
    };
    show("  ", expect, part.saturating_sub(AROUND), part);
    show("- ", expect, part, part + AROUND);
    show("+ ", found, part, part + AROUND);
    Some(shown)
}

/// Returns the position of the first line that is missing, extra or out of order.
fn first_mismatch(expect: &[Entry], found: &[Entry]) -> Option<usize> {
    // For each expected line so far, its position in `found`.
    let mut matched: Vec<usize> = Vec::new();
    for (position, line) in expect.iter().enumerate() {
        let Some(at) = (0..found.len()).find(|at| found[*at].text == line.text && !matched.contains(at)) else {
            return Some(position);
        };
        let overtaken = matched.iter().zip(expect).position(|(earlier_at, earlier)| {
            *earlier_at > at && !(earlier.is_simultaneous(line) && found[*earlier_at].is_simultaneous(&found[at]))
        });
        if overtaken.is_some() {
            return overtaken;
        }
        matched.push(at);
    }
    (0..found.len()).find(|at| !matched.contains(at))
}

#[cfg(test)]
mod tests {
    use super::*;

    const WRITTEN: [&str; 5] = [
        "  -0.200  controller-1 leads",
        "   7.314  #39  controller-2 votes: host2 unreachable",
        "   7.320  #40  controller-1 votes: host2 unreachable",
        "   7.433  #42  fence host2 decided, token #42",
        "  20.000    because: 2 of 3 hosts",
    ];

    /// Returns the number of the line at which the logs part.
    fn parts_at(found: &[&str]) -> Option<usize> {
        first_mismatch(&entries(&WRITTEN.join("\n")), &entries(&found.join("\n"))).map(|position| position + 1)
    }

    #[test]
    fn times_and_indexes_are_not_compared() {
        let [leads, second, first, _, because] = WRITTEN;
        assert_eq!(parts_at(&[leads, second, first, "  19.000  #107  fence host2 decided, token #107", because]), None);
    }

    #[test]
    fn simultaneous_lines_may_swap() {
        let [leads, second, first, fence, because] = WRITTEN;
        assert_eq!(parts_at(&[leads, first, second, fence, because]), None);
    }

    #[test]
    fn lines_that_are_apart_in_either_log_keep_their_order() {
        let [leads, second, first, fence, because] = WRITTEN;
        let early_fence = "   7.319  #40  fence host2 decided, token #40";
        assert_eq!(parts_at(&[leads, second, early_fence, first, because]), Some(3));
        let late_vote = "   7.400  #41  controller-2 votes: host2 unreachable";
        assert_eq!(parts_at(&[leads, first, late_vote, fence, because]), Some(2));
    }

    #[test]
    fn a_missing_repeated_or_changed_line_is_a_difference() {
        let [leads, second, first, fence, because] = WRITTEN;
        assert_eq!(parts_at(&[leads, second, first, because]), Some(4));
        assert_eq!(parts_at(&[leads, second, first, fence, fence, because]), Some(5));
        assert_eq!(parts_at(&[leads, second, first, fence, "  20.000    because: 1 of 3 hosts"]), Some(5));
        assert_eq!(parts_at(&[]), Some(1));
    }
}
