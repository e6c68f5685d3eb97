# Alert rules for templates/monitoring/alerts.yaml. A test checks the metric names.
# `node` is the affected node, not the reporting one: see templates/monitoring/pod-monitors.yaml.
# One alert per cause: while a node or its agent is down, alerts for its VMs and links are suppressed.
# Partitioned nodes report each other as lost, so a node whose agent still serves metrics does not count as lost.
# The template adds monitoring.clusterLabel to each `by (...)` and `on (...)`. So every aggregation needs `by`, even an empty one,
# and a rule with absent() needs a variant in fleet-rules.yaml. test/chart/fleet.test.ts checks both.
- alert: TwinrunNodeLost
  expr: >-
    (max by (node) (twinrun_node_sides{state="NotReady"}) > 0
    or count by (node) (max by (guest, node) (twinrun_component_state{component="host",state="OutOfService"}) == 1)
    unless on (node) twinrun_agent_info) unless on (node) twinrun_node_sides{state="InMaintenance"} > 0
  for: 1m
  severity: critical
  summary: "{{ $labels.node }} is lost. Affected VMs: {{ $value }}."
- alert: TwinrunGuestNotRunning
  expr: >-
    max by (namespace, name, guest, node) (twinrun_protected_vm_running) == 0
    or max by (guest) (twinrun_guest_role{role="primary"}) == 0 unless on (guest) twinrun_protected_vm_running
  for: 1m
  severity: critical
  summary: "VM {{ $labels.guest }} is not running.{{ with $labels.node }} It last ran on {{ . }}.{{ end }}"
- alert: TwinrunGuestUnprotected
  expr: >-
    max by (guest, node) (twinrun_guest_condition{type="InSync",status="True"} == 0
    and on (guest, instance) twinrun_guest_role{role="primary"} == 1)
    unless on (guest) twinrun_component_state{component=~"host|agent",state="OutOfService"} == 1
  for: 5m
  severity: warning
  summary: "VM {{ $labels.guest }} runs on {{ $labels.node }} without a standby in sync."
- alert: TwinrunQuorumUnreachable
  expr: count by (node) (twinrun_guest_condition{type="QuorumReachable",status="False"} == 1)
  for: 1m
  severity: critical
  summary: "{{ $labels.node }} cannot reach the quorum, so failover is blocked. Affected VMs: {{ $value }}."
- alert: TwinrunPairStoreDegraded
  expr: >-
    max by () (twinrun_store_redundancy{reason!="Redundant"}) == 1
    unless on () twinrun_node_sides{state=~"NotReady|InMaintenance"} > 0
  for: 5m
  severity: warning
  summary: "One more failure can stop the VMs of the two servers, or cause split brain."
- alert: TwinrunLatencyBoundExceeded
  expr: max by (guest, node) (twinrun_guest_condition{type="LatencyWithinBound",status="False"}) == 1
  for: 5m
  severity: warning
  summary: "The added latency of VM {{ $labels.guest }} on {{ $labels.node }} exceeds its limit."
- alert: TwinrunGuestHeldToShare
  expr: max by (guest, node) (avg_over_time(twinrun_link_share_used_up[10m])) > 0.5
  for: 0m
  severity: warning
  summary: "VM {{ $labels.guest }} is throttled to its share of the replication bandwidth on {{ $labels.node }}."
# The next two alerts look back one minute, so that an operator leader change does not resolve them. Latency and cause are queried
# in the summary, because as labels they would change the alert's identity.
- alert: TwinrunServiceSlow
  expr: >-
    max by (namespace, name) (max_over_time(twinrun_probe_state{state="Slow"}[1m])) == 1
    and on (namespace, name) (twinrun_protected_vm_running == 1
    unless on (guest) twinrun_component_state{component=~"host|agent",state="OutOfService"} == 1
    unless on (node) twinrun_node_sides{state=~"NotReady|InMaintenance"} > 0)
    unless on (namespace, name) twinrun_probe_state{state="Failing"} == 1
    unless on (namespace, name) (twinrun_dependency_state{kind="ProtectedVM",state=~"Slow|Failing"} == 1
    and on (namespace, name, dependency)
    label_replace(twinrun_slowdown_cause{layer="Dependency"}, "dependency", "$1", "subject", "([^ :]+).*"))
  for: 5m
  severity: warning
  summary: >-
    {{ $of := printf "{namespace=%q,name=%q}" $labels.namespace $labels.name -}}
    {{ $labels.namespace }}/{{ $labels.name }} is slow
    {{- with printf "twinrun_probe_latency_seconds%s and on (probe) twinrun_slowdown_seconds%s" $of $of | query }}:
    {{ first . | value | humanizeDuration }}
    {{- with printf "twinrun_probe_healthy_latency_seconds%s and on (probe) twinrun_slowdown_seconds%s" $of $of | query }}
    instead of {{ first . | value | humanizeDuration }}{{ end }}{{ end }}.
    {{- range printf "sort_desc(twinrun_slowdown_cause%s * ignoring (subject) group_left twinrun_slowdown_seconds%s)" $of $of | query }}
    {{ .Value | humanizeDuration }} is caused by {{ .Labels.subject }}.{{ else }} The cause is unknown.{{ end }}
