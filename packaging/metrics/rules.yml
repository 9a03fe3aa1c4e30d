# Alerting rules for the jobs of `swarm metrics config`. Name this file below rule_files in prometheus.yml.
groups:
  - name: swarm
    rules:
      - alert: SwarmClusterUnreachable
        expr: max by (cluster) (up{instance="cluster", via!=""}) == 0
        for: 2m
        labels: {severity: critical}
        annotations: {summary: "Prometheus reaches no manager of {{ $labels.cluster }}."}
      - alert: SwarmNoQuorum
        expr: max by (cluster) (swarm_raft_is_leader) == 0
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "{{ $labels.cluster }} has no leader, and accepts no changes."}
      # The cluster judges, and `swarm alert rule set` changes its thresholds and delays.
      - alert: SwarmAlert
        expr: max by (cluster, rule, severity, namespace, object) (swarm_object_alerts) > 0
        annotations: {summary: "{{ $labels.rule }} fires for {{ $labels.object }} in {{ $labels.cluster }}: see `swarm alert ls`."}
      - alert: SwarmDiskSlow
        expr: histogram_quantile(0.9, rate(swarm_store_fsync_duration_seconds_bucket[10m])) > 1
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "The disk of {{ $labels.node }} takes over a second for a sync."}
