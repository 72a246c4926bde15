//! Writes what other tests keep, the frozen bytes above all, as inputs: a kind of entry is fuzzed from the day on that it is frozen.
//!
//! Its one argument is the directory that gets a folder for each target. It runs in the root of the repository.

use std::fs;
use std::path::PathBuf;

use quorumfence_fuzz::SEAM;

fn main() {
    let out = PathBuf::from(std::env::args_os().nth(1).expect("name a directory"));
    let mut number = 0;
    let mut write = |target: &str, pieces: &[(u8, &[u8])]| {
        number += 1;
        let pieces: Vec<Vec<u8>> = pieces.iter().map(|(kind, bytes)| [&[*kind], *bytes].concat()).collect();
        fs::create_dir_all(out.join(target)).expect("a directory");
        fs::write(out.join(target).join(format!("seed-{number}")), pieces.join(SEAM)).expect("it can be written");
    };
    for reader in ["agent", "controller", "definition", "token"] {
        for text in texts(&format!("node/tests/cli/mutation/corpus/{reader}"), "") {
            write("configuration", &[(reader.as_bytes()[0], text.as_bytes())]);
        }
    }
    let (entries, rows, header) = (frozen("entry_"), frozen("record_"), frozen("backup_header").concat().concat());
    entries.iter().flatten().for_each(|entry| write("protobuf", &[(b'e', entry)]));
    rows.iter().flatten().for_each(|row| write("protobuf", &[(b'r', row)]));
    // A heartbeat, and its acknowledgement, each twice on a line.
    let beat = [&[0, 0, 0, 24, 0x0a, 22, 0x0a, 20, 0x08, 7, 0x12, 16][..], &[3; 16]].concat();
    write("protobuf", &[(b'l', &beat.repeat(2))]);
    write("protobuf", &[(b'l', &[0, 0, 0, 6, 0x0a, 4, 0x0a, 2, 0x08, 7].repeat(2))]);
    let one_of_each: Vec<(u8, &[u8])> = rows.iter().map(|kind| (b'r', kind[0].as_slice())).collect();
    write("files", &[&[(b'b', header.as_slice())], one_of_each.as_slice()].concat());
    let cluster = frozen("record_cluster").concat().remove(0);
    for row in rows.iter().flat_map(|kind| kind.iter().take(8)) {
        write("files", &[(b'b', &header), (b'r', &cluster), (b'r', row)]);
    }
    write("store", &one_of_each);
    for some in entries.chunks(4) {
        write("store", &some.iter().map(|kind| (b'e', kind[0].as_slice())).collect::<Vec<_>>());
    }
    let [blank, members] = ["entry_blank", "entry_membership"].map(|name| frozen(name).concat().concat());
    // Log ids of term 7.
    let [first, last] = [0, 2].map(|index| [0x08, 7, 0x18, index]);
    write("store", &[(2, &first), (3, &first), (4, &last), (b'2', &last), (b'e', &blank), (b'e', &members)]);
}

/// Returns the files of a folder of the repository whose names begin so, by name.
fn texts(folder: &str, beginning: &str) -> Vec<String> {
    let folder = fs::read_dir(folder).expect("a folder");
    let files = folder.map(|file| file.expect("a file"));
    let files = files.filter(|file| file.file_name().to_string_lossy().starts_with(beginning));
    let mut paths: Vec<PathBuf> = files.map(|file| file.path()).collect();
    paths.sort();
    paths.iter().map(|path| fs::read_to_string(path).expect("a text")).collect()
}

/// Returns the samples of each kind whose name begins so.
fn frozen(beginning: &str) -> Vec<Vec<Vec<u8>>> {
    let unhex = |text: &str| {
        let digits: Vec<u32> = text.chars().filter_map(|letter| letter.to_digit(16)).collect();
        digits.chunks(2).map(|pair| u8::try_from(pair[0] * 16 + pair[1]).expect("two digits")).collect()
    };
    texts("proto/tests/frozen/v1", beginning).iter().map(|text| text.split("\n\n").map(unhex).collect()).collect()
}