- alert: TwinrunServiceFailing
  expr: >-
    max by (namespace, name) (max_over_time(twinrun_probe_state{state="Failing"}[1m])) == 1
    and on (namespace, name) (twinrun_protected_vm_running == 1
    unless on (guest) twinrun_component_state{component=~"host|agent",state="OutOfService"} == 1
    unless on (node) twinrun_node_sides{state=~"NotReady|InMaintenance"} > 0)
  for: 3m
  severity: critical
  summary: >-
    {{ $labels.namespace }}/{{ $labels.name }} is running, but its service returns errors or does not respond.
    {{- range printf "twinrun_probe_state{namespace=%q,name=%q,state='Failing'} == 1" $labels.namespace $labels.name | query | sortByLabel "probe" }}
    Probe {{ .Labels.probe }} fails.{{ end }}
- alert: TwinrunProbeWarning
  expr: >-
    max by (namespace, name, probe) (max_over_time(twinrun_probe_warning[1m])) == 1
    and on (namespace, name) twinrun_protected_vm_running == 1
  for: 5m
  severity: warning
  summary: "Probe {{ $labels.probe }} of {{ $labels.namespace }}/{{ $labels.name }} has a warning, so clients may fail."
- alert: TwinrunDiskFailed
  expr: >-
    max by (guest, node) (twinrun_guest_condition{type="DisksHealthy",status="False"}) == 1
    unless on (guest, node) twinrun_disks_disputed == 1
  for: 1m
  severity: critical
  summary: "A disk of VM {{ $labels.guest }} on {{ $labels.node }} failed."
- alert: TwinrunDisksDiffer
  expr: max by (guest) (twinrun_disks_disputed) == 1
  for: 0m
  severity: critical
  summary: "The replicas of VM {{ $labels.guest }} differ, and both are kept. To keep the primary's data, run kubectl twinrun resync NAME. To keep the standby's, run kubectl twinrun switchover NAME before that."
- alert: TwinrunStandbyDiffered
  expr: >-
    (max by (guest, node) (twinrun_faults_total{code="StandbyDiffers"})
    and on (guest) twinrun_verification_differing_bytes > 0
    or max by (guest) (twinrun_verification_differing_bytes) > 0 unless on (guest) twinrun_faults_total{code="StandbyDiffers"})
    unless on (guest) twinrun_disks_disputed == 1
  for: 0m
  severity: critical
  summary: "The standby of VM {{ $labels.guest }}{{ with $labels.node }} on {{ . }}{{ end }} differed from the primary and was repaired."
- alert: TwinrunComponentOutOfService
  expr: >-
    max by (guest, node, component) (twinrun_component_state{component!~"host|agent|link/.+|uplink/.+",state="OutOfService"}) == 1
    unless on (guest, node) twinrun_guest_condition{type="DisksHealthy",status="False"} == 1
  for: 5m
  severity: warning
  summary: "{{ $labels.component }} of {{ $labels.node }} is out of service for VM {{ $labels.guest }}."
- alert: TwinrunComponentIsolated
  expr: >-
    max by (namespace, name, node, component) (twinrun_component_isolated{component!~"host|agent|link/.+|uplink/.+"}) == 1
    or count by (node, component) (max by (namespace, name, node, component)
    (twinrun_component_isolated{component=~"host|agent|link/.+|uplink/.+"}) == 1)
  for: 0m
  severity: critical
  summary: "{{ $labels.component }} of {{ $labels.node }} failed repeatedly and is isolated until you clear the fault. Affected VMs: {{ with $labels.name }}{{ $labels.namespace }}/{{ . }}{{ else }}{{ $value }}{{ end }}."
