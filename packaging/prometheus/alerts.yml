# Alert rules for Paddock. Name this file in rule_files of prometheus.yml.
# ZooKeeper's metrics are selected by the end of their names, so that the rules hold with any metricsProvider.prefix,
# and with paddock.metrics.totalSuffix.
# They are joined with paddock_build_info first, because ZooKeeper and other applications export such names too.
# Subqueries have their own step, because the evaluation interval may miss a counter that a restart resets.
# Each runbook annotation is a path in Paddock's repository.
groups:
  - name: paddock
    rules:
      # A pod is identified by its name, because its address changes. ALERTS keeps the alert firing after the first day.
      - alert: PaddockDown
        expr: >-
          up{pod=""} == 0 and on (job, instance, namespace, pod)
          (max_over_time(paddock_build_info[1d]) or max_over_time(ALERTS{alertname="PaddockDown",alertstate="firing"}[1d]))
          or up{pod!=""} == 0 and on (job, namespace, pod)
          (max_over_time(paddock_build_info[1d]) or max_over_time(ALERTS{alertname="PaddockDown",alertstate="firing"}[1d]))
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.instance }} is not responding to scrapes.'
          description: Run paddock status --config on its host, and restart no other server. The ensemble needs a majority of its voters.
          runbook: docs/operating/troubleshooting.md#the-server-does-not-start
      # A dead member raises only PaddockDown, or PaddockVoterMissing if Prometheus has no target for it. The rules for its symptoms
      # on the other members fire only for what the following counts do not explain. They must stay below PaddockDown, in this group.
      - record: paddock:observer_down
        expr: >-
          max by (job, instance, namespace, pod, app_kubernetes_io_instance) (ALERTS{alertname="PaddockDown",alertstate="firing"})
          and on (job, instance, namespace, pod)
          (max_over_time(paddock_role{role="observer"}[1d]) == 1 or max_over_time(paddock:observer_down[1d]))
      - record: paddock:voters_down
        expr: >-
          count by (job, namespace, app_kubernetes_io_instance)
          (ALERTS{alertname="PaddockDown",alertstate="firing"} unless on (job, instance, namespace, pod) paddock:observer_down)
      # The voters that do not follow this leader.
      - record: paddock:voters_missing
        expr: >-
          ({__name__=~"(.+_)?quorum_size"} and on (job, instance) paddock_build_info) - 1
          - ({__name__=~"(.+_)?synced_followers"} and on (job, instance) paddock_build_info)
          + ({__name__=~"(.+_)?synced_non_voting_followers"} and on (job, instance) paddock_build_info)
      # A member that runs without a leader is not dead, and the state of its links may be the cause.
      - record: paddock:voters_dead
        expr: >-
          clamp_min(max by (job, namespace, app_kubernetes_io_instance) (paddock:voters_missing)
          - sum by (job, namespace, app_kubernetes_io_instance) (paddock_role{role=~"looking|read_only"}), 0)
          or paddock:voters_down
      - record: paddock:members_dead
        expr: 'sum by (job, namespace, app_kubernetes_io_instance) (paddock:voters_dead or paddock:observer_down)'
      # Prometheus drops a pod that has no address, so `up` disappears instead of becoming 0. The third label is the Helm release.
      - alert: PaddockEnsembleAbsent
        expr: >-
          count by (job, namespace, app_kubernetes_io_instance) (max_over_time(paddock_build_info[1d]))
          unless count by (job, namespace, app_kubernetes_io_instance)
          (up == 1 and on (job, instance, namespace, pod) max_over_time(paddock_build_info[1d]))
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: 'No server of the job {{ $labels.job }} is responding to scrapes.'
          description: The ensemble is probably down. Check for evicted or pending pods. If you removed it, silence this alert for a day.
          runbook: docs/operating/troubleshooting.md#no-quorum
      - alert: PaddockFailureToleranceReduced
        expr: >-
          paddock_failure_tolerance < paddock_failure_tolerance_configured
          unless paddock_failure_tolerance + paddock:voters_missing >= paddock_failure_tolerance_configured
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'The ensemble of {{ $labels.instance }} tolerates fewer failures than it should: {{ $value }}.'
          description: Run paddock status --ensemble for the cause. Do not restart another server until it is fixed.
          runbook: docs/operating/inspecting.md#failure-tolerance
      # A tenant's rate limit is usually meant to throttle, and a pending restart is no fault. The label has underscores for hyphens.
      - alert: PaddockFinding
        expr: >-
          paddock_findings{code!~"tenant_throttled|restart_pending"} > 0
          unless paddock_findings{code="peer_unreachable"}
          <= on (job, namespace, app_kubernetes_io_instance) group_left () paddock:members_dead
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} reports the problem {{ reReplaceAll "_" "-" $labels.code }}.'
          description: Run paddock status --config on its host for the cause, and look up the code in the troubleshooting guide.
          runbook: docs/operating/troubleshooting.md#findings
      - alert: PaddockNoLeader
        expr: 'sum without (role) (paddock_role{role=~"looking|read_only"}) > 0'
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.instance }} has no leader and accepts no writes.'
          description: Check that a majority of the voters are running and can reach each other's quorum and election ports.
          runbook: docs/operating/troubleshooting.md#no-quorum
      - alert: PaddockVoterMissing
        expr: >-
          paddock:voters_missing > 0
          unless paddock:voters_missing <= on (job, namespace, app_kubernetes_io_instance) group_left () paddock:voters_down
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: 'At least one voter is not following the leader {{ $labels.instance }}.'
          description: Run paddock status --config on the leader. Do not restart another server until the missing voter is back.
          runbook: docs/operating/troubleshooting.md#peer-unreachable
      - alert: PaddockFrequentElections
        expr: 'increase(({__name__=~"(.+_)?looking_count(_total)?"} and on (job, instance) paddock_build_info)[15m:15s]) > 4'
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} lost its leader more than four times in 15 minutes.'
          description: The LOOKING lines in the log give the reason. Check the network, the disks and syncLimit.
          runbook: docs/operating/troubleshooting.md#frequent-elections
      - alert: PaddockLearnerLagging
        expr: 'paddock_learner_lag_seconds > 1'
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: 'Server {{ $labels.learner }} is more than a second behind {{ $labels.instance }}.'
          description: The lagging server returns stale data, and is disconnected after syncLimit. Check its disk and network.
          runbook: docs/operating/troubleshooting.md#high-latency-slow-fsync-or-a-hung-disk
      - alert: PaddockDiskHangs
        expr: 'paddock_disk_wait_seconds > 10'
        labels: {severity: critical}
        annotations:
          summary: 'The transaction log disk of {{ $labels.instance }} has stalled.'
          description: The server cannot acknowledge writes, so the ensemble tolerates fewer failures. Check the dataLogDir volume.
          runbook: docs/operating/troubleshooting.md#disk-stalled
      - alert: PaddockMemberLacksCpu
        expr: 'paddock_ailing{cause="cpu"} == 1'
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} is not getting enough CPU time.'
          description: Client requests are delayed. Raise the server's CPU limit, or move other work off its host.
          runbook: docs/operating/troubleshooting.md#cpu-starvation
      - alert: PaddockLeaderFarAway
        expr: 'paddock_ailing{cause="distance"} == 1'
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: 'The leader {{ $labels.instance }} has much higher latency to a quorum than another server.'
          description: All writes are delayed. Check paddock_peer_round_trip_seconds, and run paddock transfer-leader.
          runbook: docs/operating/troubleshooting.md#leader-distant
      - alert: PaddockLinkDown
        expr: >-
          paddock_peer_link_down == 1
          unless ignoring (peer) sum without (peer) (paddock_peer_link_down)
          <= on (job, namespace, app_kubernetes_io_instance) group_left () paddock:members_dead
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: 'The connection between {{ $labels.instance }} and server {{ $labels.peer }} is down or stalled.'
          description: If both servers are running, check the MTU and the firewall rules for the quorum and election ports.
          runbook: docs/operating/troubleshooting.md#network-partition-packet-loss-or-mtu-mismatch
      - alert: PaddockLinkDamagesBytes
        expr: 'increase(paddock_peer_damaged_total[1h]) > 0'
        labels: {severity: warning}
        annotations:
          summary: 'Data from server {{ $labels.peer }} to {{ $labels.instance }} was corrupted in transit.'
          description: The data was discarded. Check network cards, switches and tunnels, which may also corrupt client traffic.
          runbook: docs/operating/troubleshooting.md#network-corruption
      - alert: PaddockLeaderWasUnfit
        expr: 'increase(paddock_leader_moves_total{reason=~"disk|links|cpu"}[1h]) > 0'
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} stepped down as leader within the last hour ({{ $labels.reason }}).'
          description: The server's log gives the cause. The fault may appear only while this server is the leader.
          runbook: docs/operating/troubleshooting.md#frequent-elections
      - alert: PaddockSlowFsync
        expr: 'histogram_quantile(0.99, rate(paddock_fsync_duration_seconds_bucket[5m])) > 0.5'
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: 'The 99th percentile of fsync latency on {{ $labels.instance }} exceeds 0.5 s.'
          description: Every write waits for an fsync. Move dataLogDir to a dedicated disk.
          runbook: docs/operating/troubleshooting.md#slow-fsync
      - alert: PaddockSlowWrites
        expr: >-
          rate(({__name__=~"(.+_)?updatelatency_sum"} and on (job, instance) paddock_build_info)[5m:15s])
          / rate(({__name__=~"(.+_)?updatelatency_count"} and on (job, instance) paddock_build_info)[5m:15s]) > 100
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: 'Writes through {{ $labels.instance }} take more than 100 ms on average.'
          description: Check the fsync latency and the queue lengths on the leader and its followers.
          runbook: docs/operating/troubleshooting.md#high-latency-slow-fsync-or-a-hung-disk
      - alert: PaddockQueueNearlyFull
        expr: 'paddock_queue_length / (paddock_queue_limit > 0) > 0.8'
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'The queue {{ $labels.queue }} on {{ $labels.instance }} is more than 80% full.'
          description: When the queue is full, senders are throttled or disconnected. Reduce the load, or find the bottleneck.
          runbook: docs/operating/troubleshooting.md#high-latency-slow-fsync-or-a-hung-disk
      - alert: PaddockConnectionsRejected
        expr: 'increase(({__name__=~"(.+_)?connection_rejected(_total)?"} and on (job, instance) paddock_build_info)[5m:15s]) > 0'
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} keeps rejecting connections.'
          description: Look for a client that leaks connections, or raise maxClientCnxns, maxCnxns or the connection throttle.
          runbook: docs/operating/troubleshooting.md#connection-limit
      - alert: PaddockFileDescriptorsLow
        expr: 'process_open_fds / process_max_fds > 0.8 and on (job, instance) paddock_build_info'
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} uses more than 80% of its file descriptors.'
          description: Raise the hard limit on open files, or set maxCnxns.
          runbook: docs/operating/troubleshooting.md#open-files
      - alert: PaddockDigestMismatch
        expr: 'increase(({__name__=~"(.+_)?digest_mismatches_count(_total)?"} and on (job, instance) paddock_build_info)[1h:15s]) > 0'
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.instance }} detected a digest mismatch with its leader.'
          description: The server with the wrong data repairs itself. Identify that server in the logs, and check its memory and disk.
          runbook: docs/operating/self-repair.md#digest-mismatch-inconsistent-data-between-servers
      - alert: PaddockMemberWaits
        expr: 'paddock_waiting{reason=~"empty|lost|damaged|membership"} == 1'
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.instance }} cannot vote until it has recovered its data ({{ $labels.reason }}).'
          description: The log and the web page name the servers that recovery needs. Start them, and do not restart any other server.
          runbook: docs/operating/self-repair.md#when-recovery-needs-an-operator
      - alert: PaddockMemberDiffers
        expr: 'paddock_waiting{reason="differs"} == 1'
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.instance }} has stopped serving because of a digest mismatch.'
          description: The server will copy the data that a quorum agrees on. Check its memory and disk.
          runbook: docs/operating/self-repair.md#digest-mismatch-inconsistent-data-between-servers
      - alert: PaddockMemberOfOtherHistory
        expr: 'paddock_waiting{reason="other_history"} == 1'
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.instance }} cannot join the ensemble because its data has diverged.'
          description: Recovery is not automatic. Decide which data to keep, and follow the runbook.
          runbook: docs/operating/self-repair.md#resolve-diverged-data
      - alert: PaddockDataRepaired
        expr: 'paddock_repairs > 0'
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} repaired corrupt data within the last hour.'
          description: The log describes the corruption. Check the server's disk and memory.
          runbook: docs/operating/self-repair.md#corrupt-transaction-log-or-snapshot
      - alert: PaddockRepairsRepeat
        expr: 'paddock_repairs >= 3'
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.instance }} repaired corrupt data at least three times within the last hour.'
          description: Replace the disk or the host. After five repairs within an hour, further corruption stops the server.
          runbook: docs/operating/disaster-recovery.md#replace-a-failed-disk-or-server
      - alert: PaddockScrubFindings
        expr: 'increase(paddock_scrub_findings_total[1d]) > 0'
        labels: {severity: warning}
        annotations:
          summary: 'A scrub found corruption on {{ $labels.instance }} within the last day.'
          description: The log says what was corrupt and whether it was repaired. Check the server's disk and memory.
          runbook: docs/operating/self-repair.md#corrupt-transaction-log-or-snapshot
      # Before the first scrub the time counts from the start.
      - alert: PaddockScrubOverdue
        expr: >-
          time() - (paddock_scrub_completed_seconds > 0 or process_start_time_seconds and paddock_scrub_completed_seconds)
          > 2 * clamp_min(paddock_scrub_interval_seconds > 0, 86400)
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} has not completed a scrub for two days.'
          description: Corruption may go unnoticed. Look for scrub errors in the log, and check paddock.scrub.intervalHours.
          runbook: docs/operating/running.md#scrub
      - alert: PaddockTreeNearCeiling
        expr: 'paddock_tree_bytes / (paddock_tree_bytes_max > 0) >= 0.8'
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: 'The tree on {{ $labels.instance }} uses {{ $value | humanizePercentage }} of its memory limit.'
          description: At the limit, writes that add data fail. Delete znodes, or add memory to the server in paddock_tree_ceiling_member.
          runbook: docs/operating/memory.md#when-the-tree-is-full
      - alert: PaddockDiskSpaceLow
        expr: 'paddock_disk_free_bytes / paddock_disk_size_bytes < 0.1'
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'The {{ $labels.dir }} volume of {{ $labels.instance }} has less than 10% free space.'
          description: The server cannot run on a full disk. Free space with paddock purge, or enlarge the volume.
          runbook: docs/operating/troubleshooting.md#disk-space-low
      - alert: PaddockSnapshotFailed
        expr: 'increase(({__name__=~"(.+_)?snapshot_error_count(_total)?"} and on (job, instance) paddock_build_info)[1h:15s]) > 0'
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} could not write a snapshot.'
          description: Check the free space in dataDir. The server's log gives the error.
          runbook: docs/operating/troubleshooting.md#snapshot-failed
      - alert: PaddockCertificateExpiresSoon
        expr: 'paddock_certificate_expiry_seconds{store!~".*_crl"} < 14 * 86400 > 0'
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: 'A certificate in {{ $labels.store }} on {{ $labels.instance }} expires within 14 days.'
          description: Replace the file. The server loads it without a restart.
          runbook: docs/operating/tls-setup.md#4-renew-a-certificate-without-a-restart
      - alert: PaddockCertificateExpired
        expr: 'paddock_certificate_expiry_seconds <= 0'
        labels: {severity: critical}
        annotations:
          summary: 'A certificate in {{ $labels.store }} on {{ $labels.instance }} has expired.'
          description: TLS handshakes that need this certificate fail. Replace the file.
          runbook: docs/operating/tls-setup.md#4-renew-a-certificate-without-a-restart
      - alert: PaddockCertificateReloadFailing
        expr: 'paddock_certificate_reload_failing == 1'
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} cannot load the changed certificates in {{ $labels.store }}.'
          description: The old certificates stay in use, but a restart would fail. The server's log gives the cause.
          runbook: docs/operating/troubleshooting.md#certificate-invalid
      - alert: PaddockReloadFailed
        expr: 'increase(paddock_reload_failures[1h]) > 0'
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} rejected a configuration reload.'
          description: The old settings still apply. Correct the file before the next restart.
          runbook: docs/reference/messages.md#tls-and-reload-messages
      - alert: PaddockAuditEventsDropped
        expr: 'increase(paddock_audit_events_dropped[1h]) > 0'
        labels: {severity: warning}
        annotations:
          summary: 'Events are missing from the audit log of {{ $labels.instance }}.'
          description: Check the free space and the speed of the disk that holds the audit log.
          runbook: docs/operating/audit-log.md#a-slow-or-full-disk
      - alert: PaddockStoreFetchesSlow
        expr: 'rate(paddock_store_fetch_time_us_total[5m]) / rate(paddock_store_fetches_total[5m]) > 50000'
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: 'Disk store reads on {{ $labels.instance }} take more than 50 ms on average.'
          description: Raise paddock.storeCache, or put paddock.storeDir on a faster disk.
          runbook: docs/operating/disk-store.md#size-the-memory-and-disk
      - alert: PaddockStoreCompactionBehind
        expr: 'rate(paddock_store_braked_ms_total[5m]) > 250'
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: 'Writes on {{ $labels.instance }} wait for compaction more than a quarter of the time.'
          description: Reduce the write rate, use a faster disk or CPU, or raise paddock.storeCache if it is very small.
          runbook: docs/operating/disk-store.md#size-the-memory-and-disk
  - name: paddock-archive
    rules:
      - alert: PaddockArchiveBehind
        expr: 'paddock_archive_lag_seconds > 60'
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: 'The archive of {{ $labels.instance }} is more than a minute behind.'
          description: Recent writes are not backed up. The archiver's log says whether the servers or the storage target are failing.
          runbook: docs/operating/troubleshooting.md#the-archive-is-behind-or-incomplete
      - alert: PaddockArchiverStoresNothing
        expr: 'max_over_time(paddock_archive_ready[10m]) == 0'
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: 'The archiver {{ $labels.instance }} is not storing any data.'
          description: The archiver may be in a restart loop. Its log gives the cause.
          runbook: docs/operating/troubleshooting.md#the-archive-is-behind-or-incomplete
      - alert: PaddockArchiverAbsent
        expr: >-
          count by (job, namespace) (max_over_time(paddock_archive_lag_seconds[1d]))
          unless count by (job, namespace) (paddock_archive_lag_seconds)
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: 'The archiver of {{ $labels.job }} is not responding to scrapes.'
          description: Start the archiver before the servers purge transaction logs that it has not read.
          runbook: docs/operating/troubleshooting.md#the-archive-is-behind-or-incomplete
      - alert: PaddockArchiveGap
        expr: 'paddock_archive_last_gap_timestamp_seconds > 0 and time() - paddock_archive_last_gap_timestamp_seconds < 3600'
        labels: {severity: warning}
        annotations:
          summary: 'The archive of {{ $labels.instance }} has a new gap.'
          description: Unarchived logs were purged, or the ensemble was rolled back or lost data. Run paddock archive list to see the gap.
          runbook: docs/operating/archive.md#timelines-and-archive-ownership
      - alert: PaddockArchiverCertificate
        expr: 'paddock_archive_certificate_problems > 0'
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'A certificate of the archiver {{ $labels.instance }} is expiring, or its renewal is unusable.'
          description: Replace the file that the archiver's log names. No restart is needed.
          runbook: docs/operating/troubleshooting.md#certificate-expiring
      - alert: PaddockArchiveUpkeepFailing
        expr: 'increase(paddock_archive_failures_total{task=~"base|retention"}[2h]) > 1'
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: 'The {{ $labels.task }} task of the archiver {{ $labels.instance }} keeps failing.'
          description: The archive keeps growing, and restores take longer. The archiver's log gives the cause.
          runbook: docs/operating/troubleshooting.md#the-archive-is-behind-or-incomplete
