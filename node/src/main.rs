//! Entry point of the `quorumfence` binary.

use std::process::ExitCode;

/// With the C library's allocator, a busy controller spends an eighth of its time allocating and freeing.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    quorumfence_node::cli::main()
}