- alert: TwinrunReplicationLinkDown
  expr: >-
    min by (instance, node, peer, link) (twinrun_node_link_up) == 0
    and on (peer) label_replace(twinrun_agent_info, "peer", "$1", "node", "(.+)")
  for: 1m
  severity: warning
  summary: "Replication link {{ $labels.link }} from {{ $labels.node }} to {{ $labels.peer }} is down."
- alert: TwinrunUplinkDown
  expr: min by (instance, node, uplink) (twinrun_node_uplink_up) == 0
  for: 1m
  severity: warning
  summary: "Uplink {{ $labels.uplink }} of {{ $labels.node }} is down: its VMs switch over."
- alert: TwinrunHardwareFailing
  expr: max by (node, part, code) (twinrun_node_hardware_fault{predicts_loss="true"}) == 1
  for: 0m
  severity: critical
  summary: "{{ $labels.part }} of {{ $labels.node }} predicts a failure ({{ $labels.code }})."
- alert: TwinrunHardwareDegraded
  expr: max by (node, part, code) (twinrun_node_hardware_fault{predicts_loss="false"}) == 1
  for: 1m
  severity: warning
  summary: "{{ $labels.part }} of {{ $labels.node }} needs attention ({{ $labels.code }})."
- alert: TwinrunTakeover
  expr: >-
    sum by (guest, node) (increase(twinrun_takeovers_total[10m])) > 0
    unless on (guest) max_over_time(twinrun_component_state{component=~"host|agent",state="OutOfService"}[10m]) == 1
  for: 1m
  severity: info
  summary: "VM {{ $labels.guest }} failed over to {{ $labels.node }} within the last ten minutes."
- alert: TwinrunRecoveryPointLate
  expr: >-
    min by (namespace, name, policy) (twinrun_recovery_point_fresh) == 0
    unless on (policy) twinrun_recovery_target_reachable == 0
    unless on (namespace, name) twinrun_recovery_superseded == 1
  for: 1m
  severity: critical
  summary: "The newest recovery point of {{ $labels.namespace }}/{{ $labels.name }} is older than the RPO of DRPolicy {{ $labels.policy }}."
- alert: TwinrunRecoveryTargetUnreachable
  expr: min by (policy) (twinrun_recovery_target_reachable) == 0
  for: 1m
  severity: critical
  summary: "The vault of DRPolicy {{ $labels.policy }} is unreachable: its VMs get no new recovery points."
- alert: TwinrunGuestSuperseded
  expr: max by (namespace, name, policy) (twinrun_recovery_superseded) == 1
  for: 0m
  severity: critical
  summary: "VM {{ $labels.namespace }}/{{ $labels.name }} was started at another site from its recovery points."
- alert: TwinrunRecoveryCopyLate
  expr: max by (site, guest) (twinrun_vault_guest_copy_late) == 1
  for: 5m
  severity: warning
  summary: "Recovery points of {{ $labels.guest }} from site {{ $labels.site }} are overdue for their S3 copy."
- alert: TwinrunVaultPointLate
  expr: max by (site, guest) (twinrun_vault_guest_late) == 1 unless on (site, guest) twinrun_vault_guest_points == 0
  for: 1m
  severity: critical
  summary: "The vault reports a missed RPO for {{ $labels.guest }} from site {{ $labels.site }}."
- alert: TwinrunRecoveryTestNotPassed
  expr: min by (site, guest) (twinrun_vault_guest_test_passed) == 0
  for: 0m
  severity: warning
  summary: "VM {{ $labels.guest }} from site {{ $labels.site }} did not pass its last recovery test."
- alert: TwinrunRecoveryPointsDamaged
  expr: max by (site, guest) (twinrun_vault_guest_damaged_points) > 0
  for: 0m
  severity: critical
  summary: "Recovery points of {{ $labels.guest }} from site {{ $labels.site }} are damaged."
- alert: TwinrunUnusualChange
  expr: max by (site, guest) (twinrun_vault_guest_unusual_change) == 1
  for: 0m
  severity: warning
  summary: "VM {{ $labels.guest }} from site {{ $labels.site }} writes far more incompressible data than usual."
