# promtool test rules alerts.test.yaml

rule_files:
  - alerts.yaml

evaluation_interval: 1m

tests:
  - name: a cluster that is well is silent
    interval: 1m
    input_series:
      - series: quorumfence_raft_is_leader{job="lab", instance="c1"}
        values: 1x300
      - series: quorumfence_raft_is_leader{job="lab", instance="c2"}
        values: 0x300
      - series: quorumfence_raft_voters{job="lab", instance="c1"}
        values: 3x300
      - series: quorumfence_raft_voters_answering{job="lab", instance="c1"}
        values: 3x300
      - series: quorumfence_raft_follower_lag_entries{job="lab", instance="c1", controller="controller-2"}
        values: 1000x300
      - series: quorumfence_fences_open{job="lab", instance="c1", stage="working"}
        values: 1x300
      - series: quorumfence_fences_open{job="lab", instance="c1", stage="needs_human"}
        values: 0x300
      - series: quorumfence_host_state{job="lab", instance="c1", host="host1", state="up"}
        values: 1x300
      - series: quorumfence_host_state{job="lab", instance="c1", host="host1", state="lost"}
        values: 0x300
      - series: quorumfence_bmc_reachable{job="lab", instance="c1", host="host1"}
        values: 1x300
      - series: quorumfence_bmc_reachable{job="lab", instance="c2", host="host1"}
        values: 0x300
      - series: quorumfence_armed{job="lab", instance="c1"}
        values: 1x300
      - series: quorumfence_storm_brake_closed{job="lab", instance="c1"}
        values: 0x300
      - series: quorumfence_instances_parked{job="lab", instance="c1"}
        values: 0x300
      - series: quorumfence_agent_hypervisor_answers{job="agents", instance="host1"}
        values: 1x300
      - series: quorumfence_raft_leader_changes_total{job="lab", instance="c1"}
        values: 0x290 3x10
      # The whole site called again, once.
      - series: quorumfence_verdicts_withheld_total{job="lab", instance="c1"}
        values: 0x290 900x10
      - series: quorumfence_recovery_vms{job="lab", instance="c1", result="waiting"}
        values: 0x300
      - series: quorumfence_recovery_vms{job="lab", instance="c1", result="stays"}
        values: 0x300
      - series: quorumfence_vms_unprotected{job="lab", instance="c1", reason="not_opted_in"}
        values: 9x300
      - series: quorumfence_vms_unprotected{job="lab", instance="c1", reason="maintenance"}
        values: 0x300
      - series: quorumfence_capacity_host_failures_tolerated{job="lab", instance="c1", segment="default"}
        values: 1x300
      - series: quorumfence_capacity_host_failures_wanted{job="lab", instance="c1", segment="default"}
        values: 1x300
      - series: quorumfence_placement_rules_broken{job="lab", instance="c1", strength="hard"}
        values: 0x300
      - series: quorumfence_fences_paused{job="lab", instance="c1"}
        values: 0x300
      - series: quorumfence_segment_enabled{job="lab", instance="c1", segment="default"}
        values: 1x300
      - series: quorumfence_segment_losses_allowed{job="lab", instance="c1", segment="default"}
        values: 1x300
      - series: quorumfence_boot_id_known{job="lab", instance="c1"}
        values: 1x300
      # Thirty days after the beginning of this test.
      - series: quorumfence_certificate_expiry_timestamp_seconds{job="lab", instance="c1"}
        values: 2592000x300
    promql_expr_test:
      - expr: ALERTS
        eval_time: 5h

  - name: each trouble has its alert, once it has lasted
    interval: 1m
    input_series:
      - series: quorumfence_raft_is_leader{job="lab", instance="c2"}
        values: 0x300
      - series: quorumfence_raft_voters{job="lab", instance="c1"}
        values: 3x300
      - series: quorumfence_raft_voters_answering{job="lab", instance="c1"}
        values: 2x300
      - series: quorumfence_raft_follower_lag_entries{job="lab", instance="c1", controller="controller-2"}
        values: 1001x300
      - series: quorumfence_fences_open{job="lab", instance="c1", stage="needs_human"}
        values: 1x300
      - series: quorumfence_host_state{job="lab", instance="c1", host="host1", state="lost"}
        values: 1x300
      - series: quorumfence_bmc_reachable{job="lab", instance="c1", host="host1"}
        values: 0x300
      - series: quorumfence_bmc_reachable{job="lab", instance="c1", host="host2"}
        values: 0x300
      - series: quorumfence_host_maintenance{job="lab", instance="c1", host="host2"}
        values: 1x300
      - series: quorumfence_armed{job="lab", instance="c1"}
        values: 0x300
      - series: quorumfence_storm_brake_closed{job="lab", instance="c1"}
        values: 1x300
      - series: quorumfence_instances_parked{job="lab", instance="c1"}
        values: 2x300
      - series: quorumfence_agent_hypervisor_answers{job="agents", instance="host1"}
        values: 0x300
      - series: quorumfence_certificate_expiry_timestamp_seconds{job="agents", instance="host1"}
        values: 1728000x300
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 0m
        exp_samples:
          - labels: '{alertname="QuorumfenceFenceNeedsHuman"}'
            value: 1
          - labels: '{alertname="QuorumfenceStormBrakeClosed"}'
            value: 1
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 59m
        exp_samples:
          - labels: '{alertname="QuorumfenceControllerLags"}'
            value: 1
          - labels: '{alertname="QuorumfenceFenceNeedsHuman"}'
            value: 1
          - labels: '{alertname="QuorumfenceHostLost"}'
            value: 1
          - labels: '{alertname="QuorumfenceHypervisorSilent"}'
            value: 1
          - labels: '{alertname="QuorumfenceInstancesParked"}'
            value: 1
          - labels: '{alertname="QuorumfenceNoLeader"}'
            value: 1
          - labels: '{alertname="QuorumfenceOneFailureFromLoss"}'
            value: 1
          - labels: '{alertname="QuorumfenceStormBrakeClosed"}'
            value: 1
      - expr: ALERTS{alertstate="firing", alertname=~"QuorumfenceBmcUnreachable|QuorumfenceCertExpiry|QuorumfenceDisarmed"}
        eval_time: 4h
        exp_samples:
          - labels: >-
              ALERTS{alertname="QuorumfenceBmcUnreachable", alertstate="firing", host="host1", job="lab",
              severity="warning"}
            value: 1
          - labels: >-
              ALERTS{alertname="QuorumfenceCertExpiry", alertstate="firing", instance="host1", job="agents",
              severity="warning"}
            value: 1
          - labels: ALERTS{alertname="QuorumfenceDisarmed", alertstate="firing", job="lab", severity="warning"}
            value: 1

  - name: restless leaders and instances without cover have their alerts
    interval: 1m
    input_series:
      - series: quorumfence_raft_leader_changes_total{job="lab", instance="c1"}
        values: 0+1x300
      - series: quorumfence_verdicts_withheld_total{job="lab", instance="c1"}
        values: 0+1x300
      - series: quorumfence_recovery_vms{job="lab", instance="c1", result="starting"}
        values: 1x300
      - series: quorumfence_recovery_vms{job="lab", instance="c1", result="stays"}
        values: 1x300
      - series: quorumfence_vms_unprotected{job="lab", instance="c1", reason="no_fencing_level"}
        values: 1x300
      - series: quorumfence_capacity_host_failures_tolerated{job="lab", instance="c1", segment="default"}
        values: 0x300
      - series: quorumfence_capacity_host_failures_wanted{job="lab", instance="c1", segment="default"}
        values: 1x300
      - series: quorumfence_placement_rules_broken{job="lab", instance="c1", strength="hard"}
        values: 1x300
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 4m
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 4h
        exp_samples:
          - labels: '{alertname="QuorumfenceCapacityBelowWanted"}'
            value: 1
          - labels: '{alertname="QuorumfenceHardRuleBroken"}'
            value: 1
          - labels: '{alertname="QuorumfenceCapacityNPlus1Lost"}'
            value: 1
          - labels: '{alertname="QuorumfenceControllerBehind"}'
            value: 1
          - labels: '{alertname="QuorumfenceInstancesStay"}'
            value: 1
          - labels: '{alertname="QuorumfenceLeaderChangesOften"}'
            value: 1
          - labels: '{alertname="QuorumfenceRecoverySlow"}'
            value: 1
          - labels: '{alertname="QuorumfenceUnprotectedVMs"}'
            value: 1

  - name: trouble with guests alerts, and a migration or a stopped second copy does not
    interval: 1m
    input_series:
      - series: quorumfence_guest_problems{job="lab", instance="c1", problem="runs_twice"}
        values: 0 1 0x8 1x120
      - series: quorumfence_guest_problems{job="lab", instance="c1", problem="down"}
        values: 1 1 0x8 1x120
      - series: quorumfence_guest_problems{job="lab", instance="c1", problem="pinned"}
        values: 1x130
      - series: quorumfence_guest_copies_stopped_total{job="lab", instance="c1", copy="second"}
        values: 0+1x130
      - series: quorumfence_guest_copies_stopped_total{job="lab", instance="c1", copy="only"}
        values: 0x80 1x50
      - series: quorumfence_guest_state_left_behind_total{job="lab", instance="c1"}
        values: 0x80 1x50
      - series: quorumfence_hosts_without_start_guard{job="lab", instance="c1"}
        values: 1x130
      - series: quorumfence_cloud_servers_stale{job="lab", instance="c1"}
        values: 1x130
      - series: quorumfence_cloud_credential_refused{job="lab", instance="c2"}
        values: 1x130
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 4m
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 90m
        exp_samples:
          - labels: '{alertname="QuorumfenceGuestRunsTwice"}'
            value: 1
          - labels: '{alertname="QuorumfenceGuestDown"}'
            value: 1
          - labels: '{alertname="QuorumfenceGuestAtRisk"}'
            value: 1
          - labels: '{alertname="QuorumfenceOnlyCopyStopped"}'
            value: 1
          - labels: '{alertname="QuorumfenceGuestStateLeftBehind"}'
            value: 1
          - labels: '{alertname="QuorumfenceStartGuardMissing"}'
            value: 1
          - labels: '{alertname="QuorumfenceCloudUnusable"}'
            value: 2

  - name: a planned stop raises no alert within its grace, and one after it
    interval: 1m
    input_series:
      - series: quorumfence_host_problem{job="lab", instance="c1", host="host1", problem="rebooting"}
        values: 1x14 stale
      - series: quorumfence_host_state{job="lab", instance="c1", host="host1", state="lost"}
        values: 1x30
      - series: quorumfence_host_needs_person{job="lab", instance="c1", host="host1", problem="silent"}
        values: _x15 1x15
      - series: quorumfence_host_problem{job="lab", instance="c1", host="host2", problem="agent_stopped"}
        values: 1x14 stale
      - series: quorumfence_host_needs_person{job="lab", instance="c1", host="host2", problem="silent"}
        values: _x15 1x15
      - series: quorumfence_host_problem{job="lab", instance="c1", host="host3", problem="silent"}
        values: 1x30
      - series: quorumfence_host_problem{job="lab", instance="c1", host="host3", problem="no_fencing_device"}
        values: 1x30
      - series: quorumfence_host_state{job="lab", instance="c1", host="host3", state="lost"}
        values: 1x30
      - series: quorumfence_host_maintenance{job="lab", instance="c1", host="host3"}
        values: 1x30
    promql_expr_test:
      - expr: ALERTS
        eval_time: 14m
      - expr: count by (alertname, host) (ALERTS{alertstate="firing"})
        eval_time: 21m
        exp_samples:
          - labels: '{alertname="QuorumfenceHostLost", host="host1"}'
            value: 1
          - labels: '{alertname="QuorumfenceHostSilent", host="host2"}'
            value: 1

  - name: a distrusted device alerts at once, and once for all controllers
    interval: 1m
    input_series:
      - series: quorumfence_host_problem{job="lab", instance="c1", host="host1", problem="device_distrusted"}
        values: _x2 1x2
      - series: quorumfence_host_problem{job="lab", instance="c2", host="host1", problem="device_distrusted"}
        values: _x2 1x2
    promql_expr_test:
      - expr: ALERTS
        eval_time: 1m
      - expr: count by (alertname, host) (ALERTS{alertstate="firing"})
        eval_time: 2m
        exp_samples:
          - labels: '{alertname="QuorumfenceDeviceDistrusted", host="host1"}'
            value: 1

  - name: a level without a drill alerts once there was time for one
    interval: 1m
    input_series:
      - series: quorumfence_host_problem{job="lab", instance="c1", host="host1", problem="level_unconfirmed"}
        values: 1x70
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 50m
      - expr: count by (alertname, host) (ALERTS{alertstate="firing"})
        eval_time: 65m
        exp_samples:
          - labels: '{alertname="QuorumfenceLevelUnconfirmed", host="host1"}'
            value: 1

  - name: each host problem has its alert, and a fenced host that runs has it at once
    interval: 1m
    input_series:
      - series: quorumfence_host_needs_person{job="lab", instance="c1", host="host1", problem="fenced_but_alive"}
        values: 1x300
      - series: quorumfence_host_needs_person{job="lab", instance="c1", host="host2", problem="silent"}
        values: 1x300
      - series: quorumfence_host_needs_person{job="lab", instance="c1", host="host3", problem="off"}
        values: 1x300
      - series: quorumfence_host_needs_person{job="lab", instance="c1", host="host4", problem="degraded"}
        values: 1x300
      - series: quorumfence_host_needs_person{job="lab", instance="c1", host="host5", problem="hypervisor_down"}
        values: 1x300
      - series: quorumfence_host_needs_person{job="lab", instance="c1", host="host6", problem="fenced"}
        values: 1x300
      - series: quorumfence_host_problem{job="lab", instance="c1", host="host7", problem="quarantined"}
        values: 1x300
      - series: quorumfence_host_problem{job="lab", instance="c1", host="host8", problem="no_fencing_device"}
        values: 1x300
      - series: quorumfence_host_needs_person{job="lab", instance="c1", host="host8", problem="probes_not_sent"}
        values: 1x300
      - series: quorumfence_host_needs_person{job="lab", instance="c1", host="host9", problem="probes_not_sent"}
        values: 1x300
      - series: quorumfence_host_needs_person{job="lab", instance="c1", host="host9", problem="service_failed"}
        values: 1x300
      - series: quorumfence_host_needs_person{job="lab", instance="c1", host="host9", problem="agent_crashing"}
        values: 1x300
      - series: quorumfence_host_needs_person{job="lab", instance="c1", host="host9", problem="storage_lost"}
        values: 1x300
      - series: quorumfence_host_needs_person{job="lab", instance="c1", host="host9", problem="monitor_error"}
        values: 1x300
      - series: quorumfence_fences_paused{job="lab", instance="c1"}
        values: 1x300
      - series: quorumfence_segment_enabled{job="lab", instance="c1", segment="default"}
        values: 0x300
      - series: quorumfence_segment_losses_allowed{job="lab", instance="c1", segment="default"}
        values: 0x300
      - series: quorumfence_boot_id_known{job="lab", instance="c1"}
        values: 0x300
    promql_expr_test:
      - expr: count by (alertname, host) (ALERTS{alertstate="firing"})
        eval_time: 0m
        exp_samples:
          - labels: '{alertname="QuorumfenceFencedHostAlive", host="host1"}'
            value: 1
          - labels: '{alertname="QuorumfenceHostQuarantined", host="host7"}'
            value: 1
      - expr: count by (alertname, host) (ALERTS{alertstate="firing"})
        eval_time: 4h
        exp_samples:
          - labels: '{alertname="QuorumfenceFencedHostAlive", host="host1"}'
            value: 1
          - labels: '{alertname="QuorumfenceHostSilent", host="host2"}'
            value: 1
          - labels: '{alertname="QuorumfenceHostSilent", host="host3"}'
            value: 1
          - labels: '{alertname="QuorumfenceHostDegraded", host="host4"}'
            value: 1
          - labels: '{alertname="QuorumfenceHostHypervisorDown", host="host5"}'
            value: 1
          - labels: '{alertname="QuorumfenceHostStaysFenced", host="host6"}'
            value: 1
          - labels: '{alertname="QuorumfenceHostQuarantined", host="host7"}'
            value: 1
          - labels: '{alertname="QuorumfenceHostWithoutFencingDevice", host="host8"}'
            value: 1
          - labels: '{alertname="QuorumfenceHostServiceFailed", host="host9"}'
            value: 1
          - labels: '{alertname="QuorumfenceAgentCrashing", host="host9"}'
            value: 1
          - labels: '{alertname="QuorumfenceHostStorageLost", host="host9"}'
            value: 1
          - labels: '{alertname="QuorumfenceMonitorError", host="host9"}'
            value: 1
          - labels: '{alertname="QuorumfenceProbesNotSent"}'
            value: 1
          - labels: '{alertname="QuorumfenceFencePaused"}'
            value: 1
          - labels: '{alertname="QuorumfenceSegmentOff"}'
            value: 1
          - labels: '{alertname="QuorumfenceSegmentAtMinimumHealthy"}'
            value: 1
          - labels: '{alertname="QuorumfenceBootIdUnknown"}'
            value: 1

  - name: a notification target that keeps failing alerts, and one failed attempt does not
    interval: 1m
    input_series:
      - series: quorumfence_notify_target_failing{job="lab", instance="c1", target="pager"}
        values: 1x20
      - series: quorumfence_notify_target_failing{job="lab", instance="c1", target="chat"}
        values: 0x14 1 0x5
    promql_expr_test:
      - expr: count by (alertname, target) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - labels: '{alertname="QuorumfenceNotificationsFail", target="pager"}'
            value: 1

  - name: a finding alerts unless it is accepted or a note, and so does an assessment that stands still
    interval: 1m
    input_series:
      - series: quorumfence_findings{job="lab", instance="c1", code="not_enrolled", state="needs_person"}
        values: 8x20
      - series: quorumfence_findings{job="lab", instance="c1", code="pinned", state="accepted"}
        values: 1x20
      - series: quorumfence_findings{job="lab", instance="c1", code="no_outlets", state="note"}
        values: 8x20
      - series: quorumfence_protection_age_seconds{job="lab", instance="c1"}
        values: 0+60x20
      - series: quorumfence_protection_age_seconds{job="lab", instance="c2"}
        values: 3x20
    promql_expr_test:
      - expr: count by (alertname, code, instance) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - labels: '{alertname="QuorumfenceNeedsPerson", code="not_enrolled"}'
            value: 1
          - labels: '{alertname="QuorumfenceAssessmentStale", instance="c1"}'
            value: 1
