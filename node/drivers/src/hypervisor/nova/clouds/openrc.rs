//! Parser for openrc files: shell scripts that set `OS_*` variables. Nothing is executed.

use super::Error;
use crate::yaml::{Map, Node};

/// Returns whether a text is such a script.
pub(super) fn is_openrc(text: &str) -> bool {
    text.lines().any(is_assignment)
}

/// Returns the variables under the names that `clouds.yaml` has for them.
pub(super) fn parse(text: &str) -> Result<Map, Error> {
    let (mut values, mut depth) = (Map::new(), 0_usize);
    for (line, number) in text.lines().map(|line| line.trim_start_matches('\u{feff}').trim()).zip(1..) {
        let refuse = |why: String| Error::Openrc { line: number, why };
        let mut words =
            line.split(|letter: char| letter.is_whitespace() || letter == ';').filter(|word| !word.is_empty());
        match words.next().unwrap_or("#") {
            first if first.starts_with('#') => {}
            "source" | "." => return Err(refuse("it reads another file".into())),
            "unset" if depth == 0 => words.filter_map(key).for_each(|name| drop(values.remove(&name))),
            _ if depth == 0 && is_assignment(line) => assign(line, &mut values).map_err(refuse)?,
            first => {
                let words: Vec<&str> = std::iter::once(first).chain(words).collect();
                if let Some((name, _)) =
                    words.iter().filter_map(|word| word.split_once('=')).find(|(name, _)| key(name).is_some())
                {
                    return Err(refuse(format!("{name} is set under a condition or by another command")));
                }
                let count = |wanted: [&str; 4]| words.iter().filter(|word| wanted.contains(word)).count();
                let opens = if first == "echo" { 0 } else { count(["if", "do", "case", "{"]) };
                depth = (depth + opens).saturating_sub(count(["fi", "done", "esac", "}"]));
            }
        }
    }
    Ok(values)
}

fn is_assignment(line: &str) -> bool {
    let line = line.trim_start_matches('\u{feff}').trim_start();
    let line = line.strip_prefix("export ").unwrap_or(line).trim_start();
    line.split_once('=').and_then(|(name, _)| key(name)).is_some()
}

fn key(variable: &str) -> Option<String> {
    let name = variable.strip_prefix("OS_")?;
    name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_').then(|| name.to_ascii_lowercase())
}

/// Takes literal values, and a copy of a variable that the file has set.
fn assign(line: &str, values: &mut Map) -> Result<(), String> {
    let words = shlex::split(line).ok_or("a quotation mark is not closed")?;
    let is_literal = is_literal(line);
    for (variable, value) in words.iter().filter_map(|word| word.split_once('=')) {
        let Some(name) = key(variable) else { continue };
        let copied = || values.get(&key(value.strip_prefix('$')?.trim_matches(['{', '}']))?).cloned();
        let value = if is_literal { Some(Node::Text(value.into())) } else { copied() };
        values.insert(name, value.ok_or_else(|| format!("only a shell can compute {variable}"))?);
    }
    Ok(())
}

/// Returns whether a shell would neither expand anything in a line nor run a second command.
fn is_literal(line: &str) -> bool {
    let (mut letters, mut quote, mut previous) = (line.chars(), None, ' ');
    while let Some(letter) = letters.next() {
        match (quote, letter) {
            (Some(open), _) if open == letter => quote = None,
            (Some('\''), _) => {}
            (_, '\\') => drop(letters.next()),
            (_, '$' | '`') | (None, ';' | '&' | '|' | '<' | '>' | '(') => return false,
            (None, '\'' | '"') => quote = Some(letter),
            (None, '#') if previous.is_whitespace() => break,
            _ => {}
        }
        previous = letter;
    }
    true
}
