//! The lessons of `quorumfence demo`.

mod embedded;
mod real;
mod run;
