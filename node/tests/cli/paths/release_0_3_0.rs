//! The public items of release 0.3.0 that the lists of earlier releases lack, by their paths in it.

exist! { quorumfence_node::cli::listing: ListArgs }
exist! { quorumfence_node_client::duration: millis_or_zero Time }
exist! { quorumfence_node_client::operation: REASON_BYTES_MAX Context Outcome RequestIds canonical_text }
exist! { quorumfence_node_client::operation::access: CreateJoinToken CreateApiToken hash SSO_PREFIX revocable Revoke
RenewCertificate SetNotifyTarget RotateAuthority RotateClusterKey heartbeat_interval }
exist! { quorumfence_node_client::operation::arm: Arm Disarm }
exist! { quorumfence_node_client::operation::drain: finish }
exist! { quorumfence_node_client::operation::drain::plan: read_for }
exist! { quorumfence_node_client::operation::enrolment: Enrol Declare SetCredentials EditDevice DeviceEdit }
exist! { quorumfence_node_client::operation::fence: require_empty PowerOff PowerOn ConfirmDead Vouch }
exist! { quorumfence_node_client::operation::finding: Selection }
exist! { quorumfence_node_client::operation::guest: GuestRequest Forget }
exist! { quorumfence_node_client::operation::host: HostOperation }
exist! { quorumfence_node_client::operation::label: LabelOperation parse }
exist! { quorumfence_node_client::operation::location: LocationOperation }
exist! { quorumfence_node_client::operation::masakari_import: Known Plan }
exist! { quorumfence_node_client::operation::member: MemberOperation TransferLeader UpgradeCluster }
exist! { quorumfence_node_client::operation::migration: template Move Requested DEFAULT_URI LiveOptions }
exist! { quorumfence_node_client::operation::read: segment locations stream rules findings add_forecasts hosts
explanation }
exist! { quorumfence_node_client::operation::relocation: Restore cancel }
exist! { quorumfence_node_client::operation::rule: KINDS DEFAULT_WAIT RuleValues RuleOperation }
exist! { quorumfence_node_client::operation::segment: RulesPatch SegmentValues plain_paths SegmentOperation wait }
exist! { quorumfence_node_client::operation::settings: Setting SettingsValues SettingsPatch SetSettings differences }
exist! { quorumfence_node_client::view::cluster_key: ClusterKeyView facts }
exist! { quorumfence_node_client::view::device: objection how_to_confirm unconfirmed_levels }
exist! { quorumfence_node_client::view::enrolment: PING HEALTH OUTLET_NEEDS_LEVEL noun parts differences devices_named }
exist! { quorumfence_node_client::view::event_filter: EventTopic topic_of }
exist! { quorumfence_node_client::view::fallbacks: WatchdogView BlocklistView }
exist! { quorumfence_node_client::view::fetch: Fetch }
exist! { quorumfence_node_client::view::finding: FindingView AcceptanceView FindingGroupView state grouped }
exist! { quorumfence_node_client::view::integration: RefusalView }
exist! { quorumfence_node_client::view::protection: ProtectionView TallyView OutlookView ForecastView }
exist! { quorumfence_node_client::view::recovery_drill: RecoveryDrillView }
exist! { quorumfence_node_client::view::rule: RuleView breaking }
exist! { quorumfence_node_client::view::server: STATES ServerView ServersView stale_list state_name read }
exist! { quorumfence_node_client::view::state_copy: StateCopyView }
exist! { quorumfence_node_client::view::status: PlacementFindingView earlier_findings }
exist! { quorumfence_node_client::view::tolerance: Losses }
exist! { quorumfence_node_client::view::what_if: request }
exist! { quorumfence_node_core::environment: nonce }
exist! { quorumfence_node_core::feeder: FeederDrivers FeederService }
exist! { quorumfence_node_core::sample: Log host boot ME founding enrolment instance report }
exist! { quorumfence_node_demo::hosts::ceph: SECRET_NAME SECRET_UUID Ceph }
exist! { quorumfence_drivers::feeder: lock_memory InBandTimer MailboxFiles FeederClient FeederSocket LinuxWatchdog }
exist! { quorumfence_drivers::fencing::agent: too_slow target is_outlet off_can_mean_unknown }
exist! { quorumfence_drivers::fencing::sequence: Latency read_timed }
exist! { quorumfence_drivers::hypervisor: ties }
exist! { quorumfence_drivers::hypervisor::definition: mac_addresses }
exist! { quorumfence_drivers::hypervisor::guard: SERVER_ANSWER_TIMEOUT }
exist! { quorumfence_drivers::hypervisor::host_dependencies: Tie ties }
exist! { quorumfence_drivers::hypervisor::nova: examination }
exist! { quorumfence_drivers::hypervisor::nova::diagnostics: ENCRYPTED_STAYS Trial Examination NotTold }
exist! { quorumfence_drivers::hypervisor::nova::drain: DrainedServer ServerStep }
exist! { quorumfence_drivers::hypervisor::nova::inventory: Inventory RulesByHost ListedServer ServerStatus Lister }
exist! { quorumfence_drivers::hypervisor::nova::obstacles: Obstacle }
exist! { quorumfence_drivers::hypervisor::state_files: pack unpack StateClient }
exist! { quorumfence_drivers::hypervisor::state_files::service: StateService }
exist! { quorumfence_drivers::lab: Versions CEPH_FSID LaboratoryCeph LaboratoryFeeder }
exist! { quorumfence_drivers::names: NAMES Resolver }
exist! { quorumfence_drivers::order: OFF_IN_DOUBT Locator Whereabouts BlocklistSession Blocklists BmcTimer FeederLink
FeederRequest FeederStatus Listing MailboxContent Mailboxes TimerReading WatchdogDevice StateReader StateReading
StorageAccess }
exist! { quorumfence_drivers::secret: identity nonce_of }
exist! { quorumfence_drivers::store: Stores }
exist! { quorumfence_drivers::store::ceph: CephBlocklists BLOCKLISTED serve }
exist! { quorumfence_drivers::tls: Presented CertificateCheck client_with }
exist! { quorumfence_node_server::config: Sso }
exist! { quorumfence_node_server::daemon::feeder: run }
exist! { quorumfence_node_server::daemon::process: notify_ready }
exist! { quorumfence_node_server::sealed: SealedValue sealed_values describe_unreadable }
exist! { quorumfence_node_server::service: DeliveryFailure ReadBatcher }
exist! { quorumfence_node_server::service::cloud_access: CloudAccess }
exist! { quorumfence_node_server::service::cluster_key: show rotate fetch }
exist! { quorumfence_node_server::service::enrolment::matching: find_host }
exist! { quorumfence_node_server::service::logins: LoginLog Recorded }
exist! { quorumfence_node_server::service::placement: change list_rules restore_plan }
exist! { quorumfence_node_server::service::protection: Protection Assessor forecasts list_findings set_finding observe }
exist! { quorumfence_node_server::service::servers: list ServerCopy migrate }
exist! { quorumfence_node_server::service::tolerance: Tolerances }
exist! { quorumfence_node_server::service::warnings: Warnings }
exist! { quorumfence_node_site: Removal }
exist! { quorumfence_node_site::file: Vouch Settings CephCluster HeartbeatPlace MailboxDirectory TimeOrOff VcpuRatio
Site Location Segment Rules Defaults Host Rule Device Target }
exist! { quorumfence_node_site::import: read_matching }
exist! { quorumfence_machine: Added Agent Inventory Order Action Answer Refused Holder Stray Holding Input Output
Command Actor Change Enrolment Move Destination Parking AuthorityStage AuthorityStep SealedAuthority CertificatesEnd
Joiner Role MoreProbes PROBES_MAX AgentReport InstanceReport Evidence OffSeen Uncertainty Verdict Vote LEVELS_MAX Level
Device Driver DeviceDetails Budget Timeouts DeviceStatus Wiring Trust DrillRecord Drill DrillPhase DrillFailure
RecoveryDrill RecoveryDrillPhase EventRecord Event Fallbacks FallbackStep FallbackEvent BlocklistGoal BlocklistReading
BlocklistStage BlocklistWork Blocklisting CephClient ceph_identity Feeder FeederDuty DrilledWatchdog FeederOrders
FeederReport Grant Lease LeaseAnswer LeaseStage LeaseStanding Mailbox RENEWAL_INTERVAL WATCHDOG_TIMEOUTS WatchdogDrill
CephAccess CephFencing FencingOptions FencingPatch WatchdogFencing PRIORITY_MAX RESTARTS_MAX GuestDetails StateKind
GuestFile Resource Need HostDetails Tracking Crashes Placement Custody CustodyMode GuardTable GuestRecord Location
Ownership StartVerdict Migration GuestAction GuestEvent GuestRequest RequestResult TagChange CopySummary
STATE_COPY_BYTES_MAX StateCopy StateData StateDigest StateFileId StateRestore StateUpload NAME_BYTES_MAX ParseError
ControllerId HostId SegmentId LocationId RuleId LabelText IntegrationId JoinTokenId PersonId BootId SystemUuid
InstanceId ClusterId RequestId ApiToken TargetKind NotifyTarget RecipientProgress IntegrationChange IntegrationEvent
ORDER_LIFE IN_TRANSIT_MAX StopKind Announcement HostLife FenceOrder PowerJob PowerPhase FenceControl FenceDevices
PasswordRetry HostStep HostEvent Hold HostCondition ConditionKind PolicyField SegmentPolicy LocationPolicy Inheritable
SegmentPatch PolicyChange PolicyEvent MonitorReport GuestFault FaultKind UnitFault MonitorState UnitRestarts Failure
MonitorEvent GuestCheckTiming GuestWatch Pulse PeerReading PeerWatch STORAGE_INTERVAL Stamp Outcome Refusal Doubt Power
InstanceState LABELS_MAX Labels HostLabel GuestSize Hardware Planning PlanningPatch PlacementChange DEFAULT_URI
LiveOptions MoveState RelocatedGuest Relocation RelocationEnd RelocationKind RelocationStep PlacementRule
RULE_GUESTS_MAX RULES_MAX RuleKind RuleRecord START_WAIT_MAX StartGate StartOrder decide TIMER_INTERVAL
TIMER_STOPPED_AFTER TimerEvidence Capacity LOSSES_MAX Limit Shortfall Tolerance capacity tolerances DrainStep plan_drain
plan_move plan_restore Obstacle obstacle pinned storage_obstacle store_needs check_feasible RECONNECT_TIME VOTE_REFRESH
changed_votes failure_timeout judge judge_changes late_after outage suspects lost_host_of successors Decision Reason
Report STORAGE_SILENCE StorageEvidence WATCHED_MAX storage_witnesses ANSWER_FRESH Heartbeat HostObservation Outage
PowerReading View Loss what_if what_if_without Applied Reply Rejected Segment Platform RecoveryMethod Label Alias
EVENTS_MAX State AuthorityRecord Rotation Certificates Record RecordKey InvariantViolation Cluster Controller JoinToken
JoinTokenState NEVER_ARMED REQUESTS_MAX Rearm StoredReply Digest AgentFacts Fence Permit Proof ProofClass Stage
FORGOTTEN_MAX ForgottenGuest GuestProblem Presence ProblemKind CastVote Host HostState Maintenance Assignment Death
Instance Recovery RecoveryStage BrokenRule HEARTBEAT_INTERVAL_MAX SETTINGS_FORMAT_HELP STORM_WINDOW_MAX Settings
Evacuation EvacuationStage Evacuee ForceDownIntent Route TargetFailures Notification Settled STORES_MAX Store CephPool
NetworkDisk StoreStatus StoreReading StorageReport StoreIdentities StoreNeed SegmentStorage StartConditions
HeartbeatSetting HeartbeatStore Millis WallMillis ClusterTime span LogIndex Token Version Work FenceWork PowerWork
StartWork StopWork SurveyWork TagsWork EvacuateWork ServiceWork RestartWork WorkId NovaInstance Restore NovaState Ending
TargetAttempt Stay Notice NoticeKind Finding Restart Remedy RestartStep RestartEnding Rules ServerList PoolImages
HostServers DownServer Availability Downtime Reserve Errand ServiceStep DesiredService ServiceState ServiceChange KeyId
KeyRotation KeyStage KeyStep Resealed SealedPlace EndedLogins LoginEnd }
exist! { quorumfence_machine::protection: HostFailure Finding Outlook Forecast GuestForecast Tally Assessment Code Scope
ControllerObservation LevelCheck Observations ServerObservation describe_check Acceptance FindingChange FindingEvent
FindingRecord LossPlans assess assess_loss plan_losses }
exist! { quorumfence_proto: CONTROL_MESSAGE_BYTES_MAX CLUSTER_REPLY_BYTES_MAX JOIN_MESSAGE_BYTES_MAX
RAFT_MESSAGE_BYTES_MAX COMMAND_BYTES_MAX SNAPSHOT_CHUNK_BYTES SNAPSHOT_FORMAT BACKUP_FORMAT AGENT_LEASE }
exist! { quorumfence_proto::convert: key_id }
exist! { quorumfence_proto::status: with_field field }
