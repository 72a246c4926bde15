//! The check of released Rust signatures, tried on two small crates.

use std::fs;
use std::path::Path;
use std::process::Command;

use crate::scripts::script;

/// The crate `app` re-exports what `base` defines.
const APP: &str = "pub use base::*;";

const RELEASED: &str = "
    mod inner {
        #[derive(Clone)]
        pub struct Host { pub name: String }
    }
    pub use inner::Host;
    impl Host { pub fn guests(&self, most: u32) -> Vec<String> { Vec::new() } }
    pub enum Power { On, Off(u8) }
    pub trait Driver { fn read(&self, host: &Host) -> Power; }
    pub const LIMIT: u32 = 1;
";

fn describe(base: &str, folder: &Path) {
    let run = |command: &mut Command| assert!(command.current_dir(folder).status().expect("it runs").success());
    fs::write(folder.join("base.rs"), base).expect("it can be written");
    fs::write(folder.join("app.rs"), APP).expect("it can be written");
    let library = ["--edition=2024", "--crate-type=lib"];
    run(Command::new("rustc").args(library).args(["--cap-lints=allow", "--emit=metadata", "base.rs"]));
    for source in ["base.rs", "app.rs"] {
        let rustdoc = &mut Command::new(script("rustdoc-json.sh"));
        run(rustdoc.args(library).args(["--extern=base=libbase.rmeta", "--out-dir=.", source]));
    }
}

/// Edits the released crate, and returns the lines that the check prints about that.
fn findings(edits: &[(&str, &str)], upgrade_page: &str) -> Vec<String> {
    let [released, present] = [(); 2].map(|()| tempfile::tempdir().expect("a temporary directory"));
    describe(RELEASED, released.path());
    let mut edited = RELEASED.to_string();
    for (from, to) in edits {
        assert!(edited.contains(from), "{from}");
        edited = edited.replace(from, to);
    }
    describe(&edited, present.path());
    let page = present.path().join("upgrading.md");
    fs::write(&page, upgrade_page).expect("it can be written");

    let ran = Command::new(script("signatures.py")).args([released.path(), present.path(), &page]).output();
    let ran = ran.expect("Python runs");
    let mut lines = Vec::from_iter(String::from_utf8_lossy(&ran.stdout).lines().map(String::from));
    assert!(lines.pop().is_some_and(|last| last.starts_with("signatures: ")), "{ran:?}");
    assert_eq!(ran.status.success(), !lines.iter().any(|line| line.starts_with("break: ")));
    lines
}

#[test]
#[ignore = "needs Python"]
fn moves_renames_with_a_re_export_and_new_items_break_nothing() {
    let edits = [
        ("inner", "elsewhere"),
        ("pub struct Host", "pub struct Machine"),
        ("pub use elsewhere::Host;", "pub use elsewhere::Machine; #[doc(hidden)] pub use Machine as Host;"),
        ("most: u32", "limit: u32"),
        ("u32 = 1;", "u32 = 2; pub struct New { pub field: u8 }"),
        ("-> Power; }", "-> Power; fn reset(&self) {} }"),
    ];
    assert_eq!(findings(&edits, ""), [""; 0]);
}

#[test]
#[ignore = "needs Python"]
fn an_item_that_is_gone_or_has_another_type_is_a_break() {
    for (edit, expected) in [
        (("name: String", "name: Box<str>"), "app::Host.name has another type, see base.rs:4"),
        (("most: u32", "most: u64"), "app::Host::guests has another type, see base.rs:7"),
        (("Vec<String> {", "Vec<Host> {"), "app::Host::guests has another type, see base.rs:7"),
        (("Off(u8)", "Off(u16)"), "app::Power::Off.0 has another type, see base.rs:8"),
        (("name: String", "name: String, secret: u8"), "app::Host has another type, see base.rs:4"),
        (("pub fn guests", "fn guests"), "app::Host::guests is gone"),
        (("#[derive(Clone)]", ""), "impl core::clone::Clone for app::Host is gone"),
        (
            ("-> Power; }", "-> Power; fn reset(&self); }"),
            "app::Driver::reset is new, and every implementation of its trait lacks it; give it a default",
        ),
    ] {
        assert_eq!(findings(&[edit], ""), [format!("break: {expected}")]);
    }
    assert_eq!(findings(&[("pub const", "const")], ""), ["break: app::LIMIT is gone", "break: base::LIMIT is gone"]);
}

#[test]
#[ignore = "needs Python"]
fn the_upgrade_page_must_name_each_added_field_and_variant() {
    let edits = [("name: String", "name: String, pub rack: u8"), ("On,", "On, Unknown { why: u8 },")];
    assert_eq!(findings(&edits, "`Host::rack`, `Power::Unknown`"), ["added: Host::rack", "added: Power::Unknown"]);
    assert_eq!(
        findings(&edits, "`Host::rack`"),
        ["added: Host::rack", "added: Power::Unknown", "break: upgrading.md does not name `Power::Unknown`"]
    );
}
