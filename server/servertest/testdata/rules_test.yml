rule_files: [../../../docs/prometheus-rules.yml]
evaluation_interval: 1m
tests:
  - name: one server of three is lost
    interval: 1m
    input_series:
      - {series: 'up{job="tenement",instance="a"}', values: 1x20}
      - {series: 'up{job="tenement",instance="b"}', values: 1x20}
      - {series: 'up{job="tenement",instance="c"}', values: 1x9 0x10}
    alert_rule_test:
      - {eval_time: 9m, alertname: QuorumAtRisk}
      - {eval_time: 11m, alertname: ServerDown}
      - eval_time: 16m
        alertname: ServerDown
        exp_alerts:
          - exp_labels: {severity: critical, job: tenement, instance: c}
            exp_annotations: {summary: "Prometheus can't scrape c. Run 'ten nodes'."}
      - eval_time: 16m
        alertname: QuorumAtRisk
        exp_alerts:
          - exp_labels: {severity: critical, job: tenement}
            exp_annotations: {summary: "One more failure ends the majority. Run 'ten nodes'."}
  - name: a single server is no quorum at risk
    interval: 1m
    input_series:
      - {series: 'up{job="tenement",instance="a"}', values: 1x20}
    alert_rule_test:
      - {eval_time: 16m, alertname: QuorumAtRisk}
  - name: errors count by share, and a few are no alert
    interval: 1m
    input_series:
      - {series: 'tenement_proxy_requests_total{job="tenement",service="bad",code="2xx"}', values: 0+90x20}
      - {series: 'tenement_proxy_requests_total{job="tenement",service="bad",code="5xx"}', values: 0+10x20}
      - {series: 'tenement_proxy_requests_total{job="tenement",service="busy",code="2xx"}', values: 0+9000x20}
      - {series: 'tenement_proxy_requests_total{job="tenement",service="busy",code="5xx"}', values: 0+10x20}
      - {series: 'tenement_proxy_requests_total{job="tenement",service="(from peers)",code="5xx"}', values: 0+10x20}
      - {series: 'tenement_proxy_requests_total{job="tenement",service="quiet",code="5xx"}', values: 0+0.5x20}
    alert_rule_test:
      - eval_time: 15m
        alertname: ManyErrors
        exp_alerts:
          - exp_labels: {severity: critical, job: tenement, service: bad}
            exp_annotations: {summary: "10% of the requests to bad fail. Run 'ten logs'."}
  - name: a backup grows old
    interval: 5m
    input_series:
      - {series: 'tenement_backup_complete_timestamp_seconds{job="tenement",instance="a"}', values: 60x50}
      - {series: 'tenement_instances{job="tenement",instance="a",state="asleep"}', values: 3x50}
    alert_rule_test:
      - {eval_time: 3h, alertname: BackupTooOld}
      - {eval_time: 3h, alertname: BackupsOff}
      - eval_time: 3h15m
        alertname: BackupTooOld
        exp_alerts:
          - exp_labels: {severity: critical, job: tenement}
            exp_annotations: {summary: "No backup of the last three hours is complete. Run 'ten backup status'."}
