# Tests of the rules: promtool test rules alerts.test.yml
#
# Each test has a series that becomes bad, and one that stays good or at the threshold. The alert is quiet until the minute in which
# it fires, and then fires only for the bad one. The series have a value each minute.
rule_files: [alerts.yml]
tests:
  - interval: 1m
    input_series:
      - {series: 'up{job="levada", instance="a"}', values: 1x9 stale}
      - {series: 'up{job="other", instance="b"}', values: 1x70}
    alert_rule_test:
      - {alertname: LevadaNotScraped, eval_time: 19m, exp_alerts: []}
      - alertname: LevadaNotScraped
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: 'Prometheus has no job whose name begins with levada.'
              runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#set-up

  - interval: 1m
    input_series:
      - {series: 'up{job="levada", instance="a"}', values: 1x9 0x60}
      - {series: 'up{job="levada", instance="b"}', values: 1x70}
      - {series: 'up{job="other", instance="c"}', values: 0x70}
    alert_rule_test:
      - {alertname: LevadaNodeDown, eval_time: 11m, exp_alerts: []}
      - alertname: LevadaNodeDown
        eval_time: 12m
        exp_alerts:
          - exp_labels: {severity: critical, job: levada, instance: a}
            exp_annotations:
              summary: 'Prometheus cannot read the metrics of a.'
              runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#a-node-is-down

  - interval: 1m
    input_series:
      - {series: 'levada_nodes_dead{job="levada", instance="a"}', values: 0x9 2x60}
      - {series: 'levada_nodes_dead{job="levada", instance="b"}', values: 0x9 2x60}
      - {series: 'levada_nodes_dead{job="levada-b", instance="c"}', values: 0x70}
    alert_rule_test:
      - {alertname: LevadaNodeDead, eval_time: 11m, exp_alerts: []}
      - alertname: LevadaNodeDead
        eval_time: 12m
        exp_alerts:
          - exp_labels: {severity: warning, job: levada}
            exp_annotations:
              summary: 'levada has dead nodes: 2.'
              runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#a-node-is-down

  - interval: 1m
    input_series:
      - {series: 'levada_link_broken{job="levada", instance="a", from="2", to="3"}', values: _x10 1x60}
      - {series: 'levada_link_broken{job="levada", instance="b", from="2", to="3"}', values: _x10 1x60}
      - {series: 'levada_link_broken{job="levada", instance="a", from="3", to="1"}', values: _x10 1 stale}
    alert_rule_test:
      - {alertname: LevadaLinkBroken, eval_time: 10m, exp_alerts: []}
      - alertname: LevadaLinkBroken
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: warning, job: levada, from: '2', to: '3'}
            exp_annotations:
              summary: 'Node 2 of levada cannot call node 3.'
              runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#a-link-is-broken

  - interval: 1m
    input_series:
      - {series: 'process_start_time_seconds{job="levada", instance="a"}', values: 1x9 600 660 720x9}
      - {series: 'process_start_time_seconds{job="other", instance="b"}', values: 1+60x20}
    alert_rule_test:
      - {alertname: LevadaNodeRestarts, eval_time: 11m, exp_alerts: []}
      - alertname: LevadaNodeRestarts
        eval_time: 12m
        exp_alerts:
          - exp_labels: {severity: warning, job: levada, instance: a}
            exp_annotations:
              summary: 'a has restarted 3 times in 30 minutes.'
              runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#a-node-is-down

  - interval: 1m
    input_series:
      - {series: 'levada_build_info{job="levada", instance="a", version="1"}', values: 1x20}
      - {series: 'levada_build_info{job="levada", instance="b", version="1"}', values: 1x20}
      - {series: 'levada_ready{job="levada", instance="a"}', values: 1x9 0 0 stale}
      - {series: 'levada_ready{job="levada", instance="b"}', values: 1x20}
    alert_rule_test:
      - {alertname: LevadaNodeNotReady, eval_time: 14m, exp_alerts: []}
      - alertname: LevadaNodeNotReady
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: critical, job: levada, instance: a}
            exp_annotations:
              summary: 'a is not accepting writes.'
              runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#a-node-is-not-ready

  - interval: 1m
    input_series:
      - {series: 'levada_controller{job="levada", instance="a"}', values: 2x9 0x60}
      - {series: 'levada_controller{job="levada", instance="b"}', values: 2x70}
    alert_rule_test:
      - {alertname: LevadaNoController, eval_time: 10m, exp_alerts: []}
      - alertname: LevadaNoController
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: critical, job: levada, instance: a}
            exp_annotations:
              summary: 'a has no quorum.'
              runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#no-quorum

  - interval: 1m
    input_series:
      - {series: 'levada_build_info{job="levada", instance="a", version="1"}', values: 1x370}
      - {series: 'levada_build_info{job="levada", instance="b", version="1", commit="aa"}', values: 1x370}
      - {series: 'levada_build_info{job="levada-b", instance="c", version="1", commit="aa"}', values: 1x370}
      - {series: 'levada_build_info{job="levada-b", instance="d", version="1", commit="aa"}', values: 1x370}
    alert_rule_test:
      - {alertname: LevadaVersionsDiffer, eval_time: 359m, exp_alerts: []}
      - alertname: LevadaVersionsDiffer
        eval_time: 360m
        exp_alerts:
          - exp_labels: {severity: warning, job: levada}
            exp_annotations:
              summary: 'The nodes of levada have different versions.'
              runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#an-upgrade-is-not-finished

  - interval: 1m
    input_series:
      - {series: 'levada_cluster_obstacles{job="levada", instance="a"}', values: 0x9 1x9}
      - {series: 'levada_cluster_obstacles{job="levada-b", instance="b"}', values: 0x20}
    alert_rule_test:
      - {alertname: LevadaOperatorNeeded, eval_time: 14m, exp_alerts: []}
      - alertname: LevadaOperatorNeeded
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: levada}
            exp_annotations:
              summary: 'A drain or a partition of levada is waiting for an operator.'
              runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#the-cluster-waits-for-you

  - interval: 1m
    input_series:
      - {series: 'levada_clock_doubted_seconds{job="levada", instance="a"}', values: 0x9 90000x60}
      - {series: 'levada_clock_doubted_seconds{job="levada", instance="b"}', values: 0x9 7200x60}
      - {series: 'levada_clock_skew_seconds{job="levada", instance="a"}', values: 0x70}
      - {series: 'levada_clock_skew_seconds{job="levada", instance="b"}', values: 0x9 7200x60}
    alert_rule_test:
      - {alertname: LevadaClockSkewed, eval_time: 10m, exp_alerts: []}
      - alertname: LevadaClockSkewed
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: warning, job: levada, instance: b}
            exp_annotations:
              summary: 'The clock of b differs from the clocks of other nodes by about a minute or more.'
              runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#a-wrong-clock
      - {alertname: LevadaClockDoubted, eval_time: 9m, exp_alerts: []}
      - alertname: LevadaClockDoubted
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, job: levada, instance: a}
            exp_annotations:
              summary: 'The clock of a differs from the expected time by more than a day.'
              runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#a-wrong-clock

  - interval: 1m
    input_series:
      - {series: 'process_resident_memory_bytes{job="levada", instance="a"}', values: 90x9 91x60}
      - {series: 'process_resident_memory_bytes{job="levada", instance="b"}', values: 90x70}
      - {series: 'levada_memory_bytes_max{job="levada", instance="a"}', values: 100x70}
      - {series: 'levada_memory_bytes_max{job="levada", instance="b"}', values: 100x70}
    alert_rule_test:
      - {alertname: LevadaMemoryHigh, eval_time: 19m, exp_alerts: []}
      - alertname: LevadaMemoryHigh
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: levada, instance: a}
            exp_annotations:
              summary: 'a uses more than 90 % of its memory.'
              runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#memory-or-files-run-out

  - interval: 1m
    input_series:
      - {series: 'process_open_fds{job="levada", instance="a"}', values: 90x9 91x60}
      - {series: 'process_open_fds{job="levada", instance="b"}', values: 90x70}
      - {series: 'process_max_fds{job="levada", instance="a"}', values: 100x70}
      - {series: 'process_max_fds{job="levada", instance="b"}', values: 100x70}
    alert_rule_test:
      - {alertname: LevadaFilesHigh, eval_time: 19m, exp_alerts: []}
      - alertname: LevadaFilesHigh
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: levada, instance: a}
            exp_annotations:
              summary: 'a uses more than 90 % of its open-file limit.'
              runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#memory-or-files-run-out

  - interval: 1m
    input_series:
      - {series: 'levada_http_refused_streams_total{job="levada", instance="a"}', values: 0x9 5+5x20}
      - {series: 'levada_http_refused_streams_total{job="levada", instance="d"}', values: 7x30}
      - {series: 'levada_http_connections{job="levada", instance="b"}', values: 50x9 100x20}
      - {series: 'levada_http_connections{job="levada", instance="d"}', values: 99x30}
      - {series: 'levada_kafka_connections{job="levada", instance="c"}', values: 5x9 50x20}
      - {series: 'levada_connections_max{job="levada", instance="b", listener="http"}', values: 100x30}
      - {series: 'levada_connections_max{job="levada", instance="c", listener="kafka"}', values: 50x30}
      - {series: 'levada_connections_max{job="levada", instance="d", listener="http"}', values: 100x30}
    alert_rule_test:
      - {alertname: LevadaConnectionsFull, eval_time: 14m, exp_alerts: []}
      - alertname: LevadaConnectionsFull
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: levada, instance: a}
            exp_annotations:
              summary: 'a has reached its connection limit.'
              runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#connections-run-out
          - exp_labels: {severity: warning, job: levada, instance: b}
            exp_annotations:
              summary: 'b has reached its connection limit.'
              runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#connections-run-out
          - exp_labels: {severity: warning, job: levada, instance: c}
            exp_annotations:
              summary: 'c has reached its connection limit.'
              runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#connections-run-out

  - interval: 1m
    input_series:
      - {series: 'levada_connections_wanted{job="levada", instance="a", listener="http"}', values: 10000x30}
      - {series: 'levada_connections_wanted{job="levada", instance="b", listener="http"}', values: 10000x30}
      - {series: 'levada_connections_max{job="levada", instance="a", listener="http"}', values: 512x30}
      - {series: 'levada_connections_max{job="levada", instance="b", listener="http"}', values: 10000x30}
    alert_rule_test:
      - {alertname: LevadaConnectionsLowered, eval_time: 4m, exp_alerts: []}
      - alertname: LevadaConnectionsLowered
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, job: levada, instance: a}
            exp_annotations:
              summary: 'The open-file limit of a lowers its --max-connections.'
              runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#connections-run-out

  - interval: 1m
    input_series:
      - {series: 'levada_http_requests_total{job="levada", instance="a", route="/v1/topics", status="200"}', values: 0+100x30}
      - {series: 'levada_http_requests_total{job="levada", instance="b", route="/v1/topics", status="200"}', values: 0+100x30}
      - {series: 'levada_http_requests_total{job="levada", instance="a", route="/v1/topics", status="503"}', values: 0x9 100+100x20}
      - {series: 'levada_http_requests_total{job="levada", instance="b", route="/v1/topics", status="404"}', values: 0+100x30}
      - {series: 'levada_http_requests_total{job="levada", instance="b", route="/readyz", status="503"}', values: 0+100x30}
    alert_rule_test:
      - {alertname: LevadaRequestsFail, eval_time: 19m, exp_alerts: []}
      - alertname: LevadaRequestsFail
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: levada, instance: a}
            exp_annotations:
              summary: 'More than 5 % of the HTTP requests to a fail.'
              runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#requests-fail

  - interval: 1m
    input_series:
      - {series: 'levada_tls_certificate_expiry_seconds{job="levada", instance="a"}', values: 1210140x20}
      - {series: 'levada_tls_certificate_expiry_seconds{job="levada", instance="b"}', values: 0x20}
    alert_rule_test:
      - {alertname: LevadaCertificateExpires, eval_time: 9m, exp_alerts: []}
      - alertname: LevadaCertificateExpires
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, job: levada, instance: a}
            exp_annotations:
              summary: 'The certificate of a expires in less than 14 days.'
              runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#a-certificate-ends

  - interval: 1m
    input_series:
      - {series: 'levada_tls_reload_failed{job="levada", instance="a"}', values: 0x9 1x60}
      - {series: 'levada_tls_reload_failed{job="levada", instance="b"}', values: 0x70}
    alert_rule_test:
      - {alertname: LevadaCertificateInvalid, eval_time: 14m, exp_alerts: []}
      - alertname: LevadaCertificateInvalid
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: levada, instance: a}
            exp_annotations:
              summary: 'a cannot use its new certificate files.'
              runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#a-certificate-ends

  - interval: 1m
    input_series:
      - {series: 'levada_disk_free_bytes{job="levada", instance="a"}', values: 409-2x30}
      - {series: 'levada_disk_free_bytes{job="levada", instance="b"}', values: 100x30}
      - {series: 'levada_disk_free_bytes{job="levada", instance="c"}', values: 900-10x30}
      - {series: 'levada_disk_total_bytes{job="levada", instance="a"}', values: 1000x30}
      - {series: 'levada_disk_total_bytes{job="levada", instance="b"}', values: 1000x30}
      - {series: 'levada_disk_total_bytes{job="levada", instance="c"}', values: 1000x30}
    alert_rule_test:
      - {alertname: LevadaDiskFillsUp, eval_time: 19m, exp_alerts: []}
      - alertname: LevadaDiskFillsUp
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: levada, instance: a}
            exp_annotations:
              summary: 'At the current rate, the disk of a will be full within 4 hours.'
              runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#a-disk-fills-up

  - interval: 1m
    input_series:
      - {series: 'levada_disk_low{job="levada", instance="a"}', values: 0x9 1x60}
      - {series: 'levada_disk_low{job="levada", instance="b"}', values: 0x70}
    alert_rule_test:
      - {alertname: LevadaDiskLow, eval_time: 10m, exp_alerts: []}
      - alertname: LevadaDiskLow
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: warning, job: levada, instance: a}
            exp_annotations:
              summary: 'a is low on disk space.'
              runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#a-disk-fills-up

  - interval: 1m
    input_series:
      - {series: 'levada_disk_critical{job="levada", instance="a"}', values: 0x9 1x60}
      - {series: 'levada_disk_critical{job="levada", instance="b"}', values: 0x70}
    alert_rule_test:
      - {alertname: LevadaDiskCritical, eval_time: 9m, exp_alerts: []}
      - alertname: LevadaDiskCritical
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: critical, job: levada, instance: a}
            exp_annotations:
              summary: 'a is rejecting producers because its disk is nearly full.'
              runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#a-disk-fills-up

  - interval: 1m
    input_series:
      - {series: 'levada_sync_duration_seconds_bucket{job="levada", instance="a", le="0.5"}', values: 0+100x9 950+50x20}
      - {series: 'levada_sync_duration_seconds_bucket{job="levada", instance="a", le="5.0"}', values: 0+100x30}
      - {series: 'levada_sync_duration_seconds_bucket{job="levada", instance="a", le="+Inf"}', values: 0+100x30}
      - {series: 'levada_sync_duration_seconds_bucket{job="levada", instance="b", le="0.5"}', values: 0+995x30}
      - {series: 'levada_sync_duration_seconds_bucket{job="levada", instance="b", le="5.0"}', values: 0+1000x30}
      - {series: 'levada_sync_duration_seconds_bucket{job="levada", instance="b", le="+Inf"}', values: 0+1000x30}
    alert_rule_test:
      - {alertname: LevadaSyncsSlow, eval_time: 19m, exp_alerts: []}
      - alertname: LevadaSyncsSlow
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: levada, instance: a}
            exp_annotations:
              summary: 'More than 1 % of the fsyncs on a take over half a second.'
              runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#a-disk-is-slow

  - interval: 1m
    input_series:
      - {series: 'levada_sync_pending_seconds{job="levada", instance="a"}', values: 5x9 6x60}
      - {series: 'levada_sync_pending_seconds{job="levada", instance="b"}', values: 5x70}
    alert_rule_test:
      - {alertname: LevadaSyncHangs, eval_time: 9m, exp_alerts: []}
      - alertname: LevadaSyncHangs
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: critical, job: levada, instance: a}
            exp_annotations:
              summary: 'An fsync on a has not returned for more than 5 seconds.'
              runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#a-disk-is-slow

  - interval: 1m
    input_series:
      - {series: 'levada_unclean_elections_total{job="levada", instance="a"}', values: 2x100}
      - {series: 'process_start_time_seconds{job="levada", instance="a"}', values: 0x100}
      - {series: 'levada_unclean_elections_total{job="levada", instance="b"}', values: 0x79 1x20}
      - {series: 'process_start_time_seconds{job="levada", instance="b"}', values: 0x100}
    alert_rule_test:
      - alertname: LevadaUncleanElection
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: critical, job: levada, instance: a}
            exp_annotations:
              summary: 'Partitions that a leads may have lost acknowledged records.'
              runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#an-election-was-unclean
      - {alertname: LevadaUncleanElection, eval_time: 70m, exp_alerts: []}
      - alertname: LevadaUncleanElection
        eval_time: 81m
        exp_alerts:
          - exp_labels: {severity: critical, job: levada, instance: b}
            exp_annotations:
              summary: 'Partitions that b leads may have lost acknowledged records.'
              runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#an-election-was-unclean

  - interval: 1m
    input_series:
      - {series: 'levada_damaged_ranges{job="levada", instance="a"}', values: 0x9 1x60}
      - {series: 'levada_damaged_ranges{job="levada", instance="b"}', values: 0x70}
    alert_rule_test:
      - {alertname: LevadaRecordsDamaged, eval_time: 9m, exp_alerts: []}
      - alertname: LevadaRecordsDamaged
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: critical, job: levada, instance: a}
            exp_annotations:
              summary: 'a has damaged records.'
              runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#damaged-files

  - interval: 1m
    input_series:
      - {series: 'levada_partitions_unavailable{job="levada", instance="a"}', values: 0x9 1x60}
      - {series: 'levada_partitions_unavailable{job="levada", instance="b"}', values: 0x70}
    alert_rule_test:
      - {alertname: LevadaPartitionsUnavailable, eval_time: 10m, exp_alerts: []}
      - alertname: LevadaPartitionsUnavailable
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: critical, job: levada, instance: a}
            exp_annotations:
              summary: 'a cannot open the files of some partitions.'
              runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#damaged-files

  - interval: 1m
    input_series:
      - {series: 'levada_compaction_failing{job="levada", instance="a"}', values: 0x9 1x60}
      - {series: 'levada_compaction_failing{job="levada", instance="b"}', values: 0x70}
    alert_rule_test:
      - {alertname: LevadaCompactionFails, eval_time: 24m, exp_alerts: []}
      - alertname: LevadaCompactionFails
        eval_time: 25m
        exp_alerts:
          - exp_labels: {severity: warning, job: levada, instance: a}
            exp_annotations:
              summary: 'a cannot compact some partitions.'
              runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#damaged-files

  - interval: 1m
    input_series:
      - {series: 'levada_partitions_leaderless{job="levada", instance="a"}', values: 0x9 2x60}
      - {series: 'levada_partitions_leaderless{job="levada", instance="b"}', values: 0x9 2x60}
      - {series: 'levada_partitions_leaderless{job="levada-b", instance="c"}', values: 0x70}
    alert_rule_test:
      - {alertname: LevadaPartitionsLeaderless, eval_time: 10m, exp_alerts: []}
      - alertname: LevadaPartitionsLeaderless
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: critical, job: levada}
            exp_annotations:
              summary: 'levada has partitions without a leader: 2.'
              runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#partitions-lack-replicas

  - interval: 1m
    input_series:
      - {series: 'levada_partitions_below_minimum{job="levada", instance="a"}', values: 0x9 2x60}
      - {series: 'levada_partitions_below_minimum{job="levada", instance="b"}', values: 0x9 2x60}
      - {series: 'levada_partitions_below_minimum{job="levada-b", instance="c"}', values: 0x70}
    alert_rule_test:
      - {alertname: LevadaPartitionsBelowMinimum, eval_time: 10m, exp_alerts: []}
      - alertname: LevadaPartitionsBelowMinimum
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: critical, job: levada}
            exp_annotations:
              summary: 'levada has partitions that reject acks=all: 2.'
              runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#partitions-lack-replicas

  - interval: 1m
    input_series:
      - {series: 'levada_partitions_under_replicated{job="levada", instance="a"}', values: 0x9 2x60}
      - {series: 'levada_partitions_under_replicated{job="levada", instance="b"}', values: 0x9 2x60}
      - {series: 'levada_partitions_under_replicated{job="levada-b", instance="c"}', values: 0x70}
    alert_rule_test:
      - {alertname: LevadaPartitionsUnderReplicated, eval_time: 19m, exp_alerts: []}
      - alertname: LevadaPartitionsUnderReplicated
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: levada}
            exp_annotations:
              summary: 'levada has partitions with a replica that is not in sync: 2.'
              runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#partitions-lack-replicas

  - interval: 1m
    input_series:
      - {series: 'levada_group_loss_in_seconds{job="levada", instance="a", group="bills"}', values: 21600x9 5400 5400 stale}
      - {series: 'levada_group_loss_in_seconds{job="levada", instance="b", group="bills"}', values: _x12 5400x9}
      - series: 'levada_group_loss_in_seconds{job="levada", instance="a", group="fast"}'
        values: Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf
    alert_rule_test:
      - {alertname: LevadaGroupLosesRecords, eval_time: 14m, exp_alerts: []}
      - alertname: LevadaGroupLosesRecords
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: critical, job: levada, group: bills}
            exp_annotations:
              summary: 'In 1h 30m 0s, retention will delete records that the group bills has not read.'
              runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#a-reader-falls-behind

  - interval: 1m
    input_series:
      - series: 'levada_group_catch_up_seconds{job="levada", instance="a"}'
        values: Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf
      - {series: 'levada_group_catch_up_seconds{job="levada", instance="a", group="slow"}', values: 86400x30}
    alert_rule_test:
      - {alertname: LevadaGroupFallsBehind, eval_time: 29m, exp_alerts: []}
      - alertname: LevadaGroupFallsBehind
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: warning, job: levada}
            exp_annotations:
              summary: 'At the current rates, the group (other) will never catch up.'
              runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#a-reader-falls-behind

  - interval: 1m
    input_series:
      - {series: 'levada_group_uncommitted_lag{job="levada", instance="a", group="crashes"}', values: 100x10 stale _ 100x20}
      - {series: 'levada_group_uncommitted_lag{job="levada", instance="a", group="starts"}', values: 100x10 0x20}
    alert_rule_test:
      - {alertname: LevadaGroupNeverCommits, eval_time: 29m, exp_alerts: []}
      - alertname: LevadaGroupNeverCommits
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: warning, job: levada, group: crashes}
            exp_annotations:
              summary: 'The group crashes has never committed in partitions with 100 records.'
              runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#a-group-does-not-commit

  - interval: 1m
    input_series:
      - {series: 'levada_processor_loss_in_seconds{job="levada", instance="a", processor="bills"}', values: 21600x9 5400 5400 stale}
      - {series: 'levada_processor_loss_in_seconds{job="levada", instance="b", processor="bills"}', values: _x12 5400x9}
      - series: 'levada_processor_loss_in_seconds{job="levada", instance="a", processor="fast"}'
        values: Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf
    alert_rule_test:
      - {alertname: LevadaProcessorLosesRecords, eval_time: 14m, exp_alerts: []}
      - alertname: LevadaProcessorLosesRecords
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: critical, job: levada, processor: bills}
            exp_annotations:
              summary: 'In 1h 30m 0s, retention will delete records that the processor bills has not read.'
              runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#a-reader-falls-behind

  - interval: 1m
    input_series:
      - series: 'levada_processor_catch_up_seconds{job="levada", instance="a"}'
        values: Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf
      - {series: 'levada_processor_catch_up_seconds{job="levada", instance="a", processor="slow"}', values: 86400x30}
    alert_rule_test:
      - {alertname: LevadaProcessorFallsBehind, eval_time: 29m, exp_alerts: []}
      - alertname: LevadaProcessorFallsBehind
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: warning, job: levada}
            exp_annotations:
              summary: 'At the current rates, the processor (other) will never catch up.'
              runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#a-reader-falls-behind

  - interval: 1m
    input_series:
      - {series: 'levada_processors_failed{job="levada", instance="a"}', values: 0x9 2x60}
      - {series: 'levada_processors_failed{job="levada", instance="b"}', values: 0x9 2x60}
      - {series: 'levada_processors_failed{job="levada-b", instance="c"}', values: 0x70}
    alert_rule_test:
      - {alertname: LevadaProcessorFailed, eval_time: 10m, exp_alerts: []}
      - alertname: LevadaProcessorFailed
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: warning, job: levada}
            exp_annotations:
              summary: 'levada has processors that have stopped because of an error.'
              runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#a-processor-has-failed

  - interval: 1m
    input_series:
      - {series: 'levada_module_rollbacks_total{job="levada", instance="a"}', values: 0x9 1x70}
      - {series: 'levada_module_rollbacks_total{job="levada", instance="b"}', values: 0x80}
      # A restart is no rollback.
      - {series: 'levada_module_rollbacks_total{job="levada-b", instance="c"}', values: 2x9 0x70}
    alert_rule_test:
      - {alertname: LevadaModuleRolledBack, eval_time: 9m, exp_alerts: []}
      - alertname: LevadaModuleRolledBack
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, job: levada}
            exp_annotations:
              summary: 'A new version of a module of levada has failed its trial, and was rolled back.'
              runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#a-module-was-rolled-back
      - {alertname: LevadaModuleRolledBack, eval_time: 71m, exp_alerts: []}

  - interval: 1m
    input_series:
      - {series: 'levada_queue_lag{job="levada", instance="a", queue="stuck"}', values: 0x19 7x60}
      - {series: 'levada_queue_locked{job="levada", instance="a", queue="stuck"}', values: 0x80}
      - {series: 'levada_queue_delayed{job="levada", instance="a", queue="stuck"}', values: 0x80}
      # Locked and delayed records wait for no worker.
      - {series: 'levada_queue_lag{job="levada", instance="a", queue="busy"}', values: 7x80}
      - {series: 'levada_queue_locked{job="levada", instance="a", queue="busy"}', values: 3x80}
      - {series: 'levada_queue_delayed{job="levada", instance="a", queue="busy"}', values: 4x80}
      - {series: 'levada_queue_lag{job="levada", instance="a", queue="shrinks"}', values: 900-10x80}
      - {series: 'levada_queue_locked{job="levada", instance="a", queue="shrinks"}', values: 0x80}
      - {series: 'levada_queue_delayed{job="levada", instance="a", queue="shrinks"}', values: 0x80}
    alert_rule_test:
      - {alertname: LevadaQueueFallsBehind, eval_time: 49m, exp_alerts: []}
      - alertname: LevadaQueueFallsBehind
        eval_time: 50m
        exp_alerts:
          - exp_labels: {severity: warning, job: levada, queue: stuck}
            exp_annotations:
              summary: 'The queue stuck is not catching up. Records waiting for a worker: 7.'
              runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#a-queue-falls-behind

  - interval: 1m
    input_series:
      - {series: 'levada_queue_lost_total{job="levada", instance="a", queue="late"}', values: 0x9 3x70}
      # A new coordinator reports the earlier losses.
      - {series: 'levada_queue_lost_total{job="levada", instance="a", queue="moved"}', values: 2x4 stale}
      - {series: 'levada_queue_lost_total{job="levada", instance="b", queue="moved"}', values: _x5 2x70}
    alert_rule_test:
      - {alertname: LevadaQueueLosesRecords, eval_time: 9m, exp_alerts: []}
      - alertname: LevadaQueueLosesRecords
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: critical, job: levada, queue: late}
            exp_annotations:
              summary: 'Records were removed before the queue late had finished them.'
              runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#a-queue-falls-behind
      - {alertname: LevadaQueueLosesRecords, eval_time: 71m, exp_alerts: []}

  - interval: 1m
    input_series:
      - {series: 'levada_queue_dead_letters_total{job="levada", instance="a", queue="stores"}', values: 0x9 1x70}
      - {series: 'levada_queue_discarded_total{job="levada", instance="a", queue="stores"}', values: 0x80}
      - {series: 'levada_queue_dead_letters_total{job="levada", instance="a", queue="discards"}', values: 0x80}
      - {series: 'levada_queue_discarded_total{job="levada", instance="a", queue="discards"}', values: 0x9 1x70}
      - {series: 'levada_queue_dead_letters_total{job="levada", instance="a", queue="old"}', values: 4x80}
      - {series: 'levada_queue_discarded_total{job="levada", instance="a", queue="old"}', values: 4x80}
    alert_rule_test:
      - {alertname: LevadaQueueDeadLetters, eval_time: 9m, exp_alerts: []}
      - alertname: LevadaQueueDeadLetters
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, job: levada, queue: stores}
            exp_annotations:
              summary: 'The queue stores has dead-lettered or discarded records in the last hour.'
              runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#a-queue-gives-up-records
          - exp_labels: {severity: warning, job: levada, queue: discards}
            exp_annotations:
              summary: 'The queue discards has dead-lettered or discarded records in the last hour.'
              runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#a-queue-gives-up-records
      - {alertname: LevadaQueueDeadLetters, eval_time: 71m, exp_alerts: []}

  - interval: 1m
    input_series:
      - {series: 'levada_webhook_failures_in_a_row{job="levada", instance="a", queue="down"}', values: 0x9 5x60}
      - {series: 'levada_queue_lag{job="levada", instance="a", queue="down"}', values: 1x70}
      - {series: 'levada_webhook_failures_in_a_row{job="levada", instance="a", queue="flaky"}', values: 4x70}
      - {series: 'levada_queue_lag{job="levada", instance="a", queue="flaky"}', values: 1x70}
      - {series: 'levada_webhook_failures_in_a_row{job="levada", instance="a", queue="empty"}', values: 10x70}
      - {series: 'levada_queue_lag{job="levada", instance="a", queue="empty"}', values: 0x70}
    alert_rule_test:
      - {alertname: LevadaWebhookFails, eval_time: 14m, exp_alerts: []}
      - alertname: LevadaWebhookFails
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: levada, queue: down}
            exp_annotations:
              summary: 'The webhook of the queue down has failed 5 times in a row.'
              runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#a-webhook-fails

  - interval: 1m
    input_series:
      - {series: 'levada_mirror_lag_seconds{job="levada", instance="a", mirror="late"}', values: 0x9 61x60}
      - {series: 'levada_mirror_lag_seconds{job="levada", instance="a", mirror="quiet"}', values: 5x70}
      - {series: 'levada_mirror_waiting{job="levada", instance="a", mirror="new"}', values: 0x9 1x60}
      - {series: 'levada_mirror_held_wal_bytes{job="levada", instance="a", mirror="late"}', values: 0x9 3221225472x60}
      - {series: 'levada_mirror_held_wal_bytes{job="levada", instance="a", mirror="quiet"}', values: 1024x70}
      - {series: 'levada_mirror_failed_tables{job="levada", instance="a", mirror="quiet"}', values: 0x9 2x60}
    alert_rule_test:
      - {alertname: LevadaMirrorBehind, eval_time: 19m, exp_alerts: []}
      - alertname: LevadaMirrorBehind
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: levada, mirror: late}
            exp_annotations:
              summary: 'The mirror late is behind its database.'
              runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#a-mirror-is-behind
          - exp_labels: {severity: warning, job: levada, mirror: new}
            exp_annotations:
              summary: 'The mirror new is behind its database.'
              runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#a-mirror-is-behind
      - {alertname: LevadaMirrorHoldsWal, eval_time: 19m, exp_alerts: []}
      - alertname: LevadaMirrorHoldsWal
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: levada, mirror: late}
            exp_annotations:
              summary: 'The database of the mirror late keeps 3GiB of WAL for it.'
              runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#a-mirror-is-behind
      - {alertname: LevadaMirrorTableFailed, eval_time: 14m, exp_alerts: []}
      - alertname: LevadaMirrorTableFailed
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: levada, mirror: quiet}
            exp_annotations:
              summary: 'The mirror quiet cannot replicate 2 of its tables.'
              runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#a-mirrored-table-has-failed

  - interval: 1m
    input_series:
      - {series: 'levada_store_available{job="levada", instance="a"}', values: 1x9 0x60}
      - {series: 'levada_store_available{job="levada", instance="b"}', values: 1x70}
    alert_rule_test:
      - {alertname: LevadaStoreUnavailable, eval_time: 14m, exp_alerts: []}
      - alertname: LevadaStoreUnavailable
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: levada, instance: a}
            exp_annotations:
              summary: 'a cannot use object storage.'
              runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#the-object-store-is-unavailable

  - interval: 1m
    input_series:
      - {series: 'levada_store_taken_over{job="levada", instance="a"}', values: 0x9 2x60}
      - {series: 'levada_store_taken_over{job="levada", instance="b"}', values: 0x9 2x60}
      - {series: 'levada_store_taken_over{job="levada-b", instance="c"}', values: 0x70}
    alert_rule_test:
      - {alertname: LevadaStoreTakenOver, eval_time: 9m, exp_alerts: []}
      - alertname: LevadaStoreTakenOver
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: critical, job: levada}
            exp_annotations:
              summary: 'Another cluster has taken over the object storage of levada.'
              runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#the-object-store-is-taken-over

  - interval: 1m
    input_series:
      - {series: 'levada_store_bad_objects{job="levada", instance="a"}', values: 0x9 2x20 0x30}
      - {series: 'levada_store_bad_objects{job="levada", instance="b"}', values: 0x9 2x20 0x30}
      - {series: 'levada_store_bad_objects{job="levada-b", instance="c"}', values: 0x60}
    alert_rule_test:
      - {alertname: LevadaStoreDamaged, eval_time: 10m, exp_alerts: []}
      - alertname: LevadaStoreDamaged
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: critical, job: levada}
            exp_annotations:
              summary: 'The object storage of levada has 2 missing or damaged objects.'
              runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#the-object-store-is-damaged
      - {alertname: LevadaStoreDamaged, eval_time: 31m, exp_alerts: []}

  - interval: 1m
    input_series:
      - {series: 'levada_store_failing_uploads{job="levada", instance="a"}', values: 0x9 3x60}
      - {series: 'levada_store_failing_uploads{job="levada", instance="b"}', values: 0x11 1x4 0x54}
    alert_rule_test:
      - {alertname: LevadaUploadsFail, eval_time: 19m, exp_alerts: []}
      - alertname: LevadaUploadsFail
        eval_time: 25m
        exp_alerts:
          - exp_labels: {severity: warning, job: levada, instance: a}
            exp_annotations:
              summary: 'a cannot upload 3 partitions.'
              runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#uploads-or-sweeps-fail

  - interval: 1m
    input_series:
      - {series: 'levada_store_sweep_failing{job="levada", instance="a"}', values: 0x9 1x60}
      - {series: 'levada_store_sweep_failing{job="levada-b", instance="c"}', values: 0x9 1x9 0x50}
    alert_rule_test:
      - {alertname: LevadaSweepFails, eval_time: 39m, exp_alerts: []}
      - alertname: LevadaSweepFails
        eval_time: 40m
        exp_alerts:
          - exp_labels: {severity: warning, job: levada}
            exp_annotations:
              summary: 'Deleted records of levada remain in object storage because its sweep (garbage collection) is failing.'
              runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#uploads-or-sweeps-fail

  - interval: 1m
    input_series:
      - {series: 'levada_store_pending_bytes{job="levada", instance="a"}', values: 0+10x99}
      - series: 'levada_store_pending_bytes{job="levada", instance="b"}'
        values: 0+1000x9 0+1000x9 0+1000x9 0+1000x9 0+1000x9 0+1000x9 0+1000x9 0+1000x9 0+1000x9 0+1000x9
    alert_rule_test:
      - {alertname: LevadaUploadsFallBehind, eval_time: 69m, exp_alerts: []}
      - alertname: LevadaUploadsFallBehind
        eval_time: 70m
        exp_alerts:
          - exp_labels: {severity: warning, job: levada, instance: a}
            exp_annotations:
              summary: 'a uploads records more slowly than they arrive.'
              runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#uploads-or-backups-are-late

  - interval: 1m
    input_series:
      - {series: 'levada_store_bytes{job="levada", instance="a"}', values: 1x70}
      - {series: 'levada_store_bytes{job="levada-b", instance="b"}', values: 1x70}
      - {series: 'levada_store_bytes{job="levada-c", instance="c"}', values: 0x70}
      - {series: 'levada_backup_age_seconds{job="levada", instance="a"}', values: 1260+60x9 1860+60x9 stale}
      - {series: 'levada_backup_age_seconds{job="levada-b", instance="b"}', values: 600x70}
    alert_rule_test:
      - {alertname: LevadaBackupOld, eval_time: 39m, exp_alerts: []}
      - alertname: LevadaBackupOld
        eval_time: 40m
        exp_alerts:
          - exp_labels: {severity: warning, job: levada}
            exp_annotations:
              summary: 'levada has no backup from the last hour.'
              runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#uploads-or-backups-are-late

  - interval: 1m
    input_series:
      - {series: 'levada_table_failing{job="levada", instance="a", topic="orders"}', values: 0x9 1x20}
      - {series: 'levada_table_failing{job="levada", instance="a", topic="clicks"}', values: 0x30}
    alert_rule_test:
      - {alertname: LevadaTableFails, eval_time: 19m, exp_alerts: []}
      - alertname: LevadaTableFails
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: levada, topic: orders}
            exp_annotations:
              summary: 'An error blocks writes to the Iceberg table of orders.'
              runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#a-table-is-late

  - interval: 1m
    input_series:
      - {series: 'levada_table_lag{job="levada", instance="a", topic="orders"}', values: 0+10x99}
      - series: 'levada_table_lag{job="levada", instance="a", topic="clicks"}'
        values: 0+1000x9 0+1000x9 0+1000x9 0+1000x9 0+1000x9 0+1000x9 0+1000x9 0+1000x9 0+1000x9 0+1000x9
    alert_rule_test:
      - {alertname: LevadaTableFallsBehind, eval_time: 69m, exp_alerts: []}
      - alertname: LevadaTableFallsBehind
        eval_time: 70m
        exp_alerts:
          - exp_labels: {severity: warning, job: levada, topic: orders}
            exp_annotations:
              summary: 'The Iceberg table of orders is writing records more slowly than they arrive.'
              runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#a-table-is-late

  - interval: 1m
    input_series:
      - {series: 'levada_table_skipped{job="levada", instance="a", topic="orders"}', values: 5x9 6x9}
      - {series: 'levada_table_skipped{job="levada", instance="a", topic="clicks"}', values: 5x20}
    alert_rule_test:
      - {alertname: LevadaTableSkipsRecords, eval_time: 9m, exp_alerts: []}
      - alertname: LevadaTableSkipsRecords
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, job: levada, topic: orders}
            exp_annotations:
              summary: 'Records of orders were lost before they reached its Iceberg table.'
              runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#a-table-lacks-values

  - interval: 1m
    input_series:
      - {series: 'levada_table_bad_rows{job="levada", instance="a", topic="orders"}', values: 5x9 6x9}
      - {series: 'levada_table_bad_rows{job="levada", instance="a", topic="clicks"}', values: 20-1x19}
    alert_rule_test:
      - {alertname: LevadaTableGetsBadRows, eval_time: 9m, exp_alerts: []}
      - alertname: LevadaTableGetsBadRows
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, job: levada, topic: orders}
            exp_annotations:
              summary: 'Records of orders do not match the schema of its Iceberg table.'
              runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#a-table-lacks-values
