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
      - {series: 'up{job="zk",instance="zookeeper"}', values: '0x30'}
      - {series: 'paddock_build_info{job="zk",instance="reused",pod="paddock-0"}', values: '1'}
      - {series: 'up{job="zk",instance="reused",pod="shop-0"}', values: '0x30'}
    alert_rule_test:
      - alertname: PaddockDown
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: critical, job: zk, instance: bad}
            exp_annotations:
              summary: bad is not responding to scrapes.
              description: Run paddock status --config on its host, and restart no other server. The ensemble needs a majority of its voters.
              runbook: docs/operating/troubleshooting.md#the-server-does-not-start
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
              summary: bad has no leader and accepts no writes.
              description: Check that a majority of the voters are running and can reach each other's quorum and election ports.
              runbook: docs/operating/troubleshooting.md#no-quorum
  - interval: 1m
    input_series:
      - {series: 'synced_followers{job="zk",instance="bad"}', values: '2x30'}
      - {series: 'synced_followers{job="zk",instance="good"}', values: '2x30'}
      - {series: 'synced_non_voting_followers{job="zk",instance="bad"}', values: '1x30'}
      - {series: 'synced_non_voting_followers{job="zk",instance="good"}', values: '0x30'}
      - {series: 'quorum_size{job="zk",instance="bad"}', values: '3x30'}
      - {series: 'quorum_size{job="zk",instance="good"}', values: '3x30'}
      - {series: 'synced_followers{job="zk",instance="zookeeper"}', values: '2x30'}
      - {series: 'synced_non_voting_followers{job="zk",instance="zookeeper"}', values: '1x30'}
      - {series: 'quorum_size{job="zk",instance="zookeeper"}', values: '3x30'}
      - {series: 'paddock_build_info{job="zk",instance="bad"}', values: '1x30'}
      - {series: 'paddock_build_info{job="zk",instance="good"}', values: '1x30'}
    alert_rule_test:
      - alertname: PaddockVoterMissing
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: zk, instance: bad}
            exp_annotations:
              summary: At least one voter is not following the leader bad.
              description: Run paddock status --config on the leader. Do not restart another server until the missing voter is back.
              runbook: docs/operating/troubleshooting.md#peer-unreachable
  - interval: 1m
    input_series:
      - {series: 'zk_looking_count{job="zk",instance="bad"}', values: '0+1x30'}
      - {series: 'zk_looking_count{job="zk",instance="good"}', values: '0x14 1x15'}
      - {series: 'zk_looking_count{job="zk",instance="zookeeper"}', values: '0+1x30'}
      - {series: 'paddock_build_info{job="zk",instance="bad"}', values: '1x30'}
      - {series: 'paddock_build_info{job="zk",instance="good"}', values: '1x30'}
    alert_rule_test:
      - alertname: PaddockFrequentElections
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: zk, instance: bad}
            exp_annotations:
              summary: bad lost its leader more than four times in 15 minutes.
              description: The LOOKING lines in the log give the reason. Check the network, the disks and syncLimit.
              runbook: docs/operating/troubleshooting.md#frequent-elections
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
              description: The lagging server returns stale data, and is disconnected after syncLimit. Check its disk and network.
              runbook: docs/operating/troubleshooting.md#high-latency-slow-fsync-or-a-hung-disk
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
              summary: The transaction log disk of bad has stalled.
              description: The server cannot acknowledge writes, so the ensemble tolerates fewer failures. Check the dataLogDir volume.
              runbook: docs/operating/troubleshooting.md#disk-stalled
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
              summary: bad is not getting enough CPU time.
              description: Client requests are delayed. Raise the server's CPU limit, or move other work off its host.
              runbook: docs/operating/troubleshooting.md#cpu-starvation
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
              summary: The leader bad has much higher latency to a quorum than another server.
              description: All writes are delayed. Check paddock_peer_round_trip_seconds, and run paddock transfer-leader.
              runbook: docs/operating/troubleshooting.md#leader-distant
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
              summary: The connection between bad and server 2 is down or stalled.
              description: If both servers are running, check the MTU and the firewall rules for the quorum and election ports.
              runbook: docs/operating/troubleshooting.md#network-partition-packet-loss-or-mtu-mismatch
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
              summary: Data from server 2 to bad was corrupted in transit.
              description: The data was discarded. Check network cards, switches and tunnels, which may also corrupt client traffic.
              runbook: docs/operating/troubleshooting.md#network-corruption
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
              summary: bad stepped down as leader within the last hour (links).
              description: The server's log gives the cause. The fault may appear only while this server is the leader.
              runbook: docs/operating/troubleshooting.md#frequent-elections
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
              summary: The 99th percentile of fsync latency on bad exceeds 0.5 s.
              description: Every write waits for an fsync. Move dataLogDir to a dedicated disk.
              runbook: docs/operating/troubleshooting.md#slow-fsync
  - interval: 1m
    input_series:
      - {series: 'updatelatency_sum{job="zk",instance="bad"}', values: '0+2000x30'}
      - {series: 'updatelatency_sum{job="zk",instance="good"}', values: '0+50x30'}
      - {series: 'updatelatency_count{job="zk",instance="bad"}', values: '0+10x30'}
      - {series: 'updatelatency_count{job="zk",instance="good"}', values: '0+10x30'}
      - {series: 'updatelatency_sum{job="zk",instance="zookeeper"}', values: '0+2000x30'}
      - {series: 'updatelatency_count{job="zk",instance="zookeeper"}', values: '0+10x30'}
      - {series: 'paddock_build_info{job="zk",instance="bad"}', values: '1x30'}
      - {series: 'paddock_build_info{job="zk",instance="good"}', values: '1x30'}
    alert_rule_test:
      - alertname: PaddockSlowWrites
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: zk, instance: bad}
            exp_annotations:
              summary: Writes through bad take more than 100 ms on average.
              description: Check the fsync latency and the queue lengths on the leader and its followers.
              runbook: docs/operating/troubleshooting.md#high-latency-slow-fsync-or-a-hung-disk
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
              summary: The queue client_requests on bad is more than 80% full.
              description: When the queue is full, senders are throttled or disconnected. Reduce the load, or find the bottleneck.
              runbook: docs/operating/troubleshooting.md#high-latency-slow-fsync-or-a-hung-disk
  - interval: 1m
    input_series:
      - {series: 'connection_rejected{job="zk",instance="bad"}', values: '0+1x30'}
      - {series: 'connection_rejected{job="zk",instance="good"}', values: '0x14 1x15'}
      - {series: 'connection_rejected{job="zk",instance="zookeeper"}', values: '0+1x30'}
      - {series: 'paddock_build_info{job="zk",instance="bad"}', values: '1x30'}
      - {series: 'paddock_build_info{job="zk",instance="good"}', values: '1x30'}
      - {series: 'http_connection_rejected{job="zk",instance="proxy"}', values: '0+1x30'}
      - {series: 'tcp_connection_rejected{job="zk",instance="proxy"}', values: '0+1x30'}
    alert_rule_test:
      - alertname: PaddockConnectionsRejected
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: zk, instance: bad}
            exp_annotations:
              summary: bad keeps rejecting connections.
              description: Look for a client that leaks connections, or raise maxClientCnxns, maxCnxns or the connection throttle.
              runbook: docs/operating/troubleshooting.md#connection-limit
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
              summary: bad uses more than 80% of its file descriptors.
              description: Raise the hard limit on open files, or set maxCnxns.
              runbook: docs/operating/troubleshooting.md#open-files
  - interval: 1m
    input_series:
      - {series: 'digest_mismatches_count_total{job="zk",instance="bad"}', values: '0x14 1x15'}
      - {series: 'digest_mismatches_count{job="zk",instance="good"}', values: '1x30'}
      - {series: 'digest_mismatches_count{job="zk",instance="zookeeper"}', values: '0x14 1x15'}
      - {series: 'paddock_build_info{job="zk",instance="bad"}', values: '1x30'}
      - {series: 'paddock_build_info{job="zk",instance="good"}', values: '1x30'}
    alert_rule_test:
      - alertname: PaddockDigestMismatch
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: critical, job: zk, instance: bad}
            exp_annotations:
              summary: bad detected a digest mismatch with its leader.
              description: The server with the wrong data repairs itself. Identify that server in the logs, and check its memory and disk.
              runbook: docs/operating/self-repair.md#digest-mismatch-inconsistent-data-between-servers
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
              summary: bad cannot vote until it has recovered its data (damaged).
              description: The log and the web page name the servers that recovery needs. Start them, and do not restart any other server.
              runbook: docs/operating/self-repair.md#when-recovery-needs-an-operator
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
              summary: bad has stopped serving because of a digest mismatch.
              description: The server will copy the data that a quorum agrees on. Check its memory and disk.
              runbook: docs/operating/self-repair.md#digest-mismatch-inconsistent-data-between-servers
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
              summary: bad cannot join the ensemble because its data has diverged.
              description: Recovery is not automatic. Decide which data to keep, and follow the runbook.
              runbook: docs/operating/self-repair.md#resolve-diverged-data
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
              summary: bad repaired corrupt data within the last hour.
              description: The log describes the corruption. Check the server's disk and memory.
              runbook: docs/operating/self-repair.md#corrupt-transaction-log-or-snapshot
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
              summary: bad repaired corrupt data at least three times within the last hour.
              description: Replace the disk or the host. After five repairs within an hour, further corruption stops the server.
              runbook: docs/operating/disaster-recovery.md#replace-a-failed-disk-or-server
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
              summary: A scrub found corruption on bad within the last day.
              description: The log says what was corrupt and whether it was repaired. Check the server's disk and memory.
              runbook: docs/operating/self-repair.md#corrupt-transaction-log-or-snapshot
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
              summary: The tree on bad uses 80% of its memory limit.
              description: At the limit, writes that add data fail. Delete znodes, or add memory to the server in paddock_tree_ceiling_member.
              runbook: docs/operating/memory.md#when-the-tree-is-full
  - interval: 1m
    input_series:
      - {series: 'snapshot_error_count{job="zk",instance="bad"}', values: '0x14 1x15'}
      - {series: 'snapshot_error_count{job="zk",instance="good"}', values: '1x30'}
      - {series: 'snapshot_error_count{job="zk",instance="zookeeper"}', values: '0x14 1x15'}
      - {series: 'paddock_build_info{job="zk",instance="bad"}', values: '1x30'}
      - {series: 'paddock_build_info{job="zk",instance="good"}', values: '1x30'}
    alert_rule_test:
      - alertname: PaddockSnapshotFailed
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: zk, instance: bad}
            exp_annotations:
              summary: bad could not write a snapshot.
              description: Check the free space in dataDir. The server's log gives the error.
              runbook: docs/operating/troubleshooting.md#snapshot-failed
  - interval: 1m
    input_series:
      - {series: 'paddock_certificate_expiry_seconds{job="zk",instance="bad",store="key"}', values: '1000000x30'}
      - {series: 'paddock_certificate_expiry_seconds{job="zk",instance="good",store="key"}', values: '2000000x30'}
      - {series: 'paddock_certificate_expiry_seconds{job="zk",instance="good",store="client_crl"}', values: '80000x30'}
    alert_rule_test:
      - alertname: PaddockCertificateExpiresSoon
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: zk, instance: bad, store: key}
            exp_annotations:
              summary: A certificate in key on bad expires within 14 days.
              description: Replace the file. The server loads it without a restart.
              runbook: docs/operating/tls-setup.md#4-renew-a-certificate-without-a-restart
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
              summary: A certificate in key on bad has expired.
              description: TLS handshakes that need this certificate fail. Replace the file.
              runbook: docs/operating/tls-setup.md#4-renew-a-certificate-without-a-restart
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
              summary: bad cannot load the changed certificates in key.
              description: The old certificates stay in use, but a restart would fail. The server's log gives the cause.
              runbook: docs/operating/troubleshooting.md#certificate-invalid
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
              summary: bad rejected a configuration reload.
              description: The old settings still apply. Correct the file before the next restart.
              runbook: docs/reference/messages.md#tls-and-reload-messages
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
              runbook: docs/operating/audit-log.md#a-slow-or-full-disk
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
              summary: Disk store reads on bad take more than 50 ms on average.
              description: Raise paddock.storeCache, or put paddock.storeDir on a faster disk.
              runbook: docs/operating/disk-store.md#size-the-memory-and-disk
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
              description: Reduce the write rate, use a faster disk or CPU, or raise paddock.storeCache if it is very small.
              runbook: docs/operating/disk-store.md#size-the-memory-and-disk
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
              description: Recent writes are not backed up. The archiver's log says whether the servers or the storage target are failing.
              runbook: docs/operating/troubleshooting.md#the-archive-is-behind-or-incomplete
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
              summary: The archiver bad is not storing any data.
              description: The archiver may be in a restart loop. Its log gives the cause.
              runbook: docs/operating/troubleshooting.md#the-archive-is-behind-or-incomplete
  - interval: 1m
    input_series:
      - {series: 'paddock_archive_lag_seconds{job="bad",instance="a"}', values: '5x5 stale'}
      - {series: 'paddock_archive_lag_seconds{job="good",instance="replaced"}', values: '5x5 stale'}
      - {series: 'paddock_archive_lag_seconds{job="good",instance="b"}', values: '_x6 5x30'}
      - {series: 'paddock_archive_lag_seconds{job="bad",namespace="good",instance="c"}', values: '5x30'}
    alert_rule_test:
      - alertname: PaddockArchiverAbsent
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: critical, job: bad}
            exp_annotations:
              summary: The archiver of bad is not responding to scrapes.
              description: Start the archiver before the servers purge transaction logs that it has not read.
              runbook: docs/operating/troubleshooting.md#the-archive-is-behind-or-incomplete
  - interval: 1m
    input_series:
      - {series: 'paddock_archive_certificate_problems{job="zk",instance="bad"}', values: '1x30'}
      - {series: 'paddock_archive_certificate_problems{job="zk",instance="good"}', values: '0x18 1 0x10'}
    alert_rule_test:
      - alertname: PaddockArchiverCertificate
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: zk, instance: bad}
            exp_annotations:
              summary: A certificate of the archiver bad is expiring, or its renewal is unusable.
              description: Replace the file that the archiver's log names. No restart is needed.
              runbook: docs/operating/troubleshooting.md#certificate-expiring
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
              description: Unarchived logs were purged, or the ensemble was rolled back or lost data. Run paddock archive list to see the gap.
              runbook: docs/operating/archive.md#timelines-and-archive-ownership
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
              summary: The base task of the archiver bad keeps failing.
              description: The archive keeps growing, and restores take longer. The archiver's log gives the cause.
              runbook: docs/operating/troubleshooting.md#the-archive-is-behind-or-incomplete
  - interval: 1m
    input_series:
      - {series: 'paddock_disk_free_bytes{dir="log",job="zk",instance="bad"}', values: '99x30'}
      - {series: 'paddock_disk_size_bytes{dir="log",job="zk",instance="bad"}', values: '1000x30'}
      - {series: 'paddock_disk_free_bytes{dir="log",job="zk",instance="good"}', values: '100x30'}
      - {series: 'paddock_disk_size_bytes{dir="log",job="zk",instance="good"}', values: '1000x30'}
      - {series: 'paddock_disk_free_bytes{dir="data",job="zk",instance="good"}', values: '500x15 99x14'}
      - {series: 'paddock_disk_size_bytes{dir="data",job="zk",instance="good"}', values: '1000x30'}
    alert_rule_test:
      - alertname: PaddockDiskSpaceLow
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, dir: log, job: zk, instance: bad}
            exp_annotations:
              summary: The log volume of bad has less than 10% free space.
              description: The server cannot run on a full disk. Free space with paddock purge, or enlarge the volume.
              runbook: docs/operating/troubleshooting.md#disk-space-low
  - interval: 1m
    input_series:
      - {series: 'paddock_findings{code="no_quorum",job="zk",instance="bad"}', values: '0x14 1x15'}
      - {series: 'paddock_findings{code="slow_fsync",job="zk",instance="bad"}', values: '0x30'}
      - {series: 'paddock_findings{code="no_quorum",job="zk",instance="good"}', values: '0x15 1x14'}
      - {series: 'paddock_findings{job="zk",instance="good",code="tenant_throttled"}', values: '1x30'}
      - {series: 'paddock_findings{job="zk",instance="good",code="restart_pending"}', values: '1x30'}
    alert_rule_test:
      - alertname: PaddockFinding
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, code: no_quorum, job: zk, instance: bad}
            exp_annotations:
              summary: bad reports the problem no-quorum.
              description: Run paddock status --config on its host for the cause, and look up the code in the troubleshooting guide.
              runbook: docs/operating/troubleshooting.md#findings
  - interval: 1m
    input_series:
      - {series: 'up{job="pods",namespace="bad",instance="evicted"}', values: '1x5 stale'}
      - {series: 'paddock_build_info{job="pods",namespace="bad",instance="evicted"}', values: '1x5 stale'}
      - {series: 'up{job="pods",namespace="bad",instance="shop"}', values: '1x30'}
      - {series: 'up{job="pods",namespace="bad",app_kubernetes_io_instance="good",instance="a"}', values: '1x30'}
      - {series: 'paddock_build_info{job="pods",namespace="bad",app_kubernetes_io_instance="good",instance="a"}', values: '1x30'}
      - {series: 'up{job="pods",namespace="good",instance="replaced"}', values: '1x5 stale'}
      - {series: 'paddock_build_info{job="pods",namespace="good",instance="replaced"}', values: '1x5 stale'}
      - {series: 'up{job="pods",namespace="good",instance="b"}', values: '_x6 1x30'}
      - {series: 'paddock_build_info{job="pods",namespace="good",instance="b"}', values: '_x6 1x30'}
      - {series: 'up{job="pods",namespace="rolled-back",instance="zookeeper"}', values: '1x30'}
      - {series: 'paddock_build_info{job="pods",namespace="rolled-back",instance="zookeeper"}', values: '1x5 stale'}
      - {series: 'up{job="pods",namespace="shop",instance="c"}', values: '1x5 stale'}
    alert_rule_test:
      - alertname: PaddockEnsembleAbsent
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: critical, job: pods, namespace: bad}
            exp_annotations:
              summary: 'No server of the job pods is responding to scrapes.'
              description: The ensemble is probably down. Check for evicted or pending pods. If you removed it, silence this alert for a day.
              runbook: docs/operating/troubleshooting.md#no-quorum
  - interval: 1m
    input_series:
      - {series: 'paddock_failure_tolerance{job="zk",instance="bad"}', values: '1x30'}
      - {series: 'paddock_failure_tolerance_configured{job="zk",instance="bad"}', values: '2x30'}
      - {series: 'paddock_failure_tolerance{job="zk",instance="good"}', values: '1x17 0x3'}
      - {series: 'paddock_failure_tolerance_configured{job="zk",instance="good"}', values: '1x30'}
      - {series: 'paddock_failure_tolerance{job="zk",instance="single"}', values: '0x30'}
      - {series: 'paddock_failure_tolerance_configured{job="zk",instance="single"}', values: '0x30'}
    alert_rule_test:
      - alertname: PaddockFailureToleranceReduced
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: zk, instance: bad}
            exp_annotations:
              summary: 'The ensemble of bad tolerates fewer failures than it should: 1.'
              description: Run paddock status --ensemble for the cause. Do not restart another server until it is fixed.
              runbook: docs/operating/inspecting.md#failure-tolerance
  # Counters that rise and are reset between two evaluations.
  - interval: 15s
    input_series:
      - {series: 'digest_mismatches_count{job="zk",instance="bad"}', values: '0x4 1 1 0x20'}
      - {series: 'snapshot_error_count{job="zk",instance="bad"}', values: '0x4 1 1 0x20'}
      - {series: 'paddock_build_info{job="zk",instance="bad"}', values: '1x30'}
    promql_expr_test:
      - expr: 'count(ALERTS{alertname=~"PaddockDigestMismatch|PaddockSnapshot.*"})'
        eval_time: 3m
        exp_samples:
          - {labels: '{}', value: 2}
