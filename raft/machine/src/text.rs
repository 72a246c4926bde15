//! Users' text in lines for people and in commands for pasting.
//!
//! Names and reasons may hold any character. These functions keep them from starting a line of their own, from steering a
//! terminal, and from being run by a shell. `apply` stores refusals that use them, so a change of what they return needs
//! a cluster version.

use std::borrow::Cow;

use crate::id::InstanceId;

/// Returns a text with a blank in place of each line break, tab and other control character.
pub fn one_line(text: &str) -> String {
    text.replace(char::is_control, " ")
}

/// Returns a text as one argument of a shell command, in quotes if it needs them.
pub fn shell_word(text: &str) -> Cow<'_, str> {
    if is_plain_word(text) { text.into() } else { format!("'{}'", text.replace('\'', r"'\''")).into() }
}

/// Returns how a command names a guest: by its name if that needs no quotes and is no option, and otherwise by its UUID.
pub fn guest_argument(id: InstanceId, name: &str) -> String {
    if is_plain_word(name) && !name.starts_with('-') { name.into() } else { id.to_string() }
}

/// Returns whether a shell takes this for one word, and changes nothing in it.
fn is_plain_word(word: &str) -> bool {
    !word.is_empty() && word.chars().all(|letter| letter.is_ascii_alphanumeric() || "-_./:=,@%+".contains(letter))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_word_is_quoted_only_if_a_shell_would_change_it() {
        let words = ["192.0.2.1:7420", "[2001:db8::1]:7420", "/srv/Bob's files", ""];
        assert_eq!(words.map(shell_word), ["192.0.2.1:7420", "'[2001:db8::1]:7420'", r"'/srv/Bob'\''s files'", "''"]);
    }

    #[test]
    fn a_line_has_no_control_character() {
        assert_eq!(one_line("one\r\ntwo\t\u{1b}[31m\u{9b}ü"), "one  two  [31m ü");
    }
}
