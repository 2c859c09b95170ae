# Tests of alerts.yml: promtool test rules alerts.test.yml
# Each alert must fire for the instance "bad" and not for "good".
rule_files: [alerts.yml]
tests:
  - interval: 1m
    input_series:
      - {series: 'up{job="zk",instance="bad"}', values: '0x30'}
      - {series: 'up{job="zk",instance="good"}', values: '1x30'}
      - {series: 'paddock_build_info{job="zk",instance="bad"}', values: '1'}
      - {series: 'paddock_build_info{job="zk",instance="good"}', values: '1'}
      - {series: 'up{job="other",instance="good"}', values: '0x30'}
    alert_rule_test:
      - alertname: PaddockDown
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: critical, job: zk, instance: bad}
            exp_annotations:
              summary: bad does not answer scrapes.
              description: Check the process and the end of its log. Without a majority of its voters the ensemble stops.
  - interval: 1m
    input_series:
      - {series: 'paddock_role{role="looking",job="zk",instance="bad"}', values: '1x30'}
      - {series: 'paddock_role{role="looking",job="zk",instance="good"}', values: '0x19 1 0'}
      - {series: 'paddock_role{role="follower",job="zk",instance="bad"}', values: '0x30'}
      - {series: 'paddock_role{role="follower",job="zk",instance="good"}', values: '1x30'}
    alert_rule_test:
      - alertname: PaddockNoLeader
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: critical, job: zk, instance: bad}
            exp_annotations:
              summary: bad has no leader and takes no writes.
              description: Check that a majority of the voters runs, and that they reach the quorum and election ports of each other.
  - interval: 1m
    input_series:
      - {series: 'synced_followers{job="zk",instance="bad"}', values: '2x30'}
      - {series: 'synced_followers{job="zk",instance="good"}', values: '2x30'}
      - {series: 'synced_non_voting_followers{job="zk",instance="bad"}', values: '1x30'}
      - {series: 'synced_non_voting_followers{job="zk",instance="good"}', values: '0x30'}
      - {series: 'quorum_size{job="zk",instance="bad"}', values: '3x30'}
      - {series: 'quorum_size{job="zk",instance="good"}', values: '3x30'}
    alert_rule_test:
      - alertname: PaddockVoterMissing
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: zk, instance: bad}
            exp_annotations:
              summary: Not all voters follow the leader bad.
              description: The ensemble tolerates fewer failures. Do not restart another member until the missing one is back.
  - interval: 1m
    input_series:
      - {series: 'zk_looking_count{job="zk",instance="bad"}', values: '0+1x30'}
      - {series: 'zk_looking_count{job="zk",instance="good"}', values: '0x14 1x15'}
    alert_rule_test:
      - alertname: PaddockFrequentElections
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: zk, instance: bad}
            exp_annotations:
              summary: bad lost its leader more than four times in 15 minutes.
              description: The LOOKING lines of the log give the reason. Check the network, the disks and syncLimit.
  - interval: 1m
    input_series:
      - {series: 'paddock_learner_lag_seconds{job="zk",instance="bad",learner="2"}', values: '2x30'}
      - {series: 'paddock_learner_lag_seconds{job="zk",instance="good",learner="2"}', values: '0.1x30'}
    alert_rule_test:
      - alertname: PaddockLearnerLagging
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: zk, instance: bad, learner: 2}
            exp_annotations:
              summary: Server 2 is more than a second behind bad.
              description: Its clients read old data, and it is dropped at syncLimit. Check its disk and its link.
  - interval: 1m
    input_series:
      - {series: 'paddock_disk_wait_seconds{job="zk",instance="bad"}', values: '60x30'}
      - {series: 'paddock_disk_wait_seconds{job="zk",instance="good"}', values: '2x30'}
    alert_rule_test:
      - alertname: PaddockDiskHangs
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: critical, job: zk, instance: bad}
            exp_annotations:
              summary: The disk of bad does not answer.
              description: It acknowledges no write, so the ensemble tolerates fewer failures. Check the volume of dataLogDir.
  - interval: 1m
    input_series:
      - {series: 'paddock_ailing{job="zk",instance="bad",cause="cpu"}', values: '1x30'}
      - {series: 'paddock_ailing{job="zk",instance="good",cause="cpu"}', values: '0x30'}
    alert_rule_test:
      - alertname: PaddockMemberLacksCpu
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: zk, instance: bad, cause: cpu}
            exp_annotations:
              summary: bad waits for a processor most of the time.
              description: Its clients wait too. Raise its limit on the CPU, or move other work off its host.
  - interval: 1m
    input_series:
      - {series: 'paddock_ailing{job="zk",instance="bad",cause="distance"}', values: '1x30'}
      - {series: 'paddock_ailing{job="zk",instance="good",cause="distance"}', values: '0x30'}
    alert_rule_test:
      - alertname: PaddockLeaderFarAway
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: zk, instance: bad, cause: distance}
            exp_annotations:
              summary: The leader bad is much farther from a quorum than another member.
              description: Every write pays for that. Look at paddock_peer_round_trip_seconds, and move the leader with paddock transfer-leader.
  - interval: 1m
    input_series:
      - {series: 'paddock_peer_link_down{job="zk",instance="bad",peer="2"}', values: '1x30'}
      - {series: 'paddock_peer_link_down{job="zk",instance="good",peer="2"}', values: '0x30'}
    alert_rule_test:
      - alertname: PaddockLinkDown
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: zk, instance: bad, peer: 2}
            exp_annotations:
              summary: The link between bad and server 2 carries nothing.
              description: If that member runs, check firewalls and the MTU between the two, for the quorum port and the election port.
  - interval: 1m
    input_series:
      - {series: 'paddock_peer_damaged_total{job="zk",instance="bad",peer="2"}', values: '0x5 1x25'}
      - {series: 'paddock_peer_damaged_total{job="zk",instance="good",peer="2"}', values: '3x30'}
    alert_rule_test:
      - alertname: PaddockLinkDamagesBytes
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: zk, instance: bad, peer: 2}
            exp_annotations:
              summary: Bytes from server 2 to bad have changed on their way.
              description: They were dropped. Check the cards, switches and tunnels between the two, which may damage the traffic of clients too.
  - interval: 1m
    input_series:
      - {series: 'paddock_leader_moves_total{job="zk",instance="bad",reason="links"}', values: '0x5 1x25'}
      - {series: 'paddock_leader_moves_total{job="zk",instance="good",reason="links"}', values: '3x30'}
    alert_rule_test:
      - alertname: PaddockLeaderWasUnfit
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: zk, instance: bad, reason: links}
            exp_annotations:
              summary: bad has given up the lead within the last hour (links).
              description: The fault may show only while it leads. Its log has the cause.
  - interval: 1m
    input_series:
      - {series: 'paddock_fsync_duration_seconds_bucket{le="0.5",job="zk",instance="bad"}', values: '0+90x30'}
      - {series: 'paddock_fsync_duration_seconds_bucket{le="0.5",job="zk",instance="good"}', values: '0+100x30'}
      - {series: 'paddock_fsync_duration_seconds_bucket{le="1",job="zk",instance="bad"}', values: '0+100x30'}
      - {series: 'paddock_fsync_duration_seconds_bucket{le="1",job="zk",instance="good"}', values: '0+100x30'}
      - {series: 'paddock_fsync_duration_seconds_bucket{le="+Inf",job="zk",instance="bad"}', values: '0+100x30'}
      - {series: 'paddock_fsync_duration_seconds_bucket{le="+Inf",job="zk",instance="good"}', values: '0+100x30'}
    alert_rule_test:
      - alertname: PaddockSlowFsync
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: zk, instance: bad}
            exp_annotations:
              summary: 1 % of the fsyncs of bad take more than 0.5 s.
              description: Every write waits for the disk. Give dataLogDir a device of its own.
  - interval: 1m
    input_series:
      - {series: 'updatelatency_sum{job="zk",instance="bad"}', values: '0+2000x30'}
      - {series: 'updatelatency_sum{job="zk",instance="good"}', values: '0+50x30'}
      - {series: 'updatelatency_count{job="zk",instance="bad"}', values: '0+10x30'}
      - {series: 'updatelatency_count{job="zk",instance="good"}', values: '0+10x30'}
    alert_rule_test:
      - alertname: PaddockSlowWrites
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: zk, instance: bad}
            exp_annotations:
              summary: Writes through bad take more than 100 ms on average.
              description: Look at the fsync times of the leader and its followers, and at the queues.
  - interval: 1m
    input_series:
      - {series: 'paddock_queue_length{job="zk",instance="bad",queue="client_requests"}', values: '900x30'}
      - {series: 'paddock_queue_length{job="zk",instance="good",queue="client_requests"}', values: '700x30'}
      - {series: 'paddock_queue_limit{job="zk",instance="bad",queue="client_requests"}', values: '1000x30'}
      - {series: 'paddock_queue_limit{job="zk",instance="good",queue="client_requests"}', values: '1000x30'}
    alert_rule_test:
      - alertname: PaddockQueueNearlyFull
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: zk, instance: bad, queue: client_requests}
            exp_annotations:
              summary: The queue client_requests of bad is more than 80 % full.
              description: At its limit the senders are slowed down or disconnected. Reduce the load, or find what drains it too slowly.
  - interval: 1m
    input_series:
      - {series: 'connection_rejected{job="zk",instance="bad"}', values: '0+1x30'}
      - {series: 'connection_rejected{job="zk",instance="good"}', values: '0x14 1x15'}
    alert_rule_test:
      - alertname: PaddockConnectionsRejected
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: zk, instance: bad}
            exp_annotations:
              summary: bad keeps rejecting connections.
              description: Look for a client that leaks connections, or raise maxClientCnxns, maxCnxns or the connection throttle.
  - interval: 1m
    input_series:
      - {series: 'process_open_fds{job="zk",instance="bad"}', values: '900x30'}
      - {series: 'process_open_fds{job="zk",instance="good"}', values: '100x30'}
      - {series: 'process_max_fds{job="zk",instance="bad"}', values: '1024x30'}
      - {series: 'process_max_fds{job="zk",instance="good"}', values: '1024x30'}
      - {series: 'paddock_build_info{job="zk",instance="bad"}', values: '1x30'}
      - {series: 'paddock_build_info{job="zk",instance="good"}', values: '1x30'}
    alert_rule_test:
      - alertname: PaddockFileDescriptorsLow
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: zk, instance: bad}
            exp_annotations:
              summary: bad uses more than 80 % of its file descriptors.
              description: Raise the hard limit of open files, or set maxCnxns.
  - interval: 1m
    input_series:
      - {series: 'digest_mismatches_count{job="zk",instance="bad"}', values: '0x14 1x15'}
      - {series: 'digest_mismatches_count{job="zk",instance="good"}', values: '1x30'}
    alert_rule_test:
      - alertname: PaddockDigestMismatch
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: critical, job: zk, instance: bad}
            exp_annotations:
              summary: The tree of bad has differed from that of its leader.
              description: The member whose tree is wrong gets the right one by itself. Find it in the logs, and check its memory and its disk.
  - interval: 1m
    input_series:
      - {series: 'paddock_waiting{reason="damaged",job="zk",instance="bad"}', values: '1x30'}
      - {series: 'paddock_waiting{reason="damaged",job="zk",instance="good"}', values: '0x17 1x3'}
      - {series: 'paddock_waiting{reason="differs",job="zk",instance="good"}', values: '1x30'}
    alert_rule_test:
      - alertname: PaddockMemberWaits
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: critical, job: zk, instance: bad, reason: damaged}
            exp_annotations:
              summary: bad has no vote and waits for data (damaged).
              description: Its log and its web page say for whom it waits. Start those members, and do not restart another one.
  - interval: 1m
    input_series:
      - {series: 'paddock_waiting{reason="differs",job="zk",instance="bad"}', values: '0x19 1'}
      - {series: 'paddock_waiting{reason="differs",job="zk",instance="good"}', values: '0x30'}
      - {series: 'paddock_waiting{reason="empty",job="zk",instance="good"}', values: '1x30'}
    alert_rule_test:
      - alertname: PaddockMemberDiffers
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: critical, job: zk, instance: bad, reason: differs}
            exp_annotations:
              summary: bad has stopped serving, since its tree differs.
              description: It takes the tree of a leader that a quorum agrees with. Check its memory and its disk.
  - interval: 1m
    input_series:
      - {series: 'paddock_waiting{reason="other_history",job="zk",instance="bad"}', values: '1x30'}
      - {series: 'paddock_waiting{reason="other_history",job="zk",instance="good"}', values: '0x30'}
      - {series: 'paddock_waiting{reason="empty",job="zk",instance="good"}', values: '1x30'}
    alert_rule_test:
      - alertname: PaddockMemberOfOtherHistory
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: critical, job: zk, instance: bad, reason: other_history}
            exp_annotations:
              summary: bad has another history than the other members, and stays out.
              description: This does not heal by itself. Decide whose data is right; its log says what to do then.
  - interval: 1m
    input_series:
      - {series: 'paddock_repairs{job="zk",instance="bad"}', values: '0x14 1x15'}
      - {series: 'paddock_repairs{job="zk",instance="good"}', values: '1x10 0x20'}
    alert_rule_test:
      - alertname: PaddockDataRepaired
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: zk, instance: bad}
            exp_annotations:
              summary: bad has repaired damaged data within the last hour.
              description: Its log names the damage. Check its disk and its memory.
  - interval: 1m
    input_series:
      - {series: 'paddock_repairs{job="zk",instance="bad"}', values: '3x30'}
      - {series: 'paddock_repairs{job="zk",instance="good"}', values: '2x30'}
    alert_rule_test:
      - alertname: PaddockRepairsRepeat
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: critical, job: zk, instance: bad}
            exp_annotations:
              summary: The data of bad is damaged again and again.
              description: Replace its disk or its machine. After five repairs within an hour the next damage ends the process.
  - interval: 1m
    input_series:
      - {series: 'paddock_scrub_findings_total{job="zk",instance="bad"}', values: '0x14 1x15'}
      - {series: 'paddock_scrub_findings_total{job="zk",instance="good"}', values: '1x30'}
    alert_rule_test:
      - alertname: PaddockScrubFindings
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: zk, instance: bad}
            exp_annotations:
              summary: The scrub of bad has found damage within the last day.
              description: Its log says what was damaged, and whether it is repaired. Check its disk and its memory.
  - interval: 1m
    input_series:
      - {series: 'paddock_tree_bytes{job="zk",instance="bad"}', values: '80x30'}
      - {series: 'paddock_tree_bytes_max{job="zk",instance="bad"}', values: '100x30'}
      - {series: 'paddock_tree_bytes{job="zk",instance="good"}', values: '79x30'}
      - {series: 'paddock_tree_bytes_max{job="zk",instance="good"}', values: '100x30'}
      - {series: 'paddock_tree_bytes{job="zk",instance="unlimited"}', values: '80x30'}
      - {series: 'paddock_tree_bytes_max{job="zk",instance="unlimited"}', values: '0x30'}
    alert_rule_test:
      - alertname: PaddockTreeNearCeiling
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: zk, instance: bad}
            exp_annotations:
              summary: The tree of bad takes 80% of its ceiling.
              description: At the ceiling growth is refused. Delete znodes, or give more memory to the member in paddock_tree_ceiling_member.
  - interval: 1m
    input_series:
      - {series: 'snapshot_error_count{job="zk",instance="bad"}', values: '0x14 1x15'}
      - {series: 'snapshot_error_count{job="zk",instance="good"}', values: '1x30'}
    alert_rule_test:
      - alertname: PaddockSnapshotFailed
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: zk, instance: bad}
            exp_annotations:
              summary: bad could not write a snapshot.
              description: Check the free space of dataDir. The log of the server has the error.
  - interval: 1m
    input_series:
      - {series: 'paddock_certificate_expiry_seconds{job="zk",instance="bad",store="key"}', values: '1000000x30'}
      - {series: 'paddock_certificate_expiry_seconds{job="zk",instance="good",store="key"}', values: '2000000x30'}
    alert_rule_test:
      - alertname: PaddockCertificateExpiresSoon
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: zk, instance: bad, store: key}
            exp_annotations:
              summary: A certificate in key of bad expires within 14 days.
              description: Replace the file. The server loads it without a restart.
  - interval: 1m
    input_series:
      - {series: 'paddock_certificate_expiry_seconds{job="zk",instance="bad",store="key"}', values: '600-60x30'}
      - {series: 'paddock_certificate_expiry_seconds{job="zk",instance="good",store="key"}', values: '60x30'}
    alert_rule_test:
      - alertname: PaddockCertificateExpired
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: critical, job: zk, instance: bad, store: key}
            exp_annotations:
              summary: A certificate in key of bad has expired.
              description: Handshakes that depend on it fail. Replace the file.
  - interval: 1m
    input_series:
      - {series: 'paddock_certificate_reload_failing{job="zk",instance="bad",store="key"}', values: '1x30'}
      - {series: 'paddock_certificate_reload_failing{job="zk",instance="good",store="key"}', values: '1x10 0x20'}
    alert_rule_test:
      - alertname: PaddockCertificateReloadFailing
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: zk, instance: bad, store: key}
            exp_annotations:
              summary: bad cannot load the new files of key.
              description: The old certificates stay in use, but a restart would fail. The log of the server has the cause.
  - interval: 1m
    input_series:
      - {series: 'paddock_reload_failures{job="zk",instance="bad"}', values: '0x14 1x15'}
      - {series: 'paddock_reload_failures{job="zk",instance="good"}', values: '1x30'}
    alert_rule_test:
      - alertname: PaddockReloadFailed
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: zk, instance: bad}
            exp_annotations:
              summary: bad refused to reload its configuration.
              description: The old settings stay in force. Correct the file before the next restart.
  - interval: 1m
    input_series:
      - {series: 'paddock_audit_events_dropped{job="zk",instance="bad"}', values: '0x14 1x15'}
      - {series: 'paddock_audit_events_dropped{job="zk",instance="good"}', values: '1x30'}
    alert_rule_test:
      - alertname: PaddockAuditEventsDropped
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: zk, instance: bad}
            exp_annotations:
              summary: Events are missing from the audit log of bad.
              description: Check the free space and the speed of the disk that holds the audit log.
  - interval: 1m
    input_series:
      - {series: 'paddock_store_fetch_time_us_total{job="zk",instance="bad"}', values: '0+6000000x30'}
      - {series: 'paddock_store_fetch_time_us_total{job="zk",instance="good"}', values: '0+100000x30'}
      - {series: 'paddock_store_fetches_total{job="zk",instance="bad"}', values: '0+100x30'}
      - {series: 'paddock_store_fetches_total{job="zk",instance="good"}', values: '0+100x30'}
    alert_rule_test:
      - alertname: PaddockStoreFetchesSlow
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: zk, instance: bad}
            exp_annotations:
              summary: Fetches from the disk store of bad take more than 50 ms.
              description: Raise paddock.storeCache, or put paddock.storeDir on a faster disk.
  - interval: 1m
    input_series:
      - {series: 'paddock_store_braked_ms_total{job="zk",instance="bad"}', values: '0+30000x30'}
      - {series: 'paddock_store_braked_ms_total{job="zk",instance="good"}', values: '0+600x30'}
    alert_rule_test:
      - alertname: PaddockStoreCompactionBehind
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: zk, instance: bad}
            exp_annotations:
              summary: Writes on bad wait for compaction more than a quarter of the time.
              description: The disk or the CPU is too slow for this rate of writes, or paddock.storeCache is very small.
  - interval: 1m
    input_series:
      - {series: 'paddock_archive_lag_seconds{job="zk",instance="bad"}', values: '5+60x30'}
      - {series: 'paddock_archive_lag_seconds{job="zk",instance="good"}', values: '11x30'}
    alert_rule_test:
      - alertname: PaddockArchiveBehind
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: critical, job: zk, instance: bad}
            exp_annotations:
              summary: The archive of bad is more than a minute behind.
              description: A disaster would lose the writes since then. The log of the archiver says whether the members or the target fail.
  - interval: 1m
    input_series:
      - {series: 'paddock_archive_ready{job="zk",instance="bad"}', values: '0 stale 0 stale 0 stale 0 stale 0 stale 0 stale'}
      - {series: 'paddock_archive_ready{job="zk",instance="good"}', values: '0 0 1x30'}
    alert_rule_test:
      - alertname: PaddockArchiverStoresNothing
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: critical, job: zk, instance: bad}
            exp_annotations:
              summary: The archiver bad stores nothing.
              description: It may end and start again and again. Its log has the cause.
  - interval: 1m
    input_series:
      - {series: 'paddock_archive_lag_seconds{job="bad",instance="a"}', values: '5x5 stale'}
      - {series: 'paddock_archive_lag_seconds{job="good",instance="replaced"}', values: '5x5 stale'}
      - {series: 'paddock_archive_lag_seconds{job="good",instance="b"}', values: '_x6 5x30'}
    alert_rule_test:
      - alertname: PaddockArchiverAbsent
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: critical, job: bad}
            exp_annotations:
              summary: The archiver of bad does not answer scrapes.
              description: Start it before the members purge the log that it has not read.
  - interval: 1m
    input_series:
      - {series: 'paddock_archive_last_gap_timestamp_seconds{job="zk",instance="bad"}', values: '600x30'}
      - {series: 'paddock_archive_last_gap_timestamp_seconds{job="zk",instance="good"}', values: '0x30'}
    alert_rule_test:
      - alertname: PaddockArchiveGap
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: zk, instance: bad}
            exp_annotations:
              summary: The archive of bad has a new gap.
              description: The log was purged before it was read, or the ensemble went back or lost its data. paddock archive list shows the periods.
  - interval: 1m
    input_series:
      - {series: 'paddock_archive_failures_total{job="zk",instance="bad",task="base"}', values: '0+1x30'}
      - {series: 'paddock_archive_failures_total{job="zk",instance="good",task="read"}', values: '0+1x30'}
    alert_rule_test:
      - alertname: PaddockArchiveUpkeepFailing
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: zk, instance: bad, task: base}
            exp_annotations:
              summary: The task base of the archiver bad fails.
              description: The archive grows, and a restore takes longer. The log of the archiver has the cause.
