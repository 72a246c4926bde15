//! The public items that release 0.1.0 introduced, by their paths in it.

exist! { quorumfence_node::agent: LEASE Found Keep Setup Agent Status Ack AgentMessage Beat ControllerMessage
Controllers }
exist! { quorumfence_node::api: Node AgentNode }
exist! { quorumfence_node::api::grpc: Faces }
exist! { quorumfence_node::api::health: Check Watched routes }
exist! { quorumfence_node::api::masakari: Desk Doors routes }
exist! { quorumfence_node::api::masakari::certificates: ClientCertificate }
exist! { quorumfence_node::api::masakari::keystone: Keystone }
exist! { quorumfence_node::api::masakari::tokens: Error Tokens }
exist! { quorumfence_node::api::rounds: Rounds }
exist! { quorumfence_node::bench::commits: Traces Commits Line }
exist! { quorumfence_node::bench::hosts: Size Fencing Fences Fleet Borne Missed WronglyLost }
exist! { quorumfence_node::bench::hosts::crew: obey }
exist! { quorumfence_node::bench::load: Asked Subject Load Figures }
exist! { quorumfence_node::bench::process: Usage usage }
exist! { quorumfence_node::cli: Cli Globals main Exit Failure }
exist! { quorumfence_node::cli::client: Client mutation request_id understood }
exist! { quorumfence_node::cli::commands: Command }
exist! { quorumfence_node::cli::listing: Column Listed listing Look LookAtList }
exist! { quorumfence_node::cli::output: Format Printed document part print print_line table facts write }
exist! { quorumfence_node::cluster: install_crypto NoEntropy FileError }
exist! { quorumfence_node::cluster::authority: AUTHORITY_LIFE NODE_LIFE PERSON_LIFE CLOCK_SKEW_MAX REQUEST_BYTES_MAX
Error Fingerprint FingerprintError Authority certificates signed_as_of }
exist! { quorumfence_node::cluster::bearer: Bearer }
exist! { quorumfence_node::cluster::brought: Error read checked_certificate }
exist! { quorumfence_node::cluster::current: CurrentIdentity }
exist! { quorumfence_node::cluster::directory: Error ControllerDescription AgentDescription ControllerAddress Entry
ControllerFiles draw_cluster_key ControllerDirectory Lock AgentDirectory }
exist! { quorumfence_node::cluster::identity: HANDSHAKE_TIMEOUT Error Peer PendingIdentity SignedCertificate Identity
IdentityFiles is_vouched_for }
exist! { quorumfence_node::cluster::operator: CONTEXT_VARIABLE Error Context default_path }
exist! { quorumfence_node::cluster::pin: Error Pinned fetch_authority }
exist! { quorumfence_node::cluster::presented: Presented }
exist! { quorumfence_node::cluster::refusals: Error Refusals }
exist! { quorumfence_node::cluster::register: Said Shown Revoked Register }
exist! { quorumfence_node::cluster::signer: Signer }
exist! { quorumfence_node::cluster::token: Error JoinToken SecretHash }
exist! { quorumfence_node::cluster::validity: Validity Ended }
exist! { quorumfence_node::config: Error Place Profile Controller Agent check_address is_unspecified File OpenStack }
exist! { quorumfence_node::config::layers: Places read }
exist! { quorumfence_node::config::openstack: OpenStack Error }
exist! { quorumfence_node::controller: Setup Controller Glimpse Readiness Attendance Backlog Foresight Kind Moment
Phases DURATIONS Durations Noticed Tally }
exist! { quorumfence_node::demo: run Args Lesson Guest }
exist! { quorumfence_node::demo::cluster: Wanted Cluster missing }
exist! { quorumfence_node::demo::controllers: Controllers Site }
exist! { quorumfence_node::demo::hosts: HOSTS_MAX RECORD_BYTES Error Options Rig missing Bmc GuestLine GuestRun
GuestSpec Guests Host PowerFact }
exist! { quorumfence_node::demo::hosts::bmc: Bmc }
exist! { quorumfence_node::demo::hosts::guests: GuestSpec GuestLine GuestRun Guests }
exist! { quorumfence_node::demo::hosts::host: Host PowerFact }
exist! { quorumfence_node::demo::hosts::judge: two_at_once }
exist! { quorumfence_node::environment: Environment AgentEnvironment Devices Probes Link LinkError }
exist! { quorumfence_node::frames: PROTOCOL Frames }
exist! { quorumfence_node::frames::message: agent_to_wire agent_from_wire controller_to_wire controller_from_wire }
exist! { quorumfence_node::telemetry: Format start start_in }
exist! { quorumfence_node::wiring: Production SealedDevices HostHypervisor TlsLink NetworkProbes }
exist! { quorumfence_node::wiring::agent: Error Running start }
exist! { quorumfence_node::wiring::controller: Error Wired Running start start_release place place_in replica_identity
has_run has_opened }
exist! { quorumfence_node::wiring::dial: NotConnected connect open_line }
exist! { quorumfence_node::wiring::process: forbid_core_dumps raise_file_limit }
exist! { quorumfence_node::wiring::testimony: Line Said Testimony now }
exist! { quorumfence_raft: Clock SystemClock CodecError Environment CallError HandleError InitializeError
MembershipError OpenError ProposeError ReadError VoteChange Credentials CredentialsError Grpc Lane Receiver Request
Response SNAPSHOT_BYTES_MAX Sent SnapshotTransfer Transport controller_in_certificate raft_service Runtime
TokioRuntime Options Point UnknownPoint Expect Fatal Folder Identity Kv Rocks SNAPSHOTS_KEPT_MIN SnapshotFiles
Backup BackupError Follower Leadership Members Passage Replica Said Setup Status TakeError Witness Audited Link
NoLink Peer Term TooOld }
exist! { quorumfence_raft::offline: Place Error Survey Ballot Span SnapshotFile Compacted survey compact may_compact
require_own Damage Harm Beginning Restoration RestoreError restore survivor }
exist! { quorumfence_proto: DESCRIPTORS }
exist! { quorumfence_proto::codec: Codec }
exist! { quorumfence_proto::convert: Error Problem required optional list number uuid name decode_command encode_command
decode_record encode_record record_key_bytes }
exist! { quorumfence_proto::status: Detail not_leader rejected detail }
exist! { quorumfence_drivers::calendar: instant moment }
exist! { quorumfence_drivers::fencing: Device Session }
exist! { quorumfence_drivers::fencing::conformance: Bench StormyBench Obedience Order Weather all all_in_bad_weather
readings_are_the_truth a_running_machine_is_switched_off_and_proven_off a_machine_that_is_off_gets_no_order
another_machine_is_refused_and_gets_no_order an_ended_permit_orders_nothing an_accepted_order_is_no_proof
evidence_reads_and_orders_nothing closed_sessions_free_their_slots silence_is_unknown_within_the_deadline
silence_after_the_first_reading_is_unknown a_wrong_password_is_tried_once a_late_answer_is_not_taken_for_a_fresh_one
bad_weather_changes_no_answer }
exist! { quorumfence_drivers::fencing::identity: same_machine known }
exist! { quorumfence_drivers::fencing::ipmi: Bmc AccessError Session Suite }
exist! { quorumfence_drivers::fencing::sequence: OffOrder Expected OffProof IdentityCheck Moment ensure_off
read_off_twice Reading read_once }
exist! { quorumfence_drivers::hypervisor::conformance: Subject all stopping_what_is_not_there_is_stopped
a_start_is_seen_in_the_inventory a_second_start_changes_nothing a_stop_leaves_nothing_that_could_start
a_definition_of_another_instance_is_refused a_definition_that_is_no_domain_is_refused
a_definition_that_the_schema_forbids_is_refused starts_and_stops_wake_the_agent no_time_at_all_is_unknown }
exist! { quorumfence_drivers::hypervisor::definition: TAG_NAMESPACE TAG_KEY PRIORITY_MAX PRIORITY_DEFAULT
DEFINITION_BYTES_MAX Definition Tag Error TagError parse without_passwords }
exist! { quorumfence_drivers::hypervisor::libvirt: CALLS_MAX Libvirt }
exist! { quorumfence_drivers::hypervisor::nova: Nova User Source }
exist! { quorumfence_drivers::hypervisor::nova::clouds: Cloud Login Named Error }
exist! { quorumfence_drivers::hypervisor::nova::credential: Credential NotMade }
exist! { quorumfence_drivers::hypervisor::nova::examination: TPM_STAYS DISKS_GIVEN_UP Examination Trial ComputeHost
Found Explanation NotTold }
exist! { quorumfence_drivers::hypervisor::nova::traffic: BOUNDS_SECONDS Traffic Requests }
exist! { quorumfence_drivers::hypervisor::ties: Tie ties }
exist! { quorumfence_drivers::lab: Laboratory Pace LaboratoryBmc Cause Fact Happening BmcMode HypervisorMode
LaboratoryHypervisor }
exist! { quorumfence_drivers::lab::remote: RemoteHypervisor serve }
exist! { quorumfence_drivers::order: FenceDevice FenceSession DeviceAccess Hypervisor Domain StartOrder Probe Called
ComputeServices Condition Consent Disks Evacuator Leave Restarter Sight }
exist! { quorumfence_drivers::secret: KEY_BYTES NONCE_BYTES Secret ClusterKey Purpose SecretPart SealedSecret Error }
