# Alerts of a Quorumfence cluster, for Prometheus. One scrape job holds one cluster's controllers.
#
# Every controller reports the replicated values, so the rules take their maximum. A controller that cannot be scraped
# is not covered: add your own alert on `up`.

groups:
  - name: quorumfence
    rules:
      - alert: QuorumfenceNoLeader
        expr: max by (job) (quorumfence_raft_is_leader) == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          runbook: /usr/share/doc/quorumfence/deploy/docs/findings.md#quorumfencenoleader
          summary: The cluster has no leader, so it cannot fence hosts or recover guests.
          action: "Start the controllers that are down, or repair their network. 'quorumfence status --local' shows what one knows."

      - alert: QuorumfenceOneFailureFromLoss
        expr: min by (job) (quorumfence_raft_voters_answering - floor(quorumfence_raft_voters / 2)) <= 1
        for: 5m
        labels:
          severity: warning
        annotations:
          runbook: /usr/share/doc/quorumfence/deploy/docs/findings.md#quorumfenceonefailurefromloss
          summary: One more controller failure will lose the quorum and stop all fencing.
          action: "Start or replace the silent voter. Until then, restart no other controller."

      - alert: QuorumfenceControllerLags
        expr: max by (job, controller) (quorumfence_raft_follower_lag_entries) > 1000
        for: 5m
        labels:
          severity: warning
        annotations:
          runbook: /usr/share/doc/quorumfence/deploy/docs/findings.md#quorumfencecontrollerlags
          summary: "{{ $labels.controller }} is {{ $value }} log entries behind; it cannot replace one that fails."
          action: "Check its process, disk and network latency."

      - alert: QuorumfenceFenceNeedsHuman
        expr: max by (job) (quorumfence_fences_open{stage="needs_human"}) > 0
        labels:
          severity: critical
        annotations:
          runbook: /usr/share/doc/quorumfence/deploy/docs/findings.md#quorumfencefenceneedshuman
          summary: A dead host cannot be proven off, so its guests stay down.
          action: "Find it with 'quorumfence fence status', and repair its device. Or cut its power, and only then run 'quorumfence host confirm-dead HOST --reason TEXT'."

      - alert: QuorumfenceHostLost
        expr: >-
          max by (job, host) (quorumfence_host_state{state="lost"}) == 1
          unless on (job, host) quorumfence_host_problem{problem=~"rebooting|agent_stopped"}
          unless on (job, host) quorumfence_host_maintenance
        for: 5m
        labels:
          severity: critical
        annotations:
          runbook: /usr/share/doc/quorumfence/deploy/docs/findings.md#quorumfencehostlost
          summary: "Host {{ $labels.host }} was voted dead, but its fence is blocked."
          action: "Run 'quorumfence explain host {{ $labels.host }}'. If many are lost, suspect the network."

      - alert: QuorumfenceFencedHostAlive
        expr: max by (job, host) (quorumfence_host_needs_person{problem="fenced_but_alive"})
        labels:
          severity: critical
        annotations:
          runbook: /usr/share/doc/quorumfence/deploy/docs/findings.md#quorumfencefencedhostalive
          summary: "Host {{ $labels.host }} was declared fenced but is running; its guests may be running twice."
          action: "Cut its power now, then check the disks of its guests."

      # A host that is lost raises QuorumfenceHostLost instead.
      - alert: QuorumfenceHostSilent
        expr: >-
          max by (job, host) (quorumfence_host_needs_person{problem=~"silent|off"})
          unless on (job, host) quorumfence_host_state{state="lost"} == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          runbook: /usr/share/doc/quorumfence/deploy/docs/findings.md#quorumfencehostsilent
          summary: "Host {{ $labels.host }} is silent or off, and the cluster will not recover its guests by itself."
          action: "Run 'quorumfence explain host {{ $labels.host }}'."

      - alert: QuorumfenceHostDegraded
        expr: max by (job, host) (quorumfence_host_needs_person{problem="degraded"})
        for: 2m
        labels:
          severity: critical
        annotations:
          runbook: /usr/share/doc/quorumfence/deploy/docs/findings.md#quorumfencehostdegraded
          summary: "Host {{ $labels.host }} is running but its agent does not report; its guests may be hung."
          action: "Restart its agent. If the host hangs, run 'quorumfence host fence {{ $labels.host }} --reason TEXT'."

      - alert: QuorumfenceHostHypervisorDown
        expr: max by (job, host) (quorumfence_host_needs_person{problem="hypervisor_down"})
        for: 5m
        labels:
          severity: warning
        annotations:
          runbook: /usr/share/doc/quorumfence/deploy/docs/findings.md#quorumfencehosthypervisordown
          summary: "The hypervisor of host {{ $labels.host }} does not answer, so no guest is recovered there."
          action: "Look for a hung mount; otherwise restart libvirtd."

      - alert: QuorumfenceAgentCrashing
        expr: max by (job, host) (quorumfence_host_needs_person{problem="agent_crashing"})
        for: 1m
        labels:
          severity: warning
        annotations:
          runbook: /usr/share/doc/quorumfence/deploy/docs/findings.md#quorumfenceagentcrashing
          summary: "The agent of host {{ $labels.host }} keeps crashing, so no guest is recovered there."
          action: "Read 'journalctl --unit quorumfence-agent' there."

      - alert: QuorumfenceHostServiceFailed
        expr: max by (job, host) (quorumfence_host_needs_person{problem="service_failed"})
        for: 1m
        labels:
          severity: warning
        annotations:
          runbook: /usr/share/doc/quorumfence/deploy/docs/findings.md#quorumfencehostservicefailed
          summary: "A service of host {{ $labels.host }} has failed and stays down, so the host takes no guests."
          action: "Repair the unit that 'systemctl --failed' shows there."

      - alert: QuorumfenceHostStorageLost
        expr: max by (job, host) (quorumfence_host_needs_person{problem="storage_lost"})
        for: 1m
        labels:
          severity: critical
        annotations:
          runbook: /usr/share/doc/quorumfence/deploy/docs/findings.md#quorumfencehoststoragelost
          summary: "Host {{ $labels.host }} cannot use its shared storage; its guests may be stalled."
          action: "Repair the store that 'quorumfence doctor' names."

      - alert: QuorumfenceMonitorError
        expr: max by (job, host) (quorumfence_host_needs_person{problem="monitor_error"})
        for: 10m
        labels:
          severity: warning
        annotations:
          runbook: /usr/share/doc/quorumfence/deploy/docs/findings.md#quorumfencemonitorerror
          summary: "A monitor of host {{ $labels.host }} does not work as configured."
          action: "Correct what 'quorumfence doctor' names, and restart the agent."

      - alert: QuorumfenceHostStaysFenced
        expr: max by (job, host) (quorumfence_host_needs_person{problem="fenced"})
        for: 30m
        labels:
          severity: warning
        annotations:
          runbook: /usr/share/doc/quorumfence/deploy/docs/findings.md#quorumfencehoststaysfenced
          summary: "Host {{ $labels.host }} was fenced and has not rejoined."
          action: "Repair it and run 'quorumfence host power on {{ $labels.host }}', or put it in maintenance."

      - alert: QuorumfenceHostQuarantined
        expr: max by (job, host) (quorumfence_host_problem{problem="quarantined"})
        labels:
          severity: warning
        annotations:
          runbook: /usr/share/doc/quorumfence/deploy/docs/findings.md#quorumfencehostquarantined
          summary: "Host {{ $labels.host }} was lost three times in an hour, and gets guests only as a last resort."
          action: "Find the cause, then run 'quorumfence host set {{ $labels.host }} --end-quarantine'."

      - alert: QuorumfenceHostWithoutFencingDevice
        expr: >-
          max by (job, host) (quorumfence_host_problem{problem="no_fencing_device"})
          unless on (job, host) quorumfence_host_maintenance
        for: 1h
        labels:
          severity: warning
        annotations:
          runbook: /usr/share/doc/quorumfence/deploy/docs/findings.md#quorumfencehostwithoutfencingdevice
          summary: "Host {{ $labels.host }} has no fencing device; if it dies, its guests wait for a person."
          action: "Run 'quorumfence host enrol {{ $labels.host }} --bmc ADDRESS --user USER --password-file FILE'."

      - alert: QuorumfenceDeviceDistrusted
        expr: max by (job, host) (quorumfence_host_problem{problem="device_distrusted"})
        labels:
          severity: warning
        annotations:
          runbook: /usr/share/doc/quorumfence/deploy/docs/findings.md#quorumfencedevicedistrusted
          summary: "A fencing device of host {{ $labels.host }} read off while the host was running, so its level is not used."
          action: "Correct its address or outlet, then run 'quorumfence host device set {{ $labels.host }} DEVICE --trust'."

      - alert: QuorumfenceLevelUnconfirmed
        expr: max by (job, host) (quorumfence_host_problem{problem="level_unconfirmed"})
        for: 1h
        labels:
          severity: warning
        annotations:
          runbook: /usr/share/doc/quorumfence/deploy/docs/findings.md#quorumfencelevelunconfirmed
          summary: "A fencing level of host {{ $labels.host }} names no machine, and is neither drilled nor vouched for."
          action: "Drain the host, then run 'quorumfence fence drill {{ $labels.host }}'."

      - alert: QuorumfenceProbesNotSent
        expr: count by (job, instance) (quorumfence_host_needs_person{problem="probes_not_sent"})
        for: 5m
        labels:
          severity: warning
        annotations:
          runbook: /usr/share/doc/quorumfence/deploy/docs/findings.md#quorumfenceprobesnotsent
          summary: "{{ $labels.instance }} cannot send probes to {{ $value }} host(s), so it never counts them as silent."
          action: "'quorumfence doctor' names the cause."

      - alert: QuorumfenceFencePaused
        expr: max by (job) (quorumfence_fences_paused) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          runbook: /usr/share/doc/quorumfence/deploy/docs/findings.md#quorumfencefencepaused
          summary: "{{ $value }} fence(s) are paused, and have not been withdrawn."
          action: "Remove the cause that 'quorumfence fence status' names, or cancel the fence."

      - alert: QuorumfenceSegmentOff
        expr: max by (job, segment) (quorumfence_segment_enabled) == 0
        for: 4h
        labels:
          severity: warning
        annotations:
          runbook: /usr/share/doc/quorumfence/deploy/docs/findings.md#quorumfencesegmentoff
          summary: "HA has been switched off for segment {{ $labels.segment }} for four hours."
          action: "If the work is over, run 'quorumfence segment set {{ $labels.segment }} --ha on'."

      - alert: QuorumfenceSegmentAtMinimumHealthy
        expr: max by (job, segment) (quorumfence_segment_losses_allowed) == 0
        for: 1h
        labels:
          severity: warning
        annotations:
          runbook: /usr/share/doc/quorumfence/deploy/docs/findings.md#quorumfencesegmentatminimumhealthy
          summary: "Segment {{ $labels.segment }} is at its minimum healthy share; its next dead host is not recovered."
          action: "Bring a host back, or run 'quorumfence segment set {{ $labels.segment }} --minimum-healthy PERCENT'."

      - alert: QuorumfenceBootIdUnknown
        expr: quorumfence_boot_id_known == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          runbook: /usr/share/doc/quorumfence/deploy/docs/findings.md#quorumfencebootidunknown
          summary: "{{ $labels.instance }} cannot read its boot id, and may vote to power off the host that it runs on."
          action: "Let it read /proc/sys/kernel/random/boot_id (remove ProcSubset=pid from its unit), then restart it."

      - alert: QuorumfenceBmcUnreachable
        expr: max by (job, host) (quorumfence_bmc_reachable) == 0 unless on (job, host) quorumfence_host_maintenance
        for: 1h
        labels:
          severity: warning
        annotations:
          runbook: /usr/share/doc/quorumfence/deploy/docs/findings.md#quorumfencebmcunreachable
          summary: "No controller reaches the fencing devices of host {{ $labels.host }}; if it died now, it could not be fenced."
          action: "Run 'quorumfence fence test {{ $labels.host }}', and repair what fails."

      - alert: QuorumfenceDisarmed
        expr: max by (job) (quorumfence_armed) == 0
        for: 4h
        labels:
          severity: warning
        annotations:
          runbook: /usr/share/doc/quorumfence/deploy/docs/findings.md#quorumfencedisarmed
          summary: The cluster has been disarmed for four hours; dead hosts are not fenced.
          action: "If the work is over, run 'quorumfence arm --reason TEXT'."

      - alert: QuorumfenceStormBrakeClosed
        expr: max by (job) (quorumfence_storm_brake_closed) == 1
        labels:
          severity: critical
        annotations:
          runbook: /usr/share/doc/quorumfence/deploy/docs/findings.md#quorumfencestormbrakeclosed
          summary: The storm limit has tripped after too many fences; automatic power-offs are suspended.
          action: "Find the common cause, and read 'quorumfence arm --reason TEXT --dry-run' before you arm."

      - alert: QuorumfenceInstancesParked
        expr: max by (job) (quorumfence_instances_parked) > 0
        for: 5m
        labels:
          severity: critical
        annotations:
          runbook: /usr/share/doc/quorumfence/deploy/docs/findings.md#quorumfenceinstancesparked
          summary: "{{ $value }} guest(s) of dead hosts are down because no host can take them."
          action: "'quorumfence instance show GUEST' says why. Make room, or bring a host back."

      - alert: QuorumfenceGuestRunsTwice
        expr: max by (job) (quorumfence_guest_problems{problem="runs_twice"}) > 0
        for: 30s
        labels:
          severity: critical
        annotations:
          runbook: /usr/share/doc/quorumfence/deploy/docs/findings.md#quorumfenceguestrunstwice
          summary: "{{ $value }} guest(s) are running on two hosts."
          action: "'quorumfence status' names the owner. Stop the other copy, and check its disks."

      - alert: QuorumfenceGuestDown
        expr: max by (job) (quorumfence_guest_problems{problem="down"}) > 0
        for: 5m
        labels:
          severity: critical
        annotations:
          runbook: /usr/share/doc/quorumfence/deploy/docs/findings.md#quorumfenceguestdown
          summary: "{{ $value }} protected guest(s) should be running and are down."
          action: "'quorumfence status' says why; 'quorumfence instance start GUEST' tries again."

      - alert: QuorumfenceGuestAtRisk
        expr: max by (job, problem) (quorumfence_guest_problems{problem=~"pinned|misconfigured"}) > 0
        for: 1h
        labels:
          severity: warning
        annotations:
          runbook: /usr/share/doc/quorumfence/deploy/docs/findings.md#quorumfenceguestatrisk
          summary: "{{ $value }} guest(s) are {{ $labels.problem }}, and may stay down if their host dies."
          action: "'quorumfence doctor' says what to change."

      - alert: QuorumfenceOnlyCopyStopped
        expr: max by (job) (increase(quorumfence_guest_copies_stopped_total{copy="only"}[1h])) > 0
        labels:
          severity: critical
        annotations:
          runbook: /usr/share/doc/quorumfence/deploy/docs/findings.md#quorumfenceonlycopystopped
          summary: "A copy of a guest was stopped while no other copy was running."
          action: "Find it with 'quorumfence event list'. Check that it runs, and that its host has the start guard."

      - alert: QuorumfenceGuestStateLeftBehind
        expr: max by (job) (increase(quorumfence_guest_state_left_behind_total[1h])) > 0
        labels:
          severity: warning
        annotations:
          runbook: /usr/share/doc/quorumfence/deploy/docs/findings.md#quorumfencegueststateleftbehind
          summary: "A guest was recovered without state that only its former host has."
          action: "'quorumfence event list' names it. Check its console for a recovery key prompt or lost boot entries."

      - alert: QuorumfenceStartGuardMissing
        expr: max by (job) (quorumfence_hosts_without_start_guard) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          runbook: /usr/share/doc/quorumfence/deploy/docs/findings.md#quorumfencestartguardmissing
          summary: "{{ $value }} host(s) could start a guest that is running elsewhere."
          action: "Install the start guard on the hosts that 'quorumfence doctor' names."

      - alert: QuorumfenceCloudUnusable
        expr: quorumfence_cloud_servers_stale == 1 or quorumfence_cloud_credential_refused == 1
        for: 10m
        labels:
          severity: warning
        annotations:
          runbook: /usr/share/doc/quorumfence/deploy/docs/findings.md#quorumfencecloudunusable
          summary: "{{ $labels.instance }} could not have Nova's servers evacuated."
          action: "Run 'quorumfence doctor openstack' on that controller."

      - alert: QuorumfenceHypervisorSilent
        expr: quorumfence_agent_hypervisor_answers == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          runbook: /usr/share/doc/quorumfence/deploy/docs/findings.md#quorumfencehypervisorsilent
          summary: "The hypervisor at {{ $labels.instance }} does not answer, so nothing can be started there."
          action: "Check libvirtd and the agent log there."

      - alert: QuorumfenceCertExpiry
        expr: quorumfence_certificate_expiry_timestamp_seconds - time() < 20 * 86400
        for: 1h
        labels:
          severity: warning
        annotations:
          runbook: /usr/share/doc/quorumfence/deploy/docs/findings.md#quorumfencecertexpiry
          summary: "The certificate of {{ $labels.instance }} was not renewed and expires soon; the node will then be unable to connect."
          action: "Read its log, and check its clock."

      - alert: QuorumfenceLeaderChangesOften
        expr: max by (job) (increase(quorumfence_raft_leader_changes_total[15m])) > 5
        for: 5m
        labels:
          severity: warning
        annotations:
          runbook: /usr/share/doc/quorumfence/deploy/docs/findings.md#quorumfenceleaderchangesoften
          summary: "The leader changes often, and each change delays the fence of a silent host."
          action: "Look for controller restarts, and slow disks or networks. Use raft_profile 'default'."

      - alert: QuorumfenceControllerBehind
        expr: increase(quorumfence_verdicts_withheld_total[5m]) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          runbook: /usr/share/doc/quorumfence/deploy/docs/findings.md#quorumfencecontrollerbehind
          summary: "{{ $labels.instance }} is overloaded and cannot tell which hosts are dead; a fence may be minutes late."
          action: "Check its CPU load, and its log for reconnecting agents."

      - alert: QuorumfenceRecoverySlow
        expr: max by (job) (sum without (result) (quorumfence_recovery_vms{result=~"waiting|starting"})) > 0
        for: 10m
        labels:
          severity: critical
        annotations:
          runbook: /usr/share/doc/quorumfence/deploy/docs/findings.md#quorumfencerecoveryslow
          summary: "Guests of dead hosts have been in recovery for ten minutes; {{ $value }} are still down."
          action: "'quorumfence explain host HOST' says what they wait for."

      - alert: QuorumfenceInstancesStay
        expr: max by (job) (quorumfence_recovery_vms{result="stays"}) > 0
        for: 5m
        labels:
          severity: critical
        annotations:
          runbook: /usr/share/doc/quorumfence/deploy/docs/findings.md#quorumfenceinstancesstay
          summary: "Nova does not move {{ $value }} server(s) of dead hosts."
          action: "'quorumfence event list' says why. Evacuate them by hand, or bring their host back."

      - alert: QuorumfenceUnprotectedVMs
        expr: max by (job, reason) (quorumfence_vms_unprotected{reason!="not_opted_in"}) > 0
        for: 4h
        labels:
          severity: warning
        annotations:
          runbook: /usr/share/doc/quorumfence/deploy/docs/findings.md#quorumfenceunprotectedvms
          summary: "{{ $value }} protected guest(s) would stay down if their host died: {{ $labels.reason }}."
          action: "Follow 'quorumfence finding list -o wide'."

      - alert: QuorumfenceCapacityNPlus1Lost
        expr: max by (job, segment) (quorumfence_capacity_host_failures_tolerated) == 0
        for: 15m
        labels:
          severity: warning
        annotations:
          runbook: /usr/share/doc/quorumfence/deploy/docs/findings.md#quorumfencecapacitynplus1lost
          summary: "Segment {{ $labels.segment }} has a host whose guests would not all find room elsewhere."
          action: "Add or repair a host, or protect fewer guests."

      - alert: QuorumfenceCapacityBelowWanted
        expr: >-
          max by (job, segment) (quorumfence_capacity_host_failures_tolerated)
          < max by (job, segment) (quorumfence_capacity_host_failures_wanted)
        for: 15m
        labels:
          severity: warning
        annotations:
          runbook: /usr/share/doc/quorumfence/deploy/docs/findings.md#quorumfencecapacitybelowwanted
          summary: "Segment {{ $labels.segment }} can lose only {{ $value }} host(s), which is fewer than it should."
          action: "Add or repair a host, or lower --tolerate."

      - alert: QuorumfenceHardRuleBroken
        expr: max by (job) (quorumfence_placement_rules_broken{strength="hard"}) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          runbook: /usr/share/doc/quorumfence/deploy/docs/findings.md#quorumfencehardrulebroken
          summary: "Running guests break {{ $value }} hard placement rule(s)."
          action: "Move a guest that 'quorumfence rule list' names."

      - alert: QuorumfenceNeedsPerson
        expr: max by (job, code) (quorumfence_findings{state="needs_person"}) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          runbook: /usr/share/doc/quorumfence/deploy/docs/findings.md#{{ $labels.code }}
          summary: "{{ $value }} finding(s) {{ $labels.code }} need a person."
          action: "Follow 'quorumfence finding list -o wide', or accept the finding."

      - alert: QuorumfenceAssessmentStale
        expr: max by (job, instance) (quorumfence_protection_age_seconds) > 120
        for: 5m
        labels:
          severity: warning
        annotations:
          runbook: /usr/share/doc/quorumfence/deploy/docs/findings.md#quorumfenceassessmentstale
          summary: "The assessment of {{ $labels.instance }} is old, so its findings may be too."
          action: "Check its log and load, then restart it. Fencing is not affected."

      - alert: QuorumfenceNotificationsFail
        expr: max by (job, target) (quorumfence_notify_target_failing) == 1
        for: 10m
        labels:
          severity: warning
        annotations:
          runbook: /usr/share/doc/quorumfence/deploy/docs/findings.md#quorumfencenotificationsfail
          summary: "Notifications do not reach the target {{ $labels.target }}."
          action: "'quorumfence notify list' says why. Messages are kept as long as their events."
