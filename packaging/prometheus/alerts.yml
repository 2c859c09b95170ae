# Alert rules for Paddock. Name this file in rule_files of prometheus.yml.
# ZooKeeper's metrics are selected by the end of their names, so that the rules hold with any metricsProvider.prefix.
groups:
  - name: paddock
    rules:
      - alert: PaddockDown
        expr: 'up == 0 and on (job) max_over_time(paddock_build_info[1d])'
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.instance }} does not answer scrapes.'
          description: Check the process and the end of its log. Without a majority of its voters the ensemble stops.
      - alert: PaddockNoLeader
        expr: 'sum without (role) (paddock_role{role=~"looking|read_only"}) > 0'
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.instance }} has no leader and takes no writes.'
          description: Check that a majority of the voters runs, and that they reach the quorum and election ports of each other.
      - alert: PaddockVoterMissing
        expr: '{__name__=~"(.+_)?synced_followers"} - {__name__=~"(.+_)?synced_non_voting_followers"} + 1 < {__name__=~"(.+_)?quorum_size"}'
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'Not all voters follow the leader {{ $labels.instance }}.'
          description: The ensemble tolerates fewer failures. Do not restart another member until the missing one is back.
      - alert: PaddockFrequentElections
        expr: 'increase({__name__=~"(.+_)?looking_count"}[15m]) > 4'
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} lost its leader more than four times in 15 minutes.'
          description: The LOOKING lines of the log give the reason. Check the network, the disks and syncLimit.
      - alert: PaddockLearnerLagging
        expr: 'paddock_learner_lag_seconds > 1'
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: 'Server {{ $labels.learner }} is more than a second behind {{ $labels.instance }}.'
          description: Its clients read old data, and it is dropped at syncLimit. Check its disk and its link.
      - alert: PaddockDiskHangs
        expr: 'paddock_disk_wait_seconds > 10'
        labels: {severity: critical}
        annotations:
          summary: 'The disk of {{ $labels.instance }} does not answer.'
          description: It acknowledges no write, so the ensemble tolerates fewer failures. Check the volume of dataLogDir.
      - alert: PaddockMemberLacksCpu
        expr: 'paddock_ailing{cause="cpu"} == 1'
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} waits for a processor most of the time.'
          description: Its clients wait too. Raise its limit on the CPU, or move other work off its host.
      - alert: PaddockLeaderFarAway
        expr: 'paddock_ailing{cause="distance"} == 1'
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: 'The leader {{ $labels.instance }} is much farther from a quorum than another member.'
          description: Every write pays for that. Look at paddock_peer_round_trip_seconds, and move the leader with paddock transfer-leader.
      - alert: PaddockLinkDown
        expr: 'paddock_peer_link_down == 1'
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: 'The link between {{ $labels.instance }} and server {{ $labels.peer }} carries nothing.'
          description: If that member runs, check firewalls and the MTU between the two, for the quorum port and the election port.
      - alert: PaddockLinkDamagesBytes
        expr: 'increase(paddock_peer_damaged_total[1h]) > 0'
        labels: {severity: warning}
        annotations:
          summary: 'Bytes from server {{ $labels.peer }} to {{ $labels.instance }} have changed on their way.'
          description: They were dropped. Check the cards, switches and tunnels between the two, which may damage the traffic of clients too.
      - alert: PaddockLeaderWasUnfit
        expr: 'increase(paddock_leader_moves_total{reason=~"disk|links|cpu"}[1h]) > 0'
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} has given up the lead within the last hour ({{ $labels.reason }}).'
          description: The fault may show only while it leads. Its log has the cause.
      - alert: PaddockSlowFsync
        expr: 'histogram_quantile(0.99, rate(paddock_fsync_duration_seconds_bucket[5m])) > 0.5'
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: '1 % of the fsyncs of {{ $labels.instance }} take more than 0.5 s.'
          description: Every write waits for the disk. Give dataLogDir a device of its own.
      - alert: PaddockSlowWrites
        expr: 'rate({__name__=~"(.+_)?updatelatency_sum"}[5m]) / rate({__name__=~"(.+_)?updatelatency_count"}[5m]) > 100'
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: 'Writes through {{ $labels.instance }} take more than 100 ms on average.'
          description: Look at the fsync times of the leader and its followers, and at the queues.
      - alert: PaddockQueueNearlyFull
        expr: 'paddock_queue_length / (paddock_queue_limit > 0) > 0.8'
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'The queue {{ $labels.queue }} of {{ $labels.instance }} is more than 80 % full.'
          description: At its limit the senders are slowed down or disconnected. Reduce the load, or find what drains it too slowly.
      - alert: PaddockConnectionsRejected
        expr: 'increase({__name__=~"(.+_)?connection_rejected"}[5m]) > 0'
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} keeps rejecting connections.'
          description: Look for a client that leaks connections, or raise maxClientCnxns, maxCnxns or the connection throttle.
      - alert: PaddockFileDescriptorsLow
        expr: 'process_open_fds / process_max_fds > 0.8 and on (job, instance) paddock_build_info'
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} uses more than 80 % of its file descriptors.'
          description: Raise the hard limit of open files, or set maxCnxns.
      - alert: PaddockDigestMismatch
        expr: 'increase({__name__=~"(.+_)?digest_mismatches_count"}[1h]) > 0'
        labels: {severity: critical}
        annotations:
          summary: 'The tree of {{ $labels.instance }} has differed from that of its leader.'
          description: The member whose tree is wrong gets the right one by itself. Find it in the logs, and check its memory and its disk.
      - alert: PaddockMemberWaits
        expr: 'paddock_waiting{reason=~"empty|lost|damaged"} == 1'
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.instance }} has no vote and waits for data ({{ $labels.reason }}).'
          description: Its log and its web page say for whom it waits. Start those members, and do not restart another one.
      - alert: PaddockMemberDiffers
        expr: 'paddock_waiting{reason="differs"} == 1'
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.instance }} has stopped serving, since its tree differs.'
          description: It takes the tree of a leader that a quorum agrees with. Check its memory and its disk.
      - alert: PaddockMemberOfOtherHistory
        expr: 'paddock_waiting{reason="other_history"} == 1'
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.instance }} has another history than the other members, and stays out.'
          description: This does not heal by itself. Decide whose data is right; its log says what to do then.
      - alert: PaddockDataRepaired
        expr: 'paddock_repairs > 0'
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} has repaired damaged data within the last hour.'
          description: Its log names the damage. Check its disk and its memory.
      - alert: PaddockRepairsRepeat
        expr: 'paddock_repairs >= 3'
        labels: {severity: critical}
        annotations:
          summary: 'The data of {{ $labels.instance }} is damaged again and again.'
          description: Replace its disk or its machine. After five repairs within an hour the next damage ends the process.
      - alert: PaddockScrubFindings
        expr: 'increase(paddock_scrub_findings_total[1d]) > 0'
        labels: {severity: warning}
        annotations:
          summary: 'The scrub of {{ $labels.instance }} has found damage within the last day.'
          description: Its log says what was damaged, and whether it is repaired. Check its disk and its memory.
      # Before the first scrub the time counts from the start. The default interval is one day.
      - alert: PaddockScrubOverdue
        expr: 'time() - (paddock_scrub_completed_seconds > 0 or process_start_time_seconds and paddock_scrub_completed_seconds) > 2 * 86400'
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} has completed no scrub for two days.'
          description: Damage may go unnoticed. Look for errors of the scrub in its log, and check its settings.
      - alert: PaddockTreeNearCeiling
        expr: 'paddock_tree_bytes / (paddock_tree_bytes_max > 0) >= 0.8'
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: 'The tree of {{ $labels.instance }} takes {{ $value | humanizePercentage }} of its ceiling.'
          description: At the ceiling growth is refused. Delete znodes, or give more memory to the member in paddock_tree_ceiling_member.
      - alert: PaddockSnapshotFailed
        expr: 'increase({__name__=~"(.+_)?snapshot_error_count"}[1h]) > 0'
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} could not write a snapshot.'
          description: Check the free space of dataDir. The log of the server has the error.
      - alert: PaddockCertificateExpiresSoon
        expr: 'paddock_certificate_expiry_seconds < 14 * 86400 > 0'
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: 'A certificate in {{ $labels.store }} of {{ $labels.instance }} expires within 14 days.'
          description: Replace the file. The server loads it without a restart.
      - alert: PaddockCertificateExpired
        expr: 'paddock_certificate_expiry_seconds <= 0'
        labels: {severity: critical}
        annotations:
          summary: 'A certificate in {{ $labels.store }} of {{ $labels.instance }} has expired.'
          description: Handshakes that depend on it fail. Replace the file.
      - alert: PaddockCertificateReloadFailing
        expr: 'paddock_certificate_reload_failing == 1'
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} cannot load the new files of {{ $labels.store }}.'
          description: The old certificates stay in use, but a restart would fail. The log of the server has the cause.
      - alert: PaddockReloadFailed
        expr: 'increase(paddock_reload_failures[1h]) > 0'
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} refused to reload its configuration.'
          description: The old settings stay in force. Correct the file before the next restart.
      - alert: PaddockAuditEventsDropped
        expr: 'increase(paddock_audit_events_dropped[1h]) > 0'
        labels: {severity: warning}
        annotations:
          summary: 'Events are missing from the audit log of {{ $labels.instance }}.'
          description: Check the free space and the speed of the disk that holds the audit log.
      - alert: PaddockStoreFetchesSlow
        expr: 'rate(paddock_store_fetch_time_us_total[5m]) / rate(paddock_store_fetches_total[5m]) > 50000'
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: 'Fetches from the disk store of {{ $labels.instance }} take more than 50 ms.'
          description: Raise paddock.storeCache, or put paddock.storeDir on a faster disk.
      - alert: PaddockStoreCompactionBehind
        expr: 'rate(paddock_store_braked_ms_total[5m]) > 250'
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: 'Writes on {{ $labels.instance }} wait for compaction more than a quarter of the time.'
          description: The disk or the CPU is too slow for this rate of writes, or paddock.storeCache is very small.
  - name: paddock-archive
    rules:
      - alert: PaddockArchiveBehind
        expr: 'paddock_archive_lag_seconds > 60'
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: 'The archive of {{ $labels.instance }} is more than a minute behind.'
          description: A disaster would lose the writes since then. The log of the archiver says whether the members or the target fail.
      - alert: PaddockArchiverStoresNothing
        expr: 'max_over_time(paddock_archive_ready[10m]) == 0'
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: 'The archiver {{ $labels.instance }} stores nothing.'
          description: It may end and start again and again. Its log has the cause.
      - alert: PaddockArchiverAbsent
        expr: 'count by (job) (max_over_time(paddock_archive_lag_seconds[1d])) unless count by (job) (paddock_archive_lag_seconds)'
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: 'The archiver of {{ $labels.job }} does not answer scrapes.'
          description: Start it before the members purge the log that it has not read.
      - alert: PaddockArchiveGap
        expr: 'paddock_archive_last_gap_timestamp_seconds > 0 and time() - paddock_archive_last_gap_timestamp_seconds < 3600'
        labels: {severity: warning}
        annotations:
          summary: 'The archive of {{ $labels.instance }} has a new gap.'
          description: The log was purged before it was read, or the ensemble went back or lost its data. paddock archive list shows the periods.
      - alert: PaddockArchiveUpkeepFailing
        expr: 'increase(paddock_archive_failures_total{task=~"base|retention"}[2h]) > 1'
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: 'The task {{ $labels.task }} of the archiver {{ $labels.instance }} fails.'
          description: The archive grows, and a restore takes longer. The log of the archiver has the cause.
