//! The public items of release 0.3.0 that the lists of earlier releases lack, by their paths in it.

exist! { quorumfence_chaos: chance story }
exist! { quorumfence_chaos::fault: Impairment OperatorAction PlacementDeed Wish ProtectionDeed }
exist! { quorumfence_chaos::liveness: SETTLE TrueForecast forecast_tally }
exist! { quorumfence_chaos::model: ONE_HOME FENCED_IS_DEAD NO_EARLY_START NO_STALE_OFF CONSISTENT RECOVERED RETURNED
SECOND_FAULT LATE_OFF LATE_OFF_TO_NEW_BOOT LATE_START TWO_EXECUTORS TOTAL_LOSS REBOOT WITHDRAWN GOALS Scenario }
exist! { quorumfence_chaos::model::blocklist: ONE_WRITER ADMITTED_WRITES Weakening check }
exist! { quorumfence_chaos::model::lease: NEVER_ALIVE Weakening check }
exist! { quorumfence_chaos::model::verdict: Verdict }
exist! { quorumfence_chaos::mutants: Detection }
exist! { quorumfence_chaos::observation: Foretold }
exist! { quorumfence_chaos::rng: Rng Chance }
exist! { quorumfence_chaos::scenario: BLESS RULES Scenario Played Error all ClusterError INSTANCES Machine
SNAPSHOT_AFTER Scene Vm changed Ending Guests INSTANCE_MEMORY_MIB MEMORY_MIB Means Deadline Cue Prompter Story }
exist! { quorumfence_chaos::scenario::cover: REASONS PARKINGS EVENTS Shown }
exist! { quorumfence_chaos::script: Ending }
exist! { quorumfence_chaos::swarm: MEMORY_MIB INSTANCE_MEMORY_MIB Guests Means }
exist! { quorumfence_chaos::verdict: Checker }
exist! { quorumfence_chaos::world::processes::switch: Impairment }
exist! { quorumfence_chaos::world::sim: story }
exist! { quorumfence_chaos::world::sim::network: Impairment SimNetwork }
exist! { quorumfence_chaos::world::sim::scenario: Told tell }
