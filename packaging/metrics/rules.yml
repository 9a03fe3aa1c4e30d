# Alerting rules for the jobs of `swarm metrics config`. Name this file below rule_files in prometheus.yml.
groups:
  - name: swarm
    rules:
      - alert: SwarmClusterUnreachable
        expr: max by (cluster) (up{instance="cluster", via!=""}) == 0
        for: 2m
        labels: {severity: critical}
        annotations: {summary: "Prometheus reaches no manager of {{ $labels.cluster }}."}
      - alert: SwarmNodeDown
        expr: kube_node_status_condition{instance="cluster", status="true"} == 0
        for: 2m
        labels: {severity: critical}
        annotations: {summary: "Node {{ $labels.node }} is down."}
      - alert: SwarmNoQuorum
        expr: max by (cluster) (swarm_raft_is_leader) == 0
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "{{ $labels.cluster }} has no leader, and accepts no changes."}
      - alert: SwarmServiceDown
        expr: swarm_service_ready_tasks == 0 and swarm_service_desired_tasks > 0
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "{{ $labels.namespace }}/{{ $labels.service }} has no ready task."}
      - alert: SwarmServiceDegraded
        expr: (swarm_service_ready_tasks > 0) < swarm_service_desired_tasks
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.namespace }}/{{ $labels.service }} has fewer ready tasks than it should."}
      - alert: SwarmServiceRestarting
        expr: delta(swarm_service_restarts[10m]) >= 5
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.namespace }}/{{ $labels.service }} keeps restarting."}
      - alert: SwarmJobFailed
        expr: swarm_job_failed == 1
        labels: {severity: warning}
        annotations: {summary: "The last run of {{ $labels.namespace }}/{{ $labels.service }} has failed."}
      - alert: SwarmOutOfMemory
        expr: increase(node_vmstat_oom_kill[10m]) > 0 and on (job, instance) swarm_build_info
        labels: {severity: warning}
        annotations: {summary: "A process on {{ $labels.node }} was killed for lack of memory."}
      - alert: SwarmMemoryLow
        expr: node_memory_MemAvailable_bytes / node_memory_MemTotal_bytes < 0.05 and on (job, instance) swarm_build_info
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.node }} uses over 95 % of its memory."}
      - alert: SwarmDiskLow
        expr: node_filesystem_avail_bytes / node_filesystem_size_bytes < 0.1 and on (job, instance) swarm_build_info
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.mountpoint }} on {{ $labels.node }} is over 90 % full."}
      - alert: SwarmDiskFilling
        expr: predict_linear(node_filesystem_avail_bytes[6h], 86400) < 0 and on (job, instance) swarm_build_info
        for: 1h
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.mountpoint }} on {{ $labels.node }} will be full within a day."}
      - alert: SwarmDiskSlow
        expr: histogram_quantile(0.9, rate(swarm_store_fsync_duration_seconds_bucket[10m])) > 1
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "The disk of {{ $labels.node }} takes over a second for a sync."}
      - alert: SwarmCertificateExpiring
        expr: swarm_certificate_expiry_timestamp_seconds - time() < 7 * 86400 and changes(swarm_certificate_expiry_timestamp_seconds[7d]) == 0
        for: 1h
        labels: {severity: warning}
        annotations: {summary: "The certificate of {{ $labels.node }} has not been renewed, and expires within a week."}
      - alert: SwarmBackupOverdue
        expr: time() - max by (cluster) (swarm_backup_last_timestamp_seconds) > 8 * 86400
        for: 1h
        labels: {severity: warning}
        annotations: {summary: "The last backup of {{ $labels.cluster }} is over a week old."}
      - alert: SwarmLogLinesLost
        expr: increase(swarm_log_lines_lost_total[15m]) > 0
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.node }} has lost lines for the log sink {{ $labels.sink }}."}
      - alert: SwarmRolloutStopped
        expr: swarm_fleet_phase{phase=~"halted|restored"} == 1
        labels: {severity: critical}
        annotations: {summary: "The rollout of {{ $labels.namespace }}/{{ $labels.fleet }} has stopped: {{ $labels.phase }}."}
      - alert: SwarmSitesOffline
        expr: time() - min by (cluster) (swarm_site_last_seen_timestamp_seconds) > 3600
        for: 6m
        labels: {severity: warning}
        annotations: {summary: "Sites of {{ $labels.cluster }} have been offline for over an hour."}
      - alert: SwarmSitesCloned
        expr: swarm_sites{state="cloned"} > 0
        labels: {severity: critical}
        annotations: {summary: "Several clusters use the key of one site of {{ $labels.cluster }}."}
