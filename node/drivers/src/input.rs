//! Bounded reader for files and standard input. Input past a limit is refused, never cut.
//!
//! Errors do not name the path, like those of `std::fs`; the caller adds it.

use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::path::Path;

use rustix::fs::{Mode, OFlags};

/// Reads a whole file of at most `limit` bytes. A larger regular file is refused without being read.
pub fn file_bytes(path: &Path, limit: u64) -> io::Result<Vec<u8>> {
    let file = File::open(path)?;
    let metadata = file.metadata()?;
    if metadata.is_file() && metadata.len() > limit {
        return Err(too_large(limit));
    }
    bytes(file, limit)
}

/// Opens a file without waiting for a writer if it is a named pipe, which then reads as empty.
///
/// A daemon opens its files this way, or a wrong path would block its reload and its shutdown.
pub fn open_promptly(path: &Path) -> io::Result<File> {
    let file = File::from(rustix::fs::open(path, OFlags::RDONLY | OFlags::CLOEXEC | OFlags::NONBLOCK, Mode::empty())?);
    rustix::fs::fcntl_setfl(&file, OFlags::empty())?;
    Ok(file)
}

/// Reads a whole stream of at most `limit` bytes.
pub fn bytes(source: impl Read, limit: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    source.take(limit.saturating_add(1)).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > limit { Err(too_large(limit)) } else { Ok(bytes) }
}

/// Reads a text file as [`text`] does.
pub fn file_text(path: &Path, limit: u64) -> io::Result<String> {
    decode(file_bytes(path, limit)?)
}

/// Reads UTF-8 text of at most `limit` bytes, drops a byte order mark, and turns every line ending into `\n`.
pub fn text(source: impl Read, limit: u64) -> io::Result<String> {
    decode(bytes(source, limit)?)
}

/// Reads the text of a command line argument: a file, or standard input for `-`.
pub fn argument_text(path: &Path, limit: u64) -> io::Result<String> {
    if path == Path::new("-") { text(io::stdin().lock(), limit) } else { file_text(path, limit) }
}

fn decode(bytes: Vec<u8>) -> io::Result<String> {
    let invalid = |cause: &str| io::Error::new(ErrorKind::InvalidData, format!("{cause}; save it as UTF-8 text"));
    if bytes.starts_with(b"\xff\xfe") || bytes.starts_with(b"\xfe\xff") {
        return Err(invalid("it is encoded as UTF-16"));
    }
    if bytes.contains(&0) {
        return Err(invalid("it contains NUL bytes, as UTF-16 and binary files do"));
    }
    let mut text = String::from_utf8(bytes).map_err(|error| {
        let line = error.as_bytes()[..error.utf8_error().valid_up_to()].split(|byte| *byte == b'\n').count();
        invalid(&format!("line {line} is not valid UTF-8"))
    })?;
    // Clean text is not copied, so a secret stays in the buffer that the caller wipes.
    text.drain(..text.len() - text.trim_start_matches('\u{feff}').len());
    Ok(if text.contains('\r') { text.replace("\r\n", "\n").replace('\r', "\n") } else { text })
}

fn too_large(limit: u64) -> io::Error {
    let message = format!("it is larger than the limit of {limit} bytes; check that it is the right file");
    io::Error::new(ErrorKind::FileTooLarge, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn input_past_the_limit_is_refused_even_if_it_never_ends() {
        assert_eq!(text(&b"abcd"[..], 4).unwrap(), "abcd");
        assert_eq!(text(&b"abcde"[..], 4).unwrap_err().kind(), ErrorKind::FileTooLarge);
        assert_eq!(file_text(Path::new("/dev/zero"), 4).unwrap_err().kind(), ErrorKind::FileTooLarge);
    }

    #[test]
    fn a_large_file_is_refused_by_its_size() {
        let file = tempfile::NamedTempFile::new().unwrap();
        file.as_file().set_len((1 << 32) + 1).unwrap();
        assert_eq!(file_bytes(file.path(), 1 << 32).unwrap_err().kind(), ErrorKind::FileTooLarge);
    }

    #[test]
    fn a_directory_is_named_as_such_whatever_its_size() {
        let directory = tempfile::tempdir().unwrap();
        assert_eq!(file_bytes(directory.path(), 1).unwrap_err().kind(), ErrorKind::IsADirectory);
    }

    #[test]
    fn a_named_pipe_without_a_writer_does_not_block() {
        let directory = tempfile::tempdir().unwrap();
        let pipe = directory.path().join("pipe");
        rustix::fs::mkfifoat(rustix::fs::CWD, &pipe, Mode::RUSR | Mode::WUSR).unwrap();
        assert_eq!(text(open_promptly(&pipe).unwrap(), 4).unwrap(), "");
    }

    #[test]
    fn line_endings_and_a_byte_order_mark_make_no_difference() {
        for saved in ["a\nb\n", "a\r\nb\r\n", "a\rb\r", "\u{feff}a\r\nb\n"] {
            assert_eq!(text(saved.as_bytes(), 64).unwrap(), "a\nb\n", "{saved:?}");
        }
    }

    #[test]
    fn another_encoding_is_named() {
        for (saved, cause) in [
            (&b"\xff\xfea\0"[..], "it is encoded as UTF-16"),
            (b"a\0b\0", "it contains NUL bytes, as UTF-16 and binary files do"),
            (b"a\n\xe9\n", "line 2 is not valid UTF-8"),
        ] {
            assert_eq!(text(saved, 64).unwrap_err().to_string(), format!("{cause}; save it as UTF-8 text"));
        }
    }
}
