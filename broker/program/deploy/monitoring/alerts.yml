# Alert rules for Prometheus. The name of each cluster's job must begin with "levada". monitoring.md of the manual says how to set
# them up, and what to do for each alert.
groups:
  - name: levada-nodes
    rules:
      - alert: LevadaNotScraped
        expr: absent(up{job=~"levada.*"})
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: 'Prometheus has no job whose name begins with levada.'
          runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#set-up

      - alert: LevadaNodeDown
        expr: up{job=~"levada.*"} == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: 'Prometheus cannot read the metrics of {{ $labels.instance }}.'
          runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#a-node-is-down

      - alert: LevadaNodeDead
        expr: max by (job) (levada_nodes_dead) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.job }} has dead nodes: {{ $value }}.'
          runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#a-node-is-down

      - alert: LevadaLinkBroken
        expr: max by (job, from, to) (levada_link_broken) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: 'Node {{ $labels.from }} of {{ $labels.job }} cannot call node {{ $labels.to }}.'
          runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#a-link-is-broken

      - alert: LevadaNodeRestarts
        expr: changes(process_start_time_seconds{job=~"levada.*"}[30m]) >= 3
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} has restarted {{ $value }} times in 30 minutes.'
          runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#a-node-is-down

      # A node that starts has no levada_ready yet.
      - alert: LevadaNodeNotReady
        expr: max by (job, instance) (levada_build_info) unless on (job, instance) levada_ready == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.instance }} is not accepting writes.'
          runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#a-node-is-not-ready

      - alert: LevadaNoController
        expr: levada_controller == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.instance }} has no quorum.'
          runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#no-quorum

      - alert: LevadaOperatorNeeded
        expr: max by (job) (levada_cluster_obstacles) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'A drain or a partition of {{ $labels.job }} is waiting for an operator.'
          runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#the-cluster-waits-for-you

      - alert: LevadaVersionsDiffer
        expr: count by (job) (count by (job, version, commit) (levada_build_info)) > 1
        for: 6h
        labels: {severity: warning}
        annotations:
          summary: 'The nodes of {{ $labels.job }} have different versions.'
          runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#an-upgrade-is-not-finished

      - alert: LevadaClockSkewed
        expr: levada_clock_skew_seconds > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: 'The clock of {{ $labels.instance }} differs from the clocks of other nodes by about a minute or more.'
          runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#a-wrong-clock

      # The two metrics are equal on a node that uses the majority's time, which the alert above reports.
      - alert: LevadaClockDoubted
        expr: levada_clock_doubted_seconds > 0 unless levada_clock_doubted_seconds == levada_clock_skew_seconds
        labels: {severity: warning}
        annotations:
          summary: 'The clock of {{ $labels.instance }} differs from the expected time by more than a day.'
          runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#a-wrong-clock

      - alert: LevadaMemoryHigh
        expr: process_resident_memory_bytes / levada_memory_bytes_max > 0.9
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} uses more than 90 % of its memory.'
          runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#memory-or-files-run-out

      - alert: LevadaFilesHigh
        expr: process_open_fds{job=~"levada.*"} / process_max_fds > 0.9
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} uses more than 90 % of its open-file limit.'
          runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#memory-or-files-run-out

      - alert: LevadaConnectionsFull
        expr: |
          max by (job, instance) (
            increase(levada_http_refused_streams_total[5m]) > 0
              or levada_http_connections >= on (job, instance) levada_connections_max{listener="http"}
              or levada_kafka_connections >= on (job, instance) levada_connections_max{listener="kafka"}
          )
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} has reached its connection limit.'
          runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#connections-run-out

      - alert: LevadaConnectionsLowered
        expr: max by (job, instance) (levada_connections_wanted - levada_connections_max) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'The open-file limit of {{ $labels.instance }} lowers its --max-connections.'
          runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#connections-run-out

      - alert: LevadaRequestsFail
        expr: |
          sum by (job, instance) (rate(levada_http_requests_total{route!="/readyz", status=~"5.."}[5m]))
            / sum by (job, instance) (rate(levada_http_requests_total{route!="/readyz"}[5m])) > 0.05
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: 'More than 5 % of the HTTP requests to {{ $labels.instance }} fail.'
          runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#requests-fail

      # The metric is 0 without TLS.
      - alert: LevadaCertificateExpires
        expr: (levada_tls_certificate_expiry_seconds > 0) - time() < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: 'The certificate of {{ $labels.instance }} expires in less than 14 days.'
          runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#a-certificate-ends

      - alert: LevadaCertificateInvalid
        expr: levada_tls_reload_failed > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} cannot use its new certificate files.'
          runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#a-certificate-ends

  - name: levada-disks
    rules:
      # The second condition ignores a disk that is still mostly empty, where retention has not begun.
      - alert: LevadaDiskFillsUp
        expr: |
          predict_linear(levada_disk_free_bytes[1h], 4 * 3600) < 0
            and levada_disk_free_bytes / levada_disk_total_bytes < 0.4
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: 'At the current rate, the disk of {{ $labels.instance }} will be full within 4 hours.'
          runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#a-disk-fills-up

      - alert: LevadaDiskLow
        expr: levada_disk_low > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} is low on disk space.'
          runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#a-disk-fills-up

      - alert: LevadaDiskCritical
        expr: levada_disk_critical > 0
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.instance }} is rejecting producers because its disk is nearly full.'
          runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#a-disk-fills-up

      - alert: LevadaSyncsSlow
        expr: histogram_quantile(0.99, rate(levada_sync_duration_seconds_bucket[5m])) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: 'More than 1 % of the fsyncs on {{ $labels.instance }} take over half a second.'
          runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#a-disk-is-slow

      - alert: LevadaSyncHangs
        expr: levada_sync_pending_seconds > 5
        labels: {severity: critical}
        annotations:
          summary: 'An fsync on {{ $labels.instance }} has not returned for more than 5 seconds.'
          runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#a-disk-is-slow

      # After a power cut, the election comes before the node's first scrape, so the counter does not rise.
      - alert: LevadaUncleanElection
        expr: >-
          increase(levada_unclean_elections_total[1h]) > 0
          or (levada_unclean_elections_total > 0 and on (job, instance) time() - process_start_time_seconds < 3600)
        labels: {severity: critical}
        annotations:
          summary: 'Partitions that {{ $labels.instance }} leads may have lost acknowledged records.'
          runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#an-election-was-unclean

      - alert: LevadaRecordsDamaged
        expr: levada_damaged_ranges > 0
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.instance }} has damaged records.'
          runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#damaged-files

      - alert: LevadaPartitionsUnavailable
        expr: levada_partitions_unavailable > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.instance }} cannot open the files of some partitions.'
          runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#damaged-files

      - alert: LevadaCompactionFails
        expr: levada_compaction_failing > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} cannot compact some partitions.'
          runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#damaged-files

  - name: levada-partitions
    rules:
      - alert: LevadaPartitionsLeaderless
        expr: max by (job) (levada_partitions_leaderless) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.job }} has partitions without a leader: {{ $value }}.'
          runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#partitions-lack-replicas

      - alert: LevadaPartitionsBelowMinimum
        expr: max by (job) (levada_partitions_below_minimum) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.job }} has partitions that reject acks=all: {{ $value }}.'
          runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#partitions-lack-replicas

      - alert: LevadaPartitionsUnderReplicated
        expr: max by (job) (levada_partitions_under_replicated) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.job }} has partitions with a replica that is not in sync: {{ $value }}.'
          runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#partitions-lack-replicas

  - name: levada-readers
    rules:
      # Without the instance, so that a new coordinator does not restart the wait.
      - alert: LevadaGroupLosesRecords
        expr: min by (job, group) (levada_group_loss_in_seconds) < 6 * 3600
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: 'In {{ $value | humanizeDuration }}, retention will delete records that the group {{ or $labels.group "(other)" }} has not read.'
          runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#a-reader-falls-behind

      - alert: LevadaGroupFallsBehind
        expr: max by (job, group) (levada_group_catch_up_seconds) == Inf
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: 'At the current rates, the group {{ or $labels.group "(other)" }} will never catch up.'
          runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#a-reader-falls-behind

      # The series of a worker that keeps restarting can have gaps.
      - alert: LevadaGroupNeverCommits
        expr: max by (job, group) (max_over_time(levada_group_uncommitted_lag[5m])) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: 'The group {{ or $labels.group "(other)" }} has never committed in partitions with {{ $value }} records.'
          runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#a-group-does-not-commit

      - alert: LevadaProcessorLosesRecords
        expr: min by (job, processor) (levada_processor_loss_in_seconds) < 6 * 3600
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: 'In {{ $value | humanizeDuration }}, retention will delete records that the processor {{ or $labels.processor "(other)" }} has not read.'
          runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#a-reader-falls-behind

      - alert: LevadaProcessorFallsBehind
        expr: max by (job, processor) (levada_processor_catch_up_seconds) == Inf
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: 'At the current rates, the processor {{ or $labels.processor "(other)" }} will never catch up.'
          runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#a-reader-falls-behind

      - alert: LevadaProcessorFailed
        expr: max by (job) (levada_processors_failed) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.job }} has processors that have stopped because of an error.'
          runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#a-processor-has-failed

      - alert: LevadaModuleRolledBack
        expr: max by (job) (increase(levada_module_rollbacks_total[1h])) > 0
        labels: {severity: warning}
        annotations:
          summary: 'A new version of a module of {{ $labels.job }} has failed its trial, and was rolled back.'
          runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#a-module-was-rolled-back

  - name: levada-queues
    rules:
      # Records that no worker has and that wait for no time. Their number is not lower than 10 minutes before.
      - alert: LevadaQueueFallsBehind
        expr: >
          sum by (job, queue) (levada_queue_lag - levada_queue_locked - levada_queue_delayed)
          >= sum by (job, queue) (levada_queue_lag offset 10m - levada_queue_locked offset 10m - levada_queue_delayed offset 10m)
          > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: 'The queue {{ or $labels.queue "(other)" }} is not catching up. Records waiting for a worker: {{ $value }}.'
          runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#a-queue-falls-behind

      - alert: LevadaQueueLosesRecords
        expr: sum by (job, queue) (increase(levada_queue_lost_total[1h])) > 0
        labels: {severity: critical}
        annotations:
          summary: 'Records were removed before the queue {{ or $labels.queue "(other)" }} had finished them.'
          runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#a-queue-falls-behind

      - alert: LevadaQueueDeadLetters
        expr: sum by (job, queue) (increase(levada_queue_dead_letters_total[1h]) + increase(levada_queue_discarded_total[1h])) > 0
        labels: {severity: warning}
        annotations:
          summary: 'The queue {{ or $labels.queue "(other)" }} has dead-lettered or discarded records in the last hour.'
          runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#a-queue-gives-up-records

      # Without records, a webhook has no chance to succeed again.
      - alert: LevadaWebhookFails
        expr: max by (job, queue) (levada_webhook_failures_in_a_row) >= 5 and sum by (job, queue) (levada_queue_lag) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'The webhook of the queue {{ or $labels.queue "(other)" }} has failed {{ $value }} times in a row.'
          runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#a-webhook-fails

  - name: levada-mirrors
    rules:
      # Before its first commit, a mirror has no lag.
      - alert: LevadaMirrorBehind
        expr: max by (job, mirror) (levada_mirror_lag_seconds) > 60 or max by (job, mirror) (levada_mirror_waiting) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: 'The mirror {{ or $labels.mirror "(other)" }} is behind its database.'
          runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#a-mirror-is-behind

      - alert: LevadaMirrorHoldsWal
        expr: max by (job, mirror) (levada_mirror_held_wal_bytes) > 2 * 1024 ^ 3
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: 'The database of the mirror {{ or $labels.mirror "(other)" }} keeps {{ $value | humanize1024 }}B of WAL for it.'
          runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#a-mirror-is-behind

      - alert: LevadaMirrorTableFailed
        expr: max by (job, mirror) (levada_mirror_failed_tables) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'The mirror {{ or $labels.mirror "(other)" }} cannot replicate {{ $value }} of its tables.'
          runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#a-mirrored-table-has-failed

  - name: levada-store
    rules:
      - alert: LevadaStoreUnavailable
        expr: levada_store_available == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} cannot use object storage.'
          runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#the-object-store-is-unavailable

      - alert: LevadaStoreTakenOver
        expr: max by (job) (levada_store_taken_over) > 0
        labels: {severity: critical}
        annotations:
          summary: 'Another cluster has taken over the object storage of {{ $labels.job }}.'
          runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#the-object-store-is-taken-over

      - alert: LevadaStoreDamaged
        expr: max by (job) (levada_store_bad_objects) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: 'The object storage of {{ $labels.job }} has {{ $value }} missing or damaged objects.'
          runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#the-object-store-is-damaged

      - alert: LevadaUploadsFail
        expr: levada_store_failing_uploads > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} cannot upload {{ $value }} partitions.'
          runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#uploads-or-sweeps-fail

      - alert: LevadaSweepFails
        expr: max by (job) (levada_store_sweep_failing) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: 'Deleted records of {{ $labels.job }} remain in object storage because its sweep (garbage collection) is failing.'
          runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#uploads-or-sweeps-fail

      # The value rises and falls with each upload. Here its lowest point is above its highest point of an hour ago.
      - alert: LevadaUploadsFallBehind
        expr: min_over_time(levada_store_pending_bytes[30m]) > max_over_time(levada_store_pending_bytes[30m] offset 1h)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} uploads records more slowly than they arrive.'
          runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#uploads-or-backups-are-late

      # The second line is for a store that has records, and no backup yet.
      - alert: LevadaBackupOld
        expr: |
          min by (job) (levada_backup_age_seconds) > 1800
            or (max by (job) (levada_store_bytes) > 0 unless on (job) levada_backup_age_seconds)
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.job }} has no backup from the last hour.'
          runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#uploads-or-backups-are-late

      - alert: LevadaTableFails
        expr: max by (job, topic) (levada_table_failing) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: 'An error blocks writes to the Iceberg table of {{ or $labels.topic "(other)" }}.'
          runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#a-table-is-late

      - alert: LevadaTableFallsBehind
        expr: |
          max by (job, topic) (min_over_time(levada_table_lag[30m]))
            > max by (job, topic) (max_over_time(levada_table_lag[30m] offset 1h))
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: 'The Iceberg table of {{ or $labels.topic "(other)" }} is writing records more slowly than they arrive.'
          runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#a-table-is-late

      - alert: LevadaTableSkipsRecords
        expr: max by (job, topic) (delta(levada_table_skipped[1h])) > 0
        labels: {severity: warning}
        annotations:
          summary: 'Records of {{ or $labels.topic "(other)" }} were lost before they reached its Iceberg table.'
          runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#a-table-lacks-values

      - alert: LevadaTableGetsBadRows
        expr: max by (job, topic) (delta(levada_table_bad_rows[1h])) > 0
        labels: {severity: warning}
        annotations:
          summary: 'Records of {{ or $labels.topic "(other)" }} do not match the schema of its Iceberg table.'
          runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#a-table-lacks-values
