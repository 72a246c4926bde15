//! The harness's public items in release 0.1.0.

exist! { quorumfence_chaos::canary: Guilt }
exist! { quorumfence_chaos::chance: Chance }
exist! { quorumfence_chaos::fault: Fault Which Blow DiskTrouble Kept Place Weather HostBlow BmcTrouble HypervisorTrouble
NovaTrouble Member Hands Deed Gear Levels Error duration }
exist! { quorumfence_chaos::history: History Error }
exist! { quorumfence_chaos::invariants: Promise promises AcknowledgedStays BrakesHold FenceFirst FreshReads Once OneHome
QuorumOnly ReplicasAgree TokenOrder }
exist! { quorumfence_chaos::journal: Journal }
exist! { quorumfence_chaos::linear: Report Breach keep_and_judge judge }
exist! { quorumfence_chaos::linear::clients: Plan Workload Shim Distortion Silent run Cluster }
exist! { quorumfence_chaos::linear::clients::cluster: Cluster Error }
exist! { quorumfence_chaos::linear::history: History Record Step Object Operation Answer Error }
exist! { quorumfence_chaos::linear::once: judge GIFT }
exist! { quorumfence_chaos::linear::order: judge }
exist! { quorumfence_chaos::linear::partition: Problem Op Action Flaw partition UNSEEN }
exist! { quorumfence_chaos::linear::search: Decision Stuck step decide }
exist! { quorumfence_chaos::liveness: QUIET promises Fenced Recovered Quiet }
exist! { quorumfence_chaos::model: Bounds Beginning Protocol Checked Until check Action Seen Guard UnknownGuard Story
ControllerNumber HostNumber World }
exist! { quorumfence_chaos::mutants: VARIABLE Mutant Trial Conviction Error patches read table with_table names_in }
exist! { quorumfence_chaos::nemesis: CHAOS_MIN Sight Nemesis vocabulary }
exist! { quorumfence_chaos::observation: Observation Seen Cause Stop Request Answer }
exist! { quorumfence_chaos::report: Summary page }
exist! { quorumfence_chaos::report::timeline: Timeline Lane Group Bar State Mark Kind Order timeline }
exist! { quorumfence_chaos::script: Action Script Error Cast }
exist! { quorumfence_chaos::story: BLESS RULES Story Ending Played Error all ClusterError INSTANCE_MEMORY_MIB INSTANCES
MEMORY_MIB Machine SNAPSHOT_AFTER Scene Vm changed Cue Prompter }
exist! { quorumfence_chaos::story::cover: Shown }
exist! { quorumfence_chaos::swarm: Shape Workload Outage Profile LastBlow Kind Plan }
exist! { quorumfence_chaos::verdict: Broken Court }
exist! { quorumfence_chaos::world::hosts: GUESTS Run Logs Ended play program records KINDS_LEFT_OUT lacks never unable
Staged tell }
exist! { quorumfence_chaos::world::hosts::log: RECORD Record Damage TwoWriters read two_writers runs }
exist! { quorumfence_chaos::world::processes: Processes Opening runtime supports OPERATOR Played Wanted plan play rounds
Staging tell unable never }
exist! { quorumfence_chaos::world::processes::bmc: BmcServer Account Level IDLE_MAX SLOTS Wire }
exist! { quorumfence_chaos::world::processes::disk: Disk Trouble Survives Counts Harm }
exist! { quorumfence_chaos::world::processes::enclosure: is_inside run_inside }
exist! { quorumfence_chaos::world::processes::switch: Switch Port Device Counts Weather Namespace }
exist! { quorumfence_chaos::world::sim: Sim run host instance Ended Run play play_guilty }
exist! { quorumfence_chaos::world::sim::asides: Aside }
exist! { quorumfence_chaos::world::sim::disk: SimDisk Trouble }
exist! { quorumfence_chaos::world::sim::environment: SimEnvironment SimClock SimDevices SimProbes }
exist! { quorumfence_chaos::world::sim::network: Place Weather NetworkEvent Witness Ether SimBmc SimLink SimNova
SimTransport }
exist! { quorumfence_chaos::world::sim::runtime: Node SimRuntime Rate SimInstant }
exist! { quorumfence_chaos::world::sim::story: Told tell }
