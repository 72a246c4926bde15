#!/bin/sh
# Runs rustdoc so that it describes a crate as JSON, with the hidden re-exports that keep released paths working.
#
# That format is unstable. Only rustdoc may see RUSTC_BOOTSTRAP, because build scripts would switch other code on with it.
RUSTC_BOOTSTRAP=1 exec rustdoc -Z unstable-options --output-format json --document-hidden-items --cap-lints allow "$@"
