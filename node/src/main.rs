use std::process::ExitCode;

/// With the C library's, an eighth of a busy controller's time goes into getting and freeing memory.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    quorumfence_node::cli::main()
}
