//! The public items that release 0.2.0 introduced, by their paths in it.

exist! { quorumfence_node::cli::listing: WatchArgs TableArgs }
exist! { quorumfence_machine::inventory: differs listed_in contradict }
exist! { quorumfence_raft: AppliedEntry ApplyObserver EntryContent ParseLinkError Failpoint UnknownFailpoint }
exist! { quorumfence_raft::offline: StorePaths StoreReport StoredVote DamageImpact RestorePosition }
exist! { quorumfence_raft::offline::restore: RestoreError Restoration RestorePosition restore }
exist! { quorumfence_raft::offline::survivor: survivor }
exist! { quorumfence_proto::convert: label label_message }
exist! { quorumfence_drivers::calendar: parse_time }
exist! { quorumfence_drivers::fencing: DRIVERS Driver Registration LocalSettings Discovery DeviceError ConfigError
DeviceConfig with_port }
exist! { quorumfence_drivers::fencing::agent: AGENT_OPTION Agent allowed_program check_option_name is_secret_option }
exist! { quorumfence_drivers::fencing::conformance: ImpairedBench Impairment all_with_impairments
a_machine_is_switched_on_under_a_permit impairments_change_no_answer }
exist! { quorumfence_drivers::fencing::identity: is_placeholder }
exist! { quorumfence_drivers::fencing::ipmi: SUITE_OPTION Privilege }
exist! { quorumfence_drivers::fencing::redfish: Redfish Session }
exist! { quorumfence_drivers::fencing::sequence: OffStep ensure_on }
exist! { quorumfence_drivers::hypervisor::conformance: a_definition_that_only_the_schema_forbids_is_started }
exist! { quorumfence_drivers::hypervisor::describe: describe one_line }
exist! { quorumfence_drivers::hypervisor::guard: REFUSAL GuardAnswer GuardFiles ANSWER_TIMEOUT Hook OVERRIDE_LIFE }
exist! { quorumfence_drivers::hypervisor::host_dependencies: HostDependency dependencies }
exist! { quorumfence_drivers::hypervisor::libvirt: Starts GuestAgents }
exist! { quorumfence_drivers::hypervisor::metadata: AUTOSTART_NAMESPACE AUTOSTART_ELEMENT Protection with_element }
exist! { quorumfence_drivers::hypervisor::mounts: Mounts }
exist! { quorumfence_drivers::hypervisor::needs: HostView Pool disk_lock }
exist! { quorumfence_drivers::hypervisor::nova::catalog: Registration }
exist! { quorumfence_drivers::hypervisor::nova::clouds: Selector Files holds_secret Tls }
exist! { quorumfence_drivers::hypervisor::nova::credential: CredentialError }
exist! { quorumfence_drivers::hypervisor::nova::diagnostics: TPM_STAYS DISKS_GIVEN_UP Diagnostics AccessCheck
ComputeHost Found Explanation LookupError }
exist! { quorumfence_drivers::hypervisor::nova::masakari: Row Segment Host }
exist! { quorumfence_drivers::hypervisor::nova::names: counterpart similar }
exist! { quorumfence_drivers::input: file_bytes open_promptly bytes file_text text argument_text }
exist! { quorumfence_drivers::lab: Latencies FactKind GuestChange Feed GuestMode ServiceMode LaboratoryMonitors SERVICE
}
exist! { quorumfence_drivers::monitor::heartbeat_files: HeartbeatFiles }
exist! { quorumfence_drivers::monitor::services: SERVICES_MAX PRESETS group process_list }
exist! { quorumfence_drivers::monitor::systemd: Systemd }
exist! { quorumfence_drivers::order: DeviceNotes CallOutcome EvacuationStatus SendDeadline GuestControl MigrationPlan
Operation StartPlan GuestProbe HeartbeatDirectory UnitControl UnitGroup UnitStatus }
exist! { quorumfence_node_core::agent: LEASE SaveControllers SaveRefusals ReadBmcAddress Setup Agent Status BACK_OFF_MAX
MISSED_ACKS_MAX GuestChecks Monitors }
exist! { quorumfence_node_core::controller: Setup Controller HostHealth Readiness DeviceCheck Shared AgentSession
Backlog newly_blocked DURATION_BUCKETS DurationHistogram EventCounters LocalCounters DryRunResult LocalState Phases
TimelineEvent TimelineKind }
exist! { quorumfence_node_core::environment: Environment AgentEnvironment Devices Probes Link LinkError request }
exist! { quorumfence_node_core::message: AgentMessage Beat ControllerMessage Controllers Ack }
exist! { quorumfence_node_pki: install_crypto NoEntropy FileError }
exist! { quorumfence_node_pki::authority: AUTHORITY_LIFE NODE_LIFE PERSON_LIFE CLOCK_SKEW_MAX REQUEST_BYTES_MAX Error
Fingerprint FingerprintError Authority certificates signed_as_of }
exist! { quorumfence_node_pki::claims: CertClaims }
exist! { quorumfence_node_pki::current: CurrentIdentity }
exist! { quorumfence_node_pki::directory: Error ControllerDescription AgentDescription ControllerAddress Entry
ControllerFiles generate_cluster_key ControllerDirectory Lock AgentDirectory }
exist! { quorumfence_node_pki::directory::refusals: Error RefusalJournal }
exist! { quorumfence_node_pki::external_ca: Error read checked_certificate }
exist! { quorumfence_node_pki::file: Error Readers create replace read read_private read_pem read_private_pem
create_directory }
exist! { quorumfence_node_pki::identity: AGENT_PROTOCOL HANDSHAKE_TIMEOUT Error Peer PendingIdentity SignedCertificate
Identity IdentityFiles is_signed_by }
exist! { quorumfence_node_pki::operator: CONTEXT_VARIABLE Error Context default_path }
exist! { quorumfence_node_pki::pin: Error Pinned fetch_authority }
exist! { quorumfence_node_pki::presented: PeerCredentials }
exist! { quorumfence_node_pki::revocation: CertificateRecords PresentedCertificate Revoked RevocationCache }
exist! { quorumfence_node_pki::signer: Signer }
exist! { quorumfence_node_pki::token: Error JoinToken SecretHash }
exist! { quorumfence_node_pki::validity: RENEWAL_GRACE Validity Expired }
exist! { quorumfence_node_client: Exit Failure }
exist! { quorumfence_node_client::client: Client mutation request_id secret from_proto DELEGATION_HEADER Stub }
exist! { quorumfence_node_client::dial: NotConnected connect connect_agent is_foreign }
exist! { quorumfence_node_client::doctor: HOSTS_SHOWN Devices Severity Finding Check Diagnosis examine }
exist! { quorumfence_node_client::duration: parse millis written }
exist! { quorumfence_node_client::join: Target Admitted join request complete cluster_of controllers }
exist! { quorumfence_node_client::operation::arm: consult_doctor preview_effects first_reason }
exist! { quorumfence_node_client::operation::commit: change members }
exist! { quorumfence_node_client::operation::drain: DEFAULT_URI Drain Progress template run names }
exist! { quorumfence_node_client::operation::drain::plan: Row Status read }
exist! { quorumfence_node_client::operation::fence: Guard checked_host }
exist! { quorumfence_node_client::operation::guest: Guest }
exist! { quorumfence_node_client::operation::read: status cluster status_with_members members segments host host_record
instances instance_view status_view devices fences dry_run }
exist! { quorumfence_node_client::operation::segment: fields new_segment }
exist! { quorumfence_node_client::output: Format Printed API_VERSION document part print print_line table facts write
remark }
exist! { quorumfence_node_client::output::columns: Column Listed listing usual list }
exist! { quorumfence_node_client::output::progress: during Pause waiting Progress }
exist! { quorumfence_node_client::output::yaml: to_string }
exist! { quorumfence_node_client::renewal: RENEW_HEADER RenewalError request_certificate unknown_ca_advice }
exist! { quorumfence_node_client::view: Change print_change print_step required_field age dash instant }
exist! { quorumfence_node_client::view::arming: Preview EffectView }
exist! { quorumfence_node_client::view::authority: AuthorityView facts }
exist! { quorumfence_node_client::view::certificate: CertificateView views holder }
exist! { quorumfence_node_client::view::controller: ControllerView Answers leads }
exist! { quorumfence_node_client::view::device: DeviceView DrillView name answer cautions risk_of_leaving }
exist! { quorumfence_node_client::view::dry_run: DryRunReport text }
exist! { quorumfence_node_client::view::event: EventView }
exist! { quorumfence_node_client::view::event_filter: EventType EventStatus EventFilter time instance_of hosts_of
type_of status_of }
exist! { quorumfence_node_client::view::explanation: Explained text }
exist! { quorumfence_node_client::view::fence: FenceView ProofView PermitView }
exist! { quorumfence_node_client::view::fence_test: Tested }
exist! { quorumfence_node_client::view::forecast: RecoveryForecast }
exist! { quorumfence_node_client::view::host: HostView ProbeView BoundsView ReadinessView LevelView DeviceView VoteView
threshold host_facts }
exist! { quorumfence_node_client::view::host_details: HostDetails OwnedView text }
exist! { quorumfence_node_client::view::instance: InstanceView RecoveryView state instance_facts }
exist! { quorumfence_node_client::view::integration: ApiTokenView NotifyTargetView }
exist! { quorumfence_node_client::view::join_token: JoinTokenView Created token }
exist! { quorumfence_node_client::view::location: LocationView }
exist! { quorumfence_node_client::view::member: MemberView }
exist! { quorumfence_node_client::view::power: Reading readings }
exist! { quorumfence_node_client::view::problem: HostProblemView HostProblemGroupView span named }
exist! { quorumfence_node_client::view::segment: INHERITABLE SegmentView RecoveryRulesView }
exist! { quorumfence_node_client::view::settings: SettingsView settings_facts }
exist! { quorumfence_node_client::view::status: StatusView HostsView ProblemView record text }
exist! { quorumfence_node_client::view::targets: TargetsView }
exist! { quorumfence_node_client::view::what_if: LossView FateView message text }
exist! { quorumfence_node_server::agent_protocol::client: TlsLink }
exist! { quorumfence_node_server::agent_protocol::codec: Frames }
exist! { quorumfence_node_server::agent_protocol::message: agent_to_wire agent_from_wire controller_to_wire
controller_from_wire }
exist! { quorumfence_node_server::api::grpc: GrpcServices }
exist! { quorumfence_node_server::api::health: Check Monitored routes }
exist! { quorumfence_node_server::api::masakari: AppState Authenticators routes }
exist! { quorumfence_node_server::api::masakari::certificates: ClientCertificate }
exist! { quorumfence_node_server::api::masakari::keystone: Keystone }
exist! { quorumfence_node_server::api::masakari::tokens: Error Tokens }
exist! { quorumfence_node_server::api::web: Backend Credential }
exist! { quorumfence_node_server::api::web::playground: Fault FaultRequest Playground }
exist! { quorumfence_node_server::config: FILE_BYTES_MAX File check_address is_unspecified Agent BMC_ADDRESS_FILE
BOOT_ID_FILE CERTIFICATE_LIFE_SECONDS_MIN Controller Profile Error Location OpenStack }
exist! { quorumfence_node_server::config::layers: KeyLocations read text }
exist! { quorumfence_node_server::config::openstack: OpenStack Error }
exist! { quorumfence_node_server::config::reload: differences }
exist! { quorumfence_node_server::daemon::agent: Error Running start boot }
exist! { quorumfence_node_server::daemon::controller: Error DaemonEnvironment Running start start_release start_with
place place_in replica_identity has_run has_opened }
exist! { quorumfence_node_server::daemon::process: forbid_core_dumps raise_file_limit }
exist! { quorumfence_node_server::net::connection_limiter: UNAUTHENTICATED_REQUESTS_MAX }
exist! { quorumfence_node_server::production: Production SealedDevices HostHypervisor NetworkProbes }
exist! { quorumfence_node_server::service: view Caller User Error AgentNode Node }
exist! { quorumfence_node_server::service::api_tokens: hash create list revoke }
exist! { quorumfence_node_server::service::arming: arm disarm disarm_for }
exist! { quorumfence_node_server::service::audit: list }
exist! { quorumfence_node_server::service::authority: show rotate retire }
exist! { quorumfence_node_server::service::backup: take }
exist! { quorumfence_node_server::service::certificates: list end }
exist! { quorumfence_node_server::service::diagnostics: collect }
exist! { quorumfence_node_server::service::dry_run: run }
exist! { quorumfence_node_server::service::enrolment: enrol change_login differences }
exist! { quorumfence_node_server::service::enrolment::devices: edit select }
exist! { quorumfence_node_server::service::enrolment::site: plan apply }
exist! { quorumfence_node_server::service::events: list }
exist! { quorumfence_node_server::service::explain: show }
exist! { quorumfence_node_server::service::fences: list test }
exist! { quorumfence_node_server::service::hosts: list show }
exist! { quorumfence_node_server::service::instances: list show act forget export targets drain_plan }
exist! { quorumfence_node_server::service::join: JoinLimiter authority join }
exist! { quorumfence_node_server::service::lifecycle: act set_maintenance confirm_dead release place reserve }
exist! { quorumfence_node_server::service::logins: Logins link }
exist! { quorumfence_node_server::service::members: list add promote demote replace transfer remove }
exist! { quorumfence_node_server::service::notify_targets: set list remove test }
exist! { quorumfence_node_server::service::renewal: CurrentCertificate renew }
exist! { quorumfence_node_server::service::segments: create set_evacuation set_policy list_locations set_placement
set_recovery delete list }
exist! { quorumfence_node_server::service::settings: set }
exist! { quorumfence_node_server::service::snapshot: Snapshot }
exist! { quorumfence_node_server::service::status: show }
exist! { quorumfence_node_server::service::timing: list from_wire }
exist! { quorumfence_node_server::service::tokens: create revoke list }
exist! { quorumfence_node_server::service::upgrade: upgrade }
exist! { quorumfence_node_server::service::what_if: show }
exist! { quorumfence_node_server::telemetry: Format start start_in }
exist! { quorumfence_node_server::telemetry::apply_observer: ObserverRecord ObserverEvent SocketObserver now }
exist! { quorumfence_node_demo: run Args Lesson Guest }
exist! { quorumfence_node_demo::bench::commits: Footprint Commits Connection }
exist! { quorumfence_node_demo::bench::hosts: Size Fencing Fences Fleet ControllerLoad DetectionDelay WronglyLost }
exist! { quorumfence_node_demo::bench::hosts::worker: run }
exist! { quorumfence_node_demo::bench::load: Operation Target Load Figures }
exist! { quorumfence_node_demo::bench::process: Usage usage }
exist! { quorumfence_node_demo::cluster: ClusterSpec Cluster missing }
exist! { quorumfence_node_demo::controllers: Controllers Site }
exist! { quorumfence_node_demo::hosts: HOSTS_MAX RECORD_BYTES Error Options Rig missing Bmc GuestLine GuestRun GuestSpec
Guests Host PowerFact }
exist! { quorumfence_node_demo::hosts::bmc: Bmc }
exist! { quorumfence_node_demo::hosts::guests: GuestSpec GuestLine GuestRun Guests }
exist! { quorumfence_node_demo::hosts::host: Host PowerFact }
exist! { quorumfence_node_demo::hosts::overlap: two_at_once }
exist! { quorumfence_node_site: FILE_BYTES_MAX Options Action Item Plan Secrets }
exist! { quorumfence_node_site::export: site }
exist! { quorumfence_node_site::file: Driver List Method Name Platform Protocol Ratio Scalar SecretRef Time }
exist! { quorumfence_node_site::import: INVENTORY_BYTES_MAX Source Imported read }
