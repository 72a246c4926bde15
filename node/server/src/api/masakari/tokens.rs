//! API token authentication, from a file of names and tokens. Clients send a token as `X-Auth-Token`, as a bearer token
//! (RFC 6750), or as the password for their name (HTTP basic, RFC 7617).
//!
//! ```text
//! # NAME TOKEN [monitor]
//! ada 0f3a...
//! hosts 77c1... monitor
//! ```
//!
//! A monitor's token is stored on every hypervisor, so it only allows sending and reading notifications.

use std::fmt;
use std::path::{Path, PathBuf};

use axum::http::HeaderMap;
use axum::http::header::AUTHORIZATION;
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use quorumfence_machine::PersonId;
use quorumfence_node_pki::file;
use sha2::{Digest, Sha256};
use subtle::ConstantTimeEq;

/// Shorter tokens could be guessed; 32 hexadecimal digits are 128 bits.
const TOKEN_BYTES_MIN: usize = 32;

/// Why a file of tokens was not accepted.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// It cannot be read.
    #[error("the tokens of Masakari's clients cannot be read")]
    File(#[from] file::Error),
    /// A line is malformed.
    #[error("{}:{line}: {why}; write a name, a space and a token, which 'openssl rand -hex 32' makes", path.display())]
    Line {
        /// The file.
        path: PathBuf,
        /// The line, from 1.
        line: usize,
        /// What is wrong.
        why: String,
    },
    /// The file has no token.
    #[error(
        "{} has no token, so no client could use Masakari's API; write a name, a space and a token, which 'openssl rand -hex 32' \
         makes", path.display()
    )]
    Empty {
        /// The file.
        path: PathBuf,
    },
}

/// The accepted API tokens. Only their hashes are kept.
#[derive(Clone)]
pub struct Tokens(Vec<TokenEntry>);

/// One line of the token file.
#[derive(Clone)]
pub(super) struct TokenEntry {
    pub(super) name: PersonId,
    hash: [u8; 32],
    /// Whether it is a monitor.
    pub(super) is_monitor: bool,
}

impl Tokens {
    /// Reads a token file, which must be accessible only to its owner.
    pub fn read(path: &Path) -> Result<Self, Error> {
        let text = file::read_private(path)?;
        let mut tokens = Vec::new();
        for (line, text) in
            (1..).zip(text.lines().map(str::trim)).filter(|(_, text)| !text.is_empty() && !text.starts_with('#'))
        {
            let token = parse(text).map_err(|why| Error::Line { path: path.into(), line, why })?;
            tokens.push(token);
        }
        if tokens.is_empty() {
            return Err(Error::Empty { path: path.into() });
        }
        Ok(Self(tokens))
    }

    /// Returns the entry that matches a request's token, if any.
    pub(super) fn entry(&self, headers: &HeaderMap) -> Option<&TokenEntry> {
        let token = headers.get(super::TOKEN).map(|token| hash(token.as_bytes()));
        let token = token.or_else(|| authorization(headers, "bearer").map(|token| hash(token.as_bytes())));
        let basic = basic(headers);
        let presented = token.or_else(|| basic.as_ref().map(|(_, password)| hash(password.as_bytes())));
        // All entries are compared, so that timing reveals nothing.
        let entry = self.0.iter().fold(None, |known, entry| {
            let matches = presented.is_some_and(|presented| presented.ct_eq(&entry.hash).into());
            if matches { Some(entry) } else { known }
        });
        entry.filter(|entry| token.is_some() || basic.is_some_and(|(user, _)| user == entry.name.as_str()))
    }
}

/// Returns the user and password of HTTP basic authentication.
fn basic(headers: &HeaderMap) -> Option<(String, String)> {
    let presented = BASE64.decode(authorization(headers, "basic")?).ok()?;
    let (user, password) = str::from_utf8(&presented).ok()?.split_once(':')?;
    Some((user.into(), password.into()))
}

/// Returns the credentials in the `Authorization` header, if it uses this scheme.
fn authorization<'a>(headers: &'a HeaderMap, scheme: &str) -> Option<&'a str> {
    let (named, presented) = headers.get(AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    named.eq_ignore_ascii_case(scheme).then_some(presented.trim())
}

fn parse(text: &str) -> Result<TokenEntry, String> {
    let fields: Vec<&str> = text.split_whitespace().collect();
    let (name, token, is_monitor) = match *fields.as_slice() {
        [name, token] => (name, token, false),
        [name, token, "monitor"] => (name, token, true),
        [_, _, role] => return Err(format!("'{role}' is not a role; the only one is 'monitor'")),
        _ => return Err(format!("expected 2 or 3 fields, found {}", fields.len())),
    };
    if token.len() < TOKEN_BYTES_MIN {
        return Err(format!("the token has fewer than {TOKEN_BYTES_MIN} characters, so it could be guessed"));
    }
    let name = name.parse().map_err(|error: quorumfence_machine::ParseError| error.to_string())?;
    Ok(TokenEntry { name, hash: hash(token.as_bytes()), is_monitor })
}