- alert: TwinrunVaultMemoryLow
  expr: max by (instance) (twinrun_vault_memory_needed_bytes / twinrun_vault_memory_limit_bytes) > 0.9
  for: 5m
  severity: warning
  summary: "The vault at {{ $labels.instance }} may run out of memory: its disks need over 90 % of its limit."
- alert: TwinrunVaultFailoverUnconfirmed
  expr: max by (site, guest) (twinrun_vault_guest_failover_unconfirmed) == 1
  for: 0m
  severity: critical
  summary: "The vault may have been restored, and does not enforce the failover of {{ $labels.guest }} from site {{ $labels.site }}."
- alert: TwinrunRecoveryClockSkew
  expr: max by (site) (abs(twinrun_vault_guest_source_ahead_seconds)) > 5
  for: 1m
  severity: warning
  summary: "The clocks of site {{ $labels.site }} and of the vault differ by more than 5 s."
- alert: TwinrunEngineRestarts
  expr: sum by (guest, node) (increase(twinrun_engine_ends_total{reason!~"stopped|ended"}[15m])) > 3
  for: 0m
  severity: warning
  summary: "The engine of VM {{ $labels.guest }} on {{ $labels.node }} is restarting repeatedly."
- alert: TwinrunAgentMissing
  expr: >-
    (max by (node) (up{job=~".*twinrun-agent"}) == 0 or max by (node) (twinrun_node_sides{state="AgentMissing"}) > 0)
    unless on (node) twinrun_node_sides{state=~"NotReady|InMaintenance"} > 0
  for: 5m
  severity: critical
  summary: "The agent on {{ $labels.node }} cannot be scraped: VMs on this node may be unprotected."
- alert: TwinrunAllAgentsMissing
  expr: absent(twinrun_agent_info) unless on () twinrun_node_sides{state="NotReady"} > 0
  for: 2m
  severity: critical
  summary: "No Twinrun agent can be scraped: all nodes are down, or Prometheus cannot reach them."
- alert: TwinrunOperatorMissing
  expr: absent(twinrun_operator_leader == 1)
  for: 5m
  severity: warning
  summary: "The Twinrun operator has no leader: protected VMs can still fail over, but no new standby is created."
# kured also waits for a pending alert, so this one blocks at once and notifies only if a reboot takes unusually long. A stopped VM
# does not count: a reboot costs it nothing, and no resync would end the wait. The rule reads the previous one, so it must follow it.
- alert: TwinrunOnlyCopy
  expr: >-
    max by (node) (twinrun_node_only_copies{state="Running"}) > 0
    or group by () (ALERTS{alertname="TwinrunOperatorMissing"})
  for: 1h
  severity: info
  summary: >-
    {{ with $labels.node }}{{ . }} has the only complete copy of a running VM: do not reboot it.
    {{- else }}Without the operator, any node may have the only complete copy of a VM.{{ end }}
# A Replaced volume is deleted automatically, and a Detached one was retained on purpose.
- alert: TwinrunVolumesRetired
  expr: max by (namespace, name) (twinrun_retired_volumes{reason=~"Diverged|Unknown"}) > 0
  for: 1h
  severity: warning
  summary: "{{ $labels.namespace }}/{{ $labels.name }} has retired volumes that use storage until you release them."
- alert: TwinrunCertificateExpiring
  expr: min by (certificate) (twinrun_certificate_expiration_timestamp_seconds) - time() < 30 * 86400
  for: 5m
  severity: warning
  summary: "Certificate {{ $labels.certificate }} expires within 30 days, or has expired."
- alert: TwinrunWatchdogUnreached
  expr: min by (node, watchdog) (twinrun_watchdog_reached) == 0
  for: 2m
  severity: warning
  summary: "The agent on {{ $labels.node }} cannot reach the watchdog at {{ $labels.watchdog }}."
- alert: TwinrunWatchdogUnheard
  expr: >-
    sum by () (increase(twinrun_watchdog_notifications_total{result="failed"}[5m])) > 0
    unless sum by () (increase(twinrun_watchdog_notifications_total{result="taken"}[5m])) > 0
  for: 2m
  severity: critical
  summary: "The watchdog cannot deliver notifications to any receiver."
