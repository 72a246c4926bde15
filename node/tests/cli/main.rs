//! The command line from outside: the real binary, real controllers on loopback, exact words and exit codes.

mod alerts;
mod auditing;
mod backup;
mod bmc;
mod certificates;
mod doctoring;
mod enrolling;
mod founding;
mod joining;
mod lab;
mod manual;
mod measuring;
mod members;
mod open_metrics;
mod operating;
mod probing;
mod recovering;
mod reloading;
mod roles;
mod seen;
mod service;
mod store;
mod terminal;
mod upgrading;
mod watching;
