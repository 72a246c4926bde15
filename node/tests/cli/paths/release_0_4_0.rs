//! The public items of release 0.4.0 that the lists of earlier releases lack, by their paths in it.

exist! { quorumfence_drivers::calendar: month }
exist! { quorumfence_drivers::feeder: free_watchdog }
exist! { quorumfence_drivers::hypervisor::correction: removed_paths }
exist! { quorumfence_drivers::hypervisor::libvirt: TargetChecker }
exist! { quorumfence_drivers::hypervisor::nova::capacity: Answers Inquirer }
exist! { quorumfence_drivers::hypervisor::nova::examination: AccessCheck Diagnostics ENCRYPTED_STAYS LookupError }
exist! { quorumfence_drivers::hypervisor::nova::inventory: ServerDetail ServerDetails }
exist! { quorumfence_drivers::hypervisor::record: Record }
exist! { quorumfence_drivers::hypervisor::ties: HostDependency dependencies }
exist! { quorumfence_drivers::lab: CephHabits CephSource LaboratoryStartChecker }
exist! { quorumfence_drivers::lab::rng: Chance Rng mix }
exist! { quorumfence_drivers::order: ImageClient StartChecker }
exist! { quorumfence_machine: Agenda AgentsWord Aggregate CanStart CephUsage Correction CutOffMove EvacuationLimits
EvacuationLimitsPatch FailureSigns FallbackEvidence GuestClients GuestNotes GuestWait IncidentCause IncidentPhase
OnByDefault PartialFailure PartialFailures PastReaction Reaction ReactionEvent ReactionOptions ReactionOrders
ReactionPatch ReactionStage ReactionStep RecordFacts RecordOrigin START_QUESTIONS_MAX SegmentStorageIndex StartAnswer
StartChecks Tour TourStep Unconfirmed UnlikeHosts UnlistedHosts Uplink WatchdogNotes Watched Watchlist }
exist! { quorumfence_machine::health: Advice AdvicePart CloudCheck ControllerChecks Finding FindingKey GuestState Health
History HostChecks Inputs Losses NAMES_SHOWN Operation ProbeFailure Remedy ServiceMismatch Subject Urgency Warning
health losses named named_of }
exist! { quorumfence_machine::health::present: Impact Outage Paragraph Party Present down_line paragraphs
recovered_lines }
exist! { quorumfence_machine::health::survival: Survival survival }
exist! { quorumfence_machine::incident: AffectedGuest GuestOutcome INCIDENTS_MAX Incident IncidentCause IncidentNews
IncidentPhase }
exist! { quorumfence_machine::protection: LinkTest PartialOutlook QuorumTests assess_partial_failure }
exist! { quorumfence_machine::protection::cloud: Candidates CloudAnswers CloudFailure CloudObservation ComputeService
ComputeStatus GroupPolicy NovaServices PortBinding ServerException ServerGroup ServerKind ServerNeeds }
exist! { quorumfence_node::cli::output: API_VERSION remark }
exist! { quorumfence_node::cli::output::columns: Column Listed list listing usual }
exist! { quorumfence_node::cli::output::progress: Pause Progress during waiting }
exist! { quorumfence_node::cli::output::yaml: to_string }
exist! { quorumfence_node::cluster::operator: controller_of_operator operator_of_machine }
exist! { quorumfence_node::environment: nonce request }
exist! { quorumfence_node::telemetry::apply_observer: ObserverEvent ObserverRecord SocketObserver now }
exist! { quorumfence_node::wiring::agent: boot }
exist! { quorumfence_node::wiring::process: notify_ready }
exist! { quorumfence_node_client: from_text rpc schema segment_options with_libvirt_options }
exist! { quorumfence_node_client::dial: RESOLVER }
exist! { quorumfence_node_client::join: find_controllers join_repeatably }
exist! { quorumfence_node_client::operation::guest: Define }
exist! { quorumfence_node_client::operation::read: incidents }
exist! { quorumfence_node_client::operation::restored: ConfirmDisks MEANING describe }
exist! { quorumfence_node_client::operation::settings: SETTINGS }
exist! { quorumfence_node_client::view::arming: SurvivalView }
exist! { quorumfence_node_client::view::downtime: DowntimeView WHAT_COUNTS csv }
exist! { quorumfence_node_client::view::finding: CauseView lead_in }
exist! { quorumfence_node_client::view::incident: AffectedGuestView IncidentEventView IncidentStage IncidentView }
exist! { quorumfence_node_client::view::present: OutageView PresentView }
exist! { quorumfence_node_client::view::what_if: PartialOutlookView }
exist! { quorumfence_node_core::agent: ReconnectBackoff }
exist! { quorumfence_node_core::controller: SelfReport add_device_facts }
exist! { quorumfence_node_core::controller::listed_servers: Hindrance Server all observe observe_in_detail }
exist! { quorumfence_node_core::feeder: FEED_INTERVAL }
exist! { quorumfence_node_demo::hosts::fleet: FEATURES Feature Fleet Guest }
exist! { quorumfence_node_pki::directory::unfinished: UnfinishedJoin discard_files finish is_interrupted }
exist! { quorumfence_node_pki::operator: controller_of_operator operator_of_machine }
exist! { quorumfence_node_pki::sample: DAY authority cluster controller expired member peer successor untidy }
exist! { quorumfence_node_server::agent_protocol::client: CONNECT_TIMEOUT }
exist! { quorumfence_node_server::daemon::controller: check_files run }
exist! { quorumfence_node_server::daemon::controller::embedded: EmbeddedController }
exist! { quorumfence_node_server::daemon::feeder: run_with }
exist! { quorumfence_node_server::service::view: Change age dash instant print_change print_step required_field }
exist! { quorumfence_node_server::service::view::arming: EffectView Preview SurvivalView }
exist! { quorumfence_node_server::service::view::authority: AuthorityView facts }
exist! { quorumfence_node_server::service::view::certificate: CertificateView holder views }
exist! { quorumfence_node_server::service::view::cluster_key: ClusterKeyView facts }
exist! { quorumfence_node_server::service::view::controller: Answers ControllerView leads }
exist! { quorumfence_node_server::service::view::device: DeviceView DrillView answer cautions how_to_confirm name
objection risk_of_leaving unconfirmed_levels }
exist! { quorumfence_node_server::service::view::downtime: DowntimeView WHAT_COUNTS csv }
exist! { quorumfence_node_server::service::view::dry_run: DryRunReport text }
exist! { quorumfence_node_server::service::view::enrolment: HEALTH OUTLET_NEEDS_LEVEL PING devices_named differences
noun parts }
exist! { quorumfence_node_server::service::view::event: EventView }
exist! { quorumfence_node_server::service::view::event_filter: EventFilter EventStatus EventTopic EventType hosts_of
instance_of status_of time topic_of type_of }
exist! { quorumfence_node_server::service::view::explanation: Explained text }
exist! { quorumfence_node_server::service::view::fallbacks: BlocklistView WatchdogView }
exist! { quorumfence_node_server::service::view::fence: FenceView PermitView ProofView }
exist! { quorumfence_node_server::service::view::fence_test: Tested }
exist! { quorumfence_node_server::service::view::fetch: Fetch }
exist! { quorumfence_node_server::service::view::finding: AcceptanceView CauseView FindingGroupView FindingView grouped
lead_in state }
exist! { quorumfence_node_server::service::view::forecast: RecoveryForecast }
exist! { quorumfence_node_server::service::view::host: BoundsView DeviceView HostView LevelView ProbeView ReadinessView
VoteView host_facts threshold }
exist! { quorumfence_node_server::service::view::host_details: HostDetails OwnedView text }
exist! { quorumfence_node_server::service::view::incident: AffectedGuestView IncidentEventView IncidentStage
IncidentView }
exist! { quorumfence_node_server::service::view::instance: InstanceView RecoveryView instance_facts state }
exist! { quorumfence_node_server::service::view::integration: ApiTokenView NotifyTargetView RefusalView }
exist! { quorumfence_node_server::service::view::join_token: Created JoinTokenView token }
exist! { quorumfence_node_server::service::view::location: LocationView }
exist! { quorumfence_node_server::service::view::member: MemberView }
exist! { quorumfence_node_server::service::view::power: Reading readings }
exist! { quorumfence_node_server::service::view::present: OutageView PresentView }
exist! { quorumfence_node_server::service::view::problem: HostProblemGroupView HostProblemView named span }
exist! { quorumfence_node_server::service::view::protection: ForecastView OutlookView ProtectionView TallyView }
exist! { quorumfence_node_server::service::view::recovery_drill: RecoveryDrillView }
exist! { quorumfence_node_server::service::view::rule: RuleView breaking }
exist! { quorumfence_node_server::service::view::segment: INHERITABLE RecoveryRulesView SegmentView }
exist! { quorumfence_node_server::service::view::server: STATES ServerView ServersView read stale_list state_name }
exist! { quorumfence_node_server::service::view::settings: SettingsView settings_facts }
exist! { quorumfence_node_server::service::view::state_copy: StateCopyView }
exist! { quorumfence_node_server::service::view::status: HostsView PlacementFindingView ProblemView StatusView
earlier_findings record text }
exist! { quorumfence_node_server::service::view::targets: TargetsView }
exist! { quorumfence_node_server::service::view::tolerance: Losses }
exist! { quorumfence_node_server::service::view::what_if: FateView LossView PartialOutlookView message request text }
exist! { quorumfence_node_site::file: FailureNames }
exist! { quorumfence_raft: Resolver StoreError }
