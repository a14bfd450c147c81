# Alert rules for tenement; monitoring.md has the scrape configuration that they need.
# They fit the job name "tenement", one job a cluster, hourly backups, the default
# storage_replicate_every and certificates of 90 days.
groups:
  - name: tenement-servers
    rules:
      - alert: ServerDown
        expr: up{job="tenement"} == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "Prometheus can't scrape {{ $labels.instance }}. Run 'ten nodes'."
      - alert: NoLeader
        expr: max by (job) (tenement_raft_leader) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The cluster has no leader, so nothing can be changed or moved. Run 'ten nodes'."
      - alert: QuorumAtRisk
        # It takes every server for a voter.
        expr: |
          sum by (job) (up{job="tenement"}) < count by (job) (up{job="tenement"})
          and sum by (job) (up{job="tenement"}) == floor(count by (job) (up{job="tenement"}) / 2) + 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "One more failure ends the majority. Run 'ten nodes'."
      - alert: ClusterUnwell
        expr: max by (job) (tenement_cluster_unwell) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The cluster has {{ $value }} problems. Run 'ten health'."
      - alert: DiskFull
        expr: increase(tenement_raft_writes_refused_total[10m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} refuses changes because its disk is nearly full. Run 'ten storage ls'."
      - alert: ConnectionsRefused
        expr: sum by (job, instance, reason) (increase(tenement_connections_refused_total{reason=~"all|descriptors"}[5m])) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has no room for more connections ({{ $labels.reason }}). Run 'ten doctor' there."

  - name: tenement-services
    rules:
      - alert: ManyErrors
        # A request that another server passed on counts there, under its service.
        expr: |
          sum by (job, service) (rate(tenement_proxy_requests_total{code="5xx",service!~"|.from peers."}[5m]))
            / sum by (job, service) (rate(tenement_proxy_requests_total[5m])) > 0.05
          and sum by (job, service) (increase(tenement_proxy_requests_total{code="5xx"}[5m])) >= 5
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the requests to {{ $labels.service }} fail. Run 'ten logs'."
      - alert: InstancesFailed
        expr: sum by (job) (tenement_instances{state="failed"}) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} instances have failed. Run 'ten health'."
      - alert: InstanceRestarts
        expr: increase(tenement_instance_restarts_total[30m]) > 3
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.process }}:{{ $labels.id }} keeps restarting. Run 'ten logs {{ $labels.process }}:{{ $labels.id }}'."
      - alert: RequestsHeld
        expr: tenement_proxy_held_requests > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Requests at {{ $labels.instance }} keep waiting for instances to come up. Run 'ten ps'."
      - alert: LogsThrottled
        expr: rate(tenement_logs_throttled_seconds_total[5m]) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "A program on {{ $labels.instance }} prints too fast and is held back. 'ten health' names it."
      - alert: ScrapeFails
        expr: count by (job, service, reason) (tenement_scrape_failed) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The metrics of {{ $labels.service }} are missing ({{ $labels.reason }}). Run 'ten metrics {{ $labels.service }}'."

  - name: tenement-data
    rules:
      - alert: QuotaNearlyFull
        expr: tenement_storage_used_bytes / tenement_storage_quota_bytes > 0.9
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.service }}:{{ $labels.id }} uses {{ $value | humanizePercentage }} of its quota. 'ten limits' raises it."
      - alert: BackupTooOld
        # A backup is complete only if it has every instance, so one rule covers them all.
        expr: time() - max by (job) (tenement_backup_complete_timestamp_seconds) > 3 * 3600 and sum by (job) (tenement_instances) > 0
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "No backup of the last three hours is complete. Run 'ten backup status'."
      - alert: BackupsOff
        expr: absent(tenement_backup_complete_timestamp_seconds)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The cluster makes no backups. Run 'ten backup set'."
      - alert: ReplicaTooOld
        expr: max by (job, service) (tenement_replica_age_seconds) > 900
        labels: {severity: warning}
        annotations:
          summary: "A replica of {{ $labels.service }} is {{ $value | humanizeDuration }} behind. Run 'ten storage ls'."
      - alert: ReplicasLacking
        expr: sum by (job, service) (tenement_replicas_lacking) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} instances of {{ $labels.service }} lack replicas. Run 'ten health'."
      - alert: BundlesShortOfCopies
        expr: max by (job) (tenement_bundles_short_of_copies) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "Too few servers have {{ $value }} bundles. Run 'ten health'."

  - name: tenement-certificates
    rules:
      - alert: CertificateEndsSoon
        expr: min by (job) (tenement_certificate_first_end_timestamp_seconds) - time() < 14 * 86400
        for: 1h
        labels: {severity: critical}
        annotations:
          summary: "A certificate ends within 14 days. Run 'ten certs'."
      - alert: CertificatesFailing
        expr: max by (job) (tenement_certificates_failing) > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} certificates can't be renewed or read. Run 'ten certs'."
