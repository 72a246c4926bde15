//! Tests that need no real cluster: seeds in the simulator, the model, reports, mutants and released paths.

mod lasting;
mod model;
mod mutants;
mod paths;
mod report;
mod stalls;
mod sweep;