pub(super) fn hash(token: &[u8]) -> [u8; 32] {
    Sha256::digest(token).into()
}

impl fmt::Debug for Tokens {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.0.iter().map(|entry| entry.name.as_str())).finish()
    }
}

#[cfg(test)]
mod tests {
    use std::fs::Permissions;
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    const TOKEN: &str = "0123456789abcdef0123456789abcdef";

    fn read(text: &str, mode: u32) -> Result<Tokens, String> {
        let folder = tempfile::tempdir().expect("a directory");
        let path = folder.path().join("tokens");
        std::fs::write(&path, text).expect("a file");
        std::fs::set_permissions(&path, Permissions::from_mode(mode)).expect("its owner may");
        let place = format!("{}", path.display());
        Tokens::read(&path).map_err(|error| error.to_string().replace(&place, "tokens"))
    }

    #[test]
    fn a_bearer_is_known_by_the_whole_token_and_by_nothing_else() {
        let other = TOKEN.replace('f', "e");
        let text = format!("# who\n\nmonitors {TOKEN} monitor\n  ada   {other}  \n");
        let tokens = read(&text, 0o600).expect("they are read");
        let entry = |token: &str| {
            let headers =
                HeaderMap::from_iter([("x-auth-token".parse().expect("a name"), token.parse().expect("a value"))]);
            tokens.entry(&headers).map(|entry| (entry.name.as_str(), entry.is_monitor))
        };
        assert_eq!(entry(TOKEN), Some(("monitors", true)));
        assert_eq!(entry(&other), Some(("ada", false)));
        assert_eq!([&TOKEN[1..], "", "monitors"].map(entry), [None; 3]);
        assert!(tokens.entry(&HeaderMap::new()).is_none());
        assert_eq!(format!("{tokens:?}"), "{\"monitors\", \"ada\"}");
    }

    #[test]
    fn a_token_is_also_the_password_of_its_name_alone() {
        let other = TOKEN.replace('f', "e");
        let tokens = read(&format!("ada {TOKEN}\nbob {other}\n"), 0o600).expect("they are read");
        let entry = |header: String| {
            let headers = HeaderMap::from_iter([(AUTHORIZATION, header.parse().expect("a value"))]);
            tokens.entry(&headers).map(|entry| entry.name.as_str())
        };
        let shows = |scheme: &str, text: &str| entry(format!("{scheme} {}", BASE64.encode(text)));
        assert_eq!(shows("Basic", &format!("ada:{TOKEN}")), Some("ada"));
        assert_eq!(shows("basic", &format!("bob:{other}")), Some("bob"));
        assert_eq!(shows("Basic", &format!("bob:{TOKEN}")), None, "it is another's");
        for text in [TOKEN, &format!("ada {TOKEN}"), "ada:", ":", ""] {
            assert_eq!(shows("Basic", text), None, "{text}");
        }
        assert_eq!([TOKEN, &TOKEN[1..]].map(|token| entry(format!("Bearer {token}"))), [Some("ada"), None]);
        assert_eq!(shows("Bearer", &format!("ada:{TOKEN}")), None);
        assert_eq!([entry(format!("Basic ada:{TOKEN}")), entry("Basic".into())], [None; 2], "it is not encoded");
    }

    #[test]
    fn a_byte_order_mark_line_endings_and_blanks_make_no_difference() {
        for saved in [
            format!("\u{feff}ada {TOKEN}\r\n"),
            format!("\u{feff}# clients\r\n \r\nada {TOKEN} \t\r\n"),
            format!("  # clients\rada {TOKEN}\r"),
        ] {
            let Tokens(entries) = read(&saved, 0o600).expect("they are read");
            let found: Vec<_> = entries.iter().map(|entry| (entry.name.as_str(), entry.hash)).collect();
            assert_eq!(found, [("ada", hash(TOKEN.as_bytes()))], "{saved:?}");
        }
    }

    #[test]
    fn a_file_that_lets_in_nobody_or_anybody_is_refused() {
        let make = "; write a name, a space and a token, which 'openssl rand -hex 32' makes";
        let refused = |text: &str| read(text, 0o600).expect_err("it is refused");
        assert_eq!(refused("\nada\n"), format!("tokens:2: expected 2 or 3 fields, found 1{make}"));
        assert_eq!(
            refused(&format!("ada {}", &TOKEN[1..])),
            format!("tokens:1: the token has fewer than 32 characters, so it could be guessed{make}")
        );
        assert_eq!(
            refused(&format!("ada {TOKEN} king")),
            format!("tokens:1: 'king' is not a role; the only one is 'monitor'{make}")
        );
        assert!(refused(&format!("Ada {TOKEN}")).starts_with("tokens:1: 'Ada' holds 'A'"));
        assert!(refused("# nobody\n").starts_with("tokens has no token"));
        assert!(read(&format!("ada {TOKEN}"), 0o640).is_err(), "others can read it");
    }
}
