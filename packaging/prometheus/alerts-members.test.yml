# Tests that a dead member raises one alert, and hides no other problem: promtool test rules alerts-members.test.yml
# Each job is an ensemble of five voters. Only the series of its leader, "a", and of the members at fault are given.
rule_files: [alerts.yml]
tests:
  # A voter is dead.
  - interval: 1m
    input_series:
      - {series: 'up{job="zk",instance="a"}', values: '1x30'}
      - {series: 'paddock_build_info{job="zk",instance="a"}', values: '1x30'}
      - {series: 'paddock_role{job="zk",instance="a",role="looking"}', values: '0x30'}
      - {series: 'quorum_size{job="zk",instance="a"}', values: '5x30'}
      - {series: 'synced_followers{job="zk",instance="a"}', values: '4x4 3x30'}
      - {series: 'synced_non_voting_followers{job="zk",instance="a"}', values: '0x30'}
      - {series: 'paddock_failure_tolerance_configured{job="zk",instance="a"}', values: '2x30'}
      - {series: 'paddock_failure_tolerance{job="zk",instance="a"}', values: '2x4 1x30'}
      - {series: 'paddock_findings{job="zk",instance="a",code="peer_unreachable"}', values: '0x4 1x30'}
      - {series: 'paddock_peer_link_down{job="zk",instance="a",peer="5"}', values: '0x4 1x30'}
      - {series: 'up{job="zk",instance="e"}', values: '1x4 0x30'}
      - {series: 'paddock_build_info{job="zk",instance="e"}', values: '1x4 stale'}
    promql_expr_test:
      - expr: 'count by (alertname) (max_over_time(ALERTS{alertstate="firing"}[1h]))'
        eval_time: 12m
        exp_samples:
          - {labels: '{alertname="PaddockDown"}', value: 1}
  # The dead voter has no target, as when its pod is pending.
  - interval: 1m
    input_series:
      - {series: 'up{job="zk",instance="a"}', values: '1x30'}
      - {series: 'paddock_build_info{job="zk",instance="a"}', values: '1x30'}
      - {series: 'paddock_role{job="zk",instance="a",role="looking"}', values: '0x30'}
      - {series: 'quorum_size{job="zk",instance="a"}', values: '5x30'}
      - {series: 'synced_followers{job="zk",instance="a"}', values: '4x4 3x30'}
      - {series: 'synced_non_voting_followers{job="zk",instance="a"}', values: '0x30'}
      - {series: 'paddock_failure_tolerance_configured{job="zk",instance="a"}', values: '2x30'}
      - {series: 'paddock_failure_tolerance{job="zk",instance="a"}', values: '2x4 1x30'}
      - {series: 'paddock_findings{job="zk",instance="a",code="peer_unreachable"}', values: '0x4 1x30'}
      - {series: 'paddock_peer_link_down{job="zk",instance="a",peer="5"}', values: '0x4 1x30'}
    promql_expr_test:
      - expr: 'count by (alertname) (max_over_time(ALERTS{alertstate="firing"}[1h]))'
        eval_time: 12m
        exp_samples:
          - {labels: '{alertname="PaddockVoterMissing"}', value: 1}
  # An observer is dead.
  - interval: 1m
    input_series:
      - {series: 'up{job="zk",instance="a"}', values: '1x30'}
      - {series: 'paddock_build_info{job="zk",instance="a"}', values: '1x30'}
      - {series: 'paddock_role{job="zk",instance="a",role="looking"}', values: '0x30'}
      - {series: 'quorum_size{job="zk",instance="a"}', values: '5x30'}
      - {series: 'synced_followers{job="zk",instance="a"}', values: '4x30'}
      - {series: 'synced_non_voting_followers{job="zk",instance="a"}', values: '0x30'}
      - {series: 'paddock_failure_tolerance_configured{job="zk",instance="a"}', values: '2x30'}
      - {series: 'paddock_failure_tolerance{job="zk",instance="a"}', values: '2x30'}
      - {series: 'paddock_findings{job="zk",instance="a",code="peer_unreachable"}', values: '0x4 1x30'}
      - {series: 'paddock_peer_link_down{job="zk",instance="a",peer="6"}', values: '0x4 1x30'}
      - {series: 'up{job="zk",instance="o"}', values: '1x4 0x30'}
      - {series: 'paddock_build_info{job="zk",instance="o"}', values: '1x4 stale'}
      - {series: 'paddock_role{job="zk",instance="o",role="observer"}', values: '1x4 stale'}
    promql_expr_test:
      - expr: 'count by (alertname) (max_over_time(ALERTS{alertstate="firing"}[1h]))'
        eval_time: 12m
        exp_samples:
          - {labels: '{alertname="PaddockDown"}', value: 1}
  # A dead observer does not explain a missing voter.
  - interval: 1m
    input_series:
      - {series: 'up{job="zk",instance="a"}', values: '1x30'}
      - {series: 'paddock_build_info{job="zk",instance="a"}', values: '1x30'}
      - {series: 'paddock_role{job="zk",instance="a",role="looking"}', values: '0x30'}
      - {series: 'quorum_size{job="zk",instance="a"}', values: '5x30'}
      - {series: 'synced_followers{job="zk",instance="a"}', values: '4x4 3x30'}
      - {series: 'synced_non_voting_followers{job="zk",instance="a"}', values: '0x30'}
      - {series: 'paddock_failure_tolerance_configured{job="zk",instance="a"}', values: '2x30'}
      - {series: 'paddock_failure_tolerance{job="zk",instance="a"}', values: '2x4 1x30'}
      - {series: 'paddock_findings{job="zk",instance="a",code="peer_unreachable"}', values: '0x4 2x30'}
      - {series: 'paddock_peer_link_down{job="zk",instance="a",peer="5"}', values: '0x4 1x30'}
      - {series: 'paddock_peer_link_down{job="zk",instance="a",peer="6"}', values: '0x4 1x30'}
      - {series: 'up{job="zk",instance="o"}', values: '1x4 0x30'}
      - {series: 'paddock_build_info{job="zk",instance="o"}', values: '1x4 stale'}
      - {series: 'paddock_role{job="zk",instance="o",role="observer"}', values: '1x4 stale'}
    promql_expr_test:
      - expr: 'count by (alertname) (max_over_time(ALERTS{alertstate="firing"}[1h]))'
        eval_time: 12m
        exp_samples:
          - {labels: '{alertname="PaddockDown"}', value: 1}
          - {labels: '{alertname="PaddockVoterMissing"}', value: 1}
  # A voter is dead, and another runs but cannot reach the leader.
  - interval: 1m
    input_series:
      - {series: 'up{job="zk",instance="a"}', values: '1x30'}
      - {series: 'paddock_build_info{job="zk",instance="a"}', values: '1x30'}
      - {series: 'paddock_role{job="zk",instance="a",role="looking"}', values: '0x30'}
      - {series: 'quorum_size{job="zk",instance="a"}', values: '5x30'}
      - {series: 'synced_followers{job="zk",instance="a"}', values: '4x4 2x30'}
      - {series: 'synced_non_voting_followers{job="zk",instance="a"}', values: '0x30'}
      - {series: 'paddock_failure_tolerance_configured{job="zk",instance="a"}', values: '2x30'}
      - {series: 'paddock_failure_tolerance{job="zk",instance="a"}', values: '2x4 0x30'}
      - {series: 'paddock_findings{job="zk",instance="a",code="peer_unreachable"}', values: '0x4 2x30'}
      - {series: 'paddock_peer_link_down{job="zk",instance="a",peer="4"}', values: '0x4 1x30'}
      - {series: 'paddock_peer_link_down{job="zk",instance="a",peer="5"}', values: '0x4 1x30'}
      - {series: 'up{job="zk",instance="e"}', values: '1x4 0x30'}
      - {series: 'paddock_build_info{job="zk",instance="e"}', values: '1x4 stale'}
      - {series: 'paddock_role{job="zk",instance="d",role="looking"}', values: '0x4 1x30'}
    promql_expr_test:
      - expr: 'count by (alertname) (max_over_time(ALERTS{alertstate="firing"}[1h]))'
        eval_time: 12m
        exp_samples:
          - {labels: '{alertname="PaddockDown"}', value: 1}
          - {labels: '{alertname="PaddockVoterMissing"}', value: 1}
          - {labels: '{alertname="PaddockNoLeader"}', value: 1}
          - {labels: '{alertname="PaddockLinkDown"}', value: 2}
          - {labels: '{alertname="PaddockFinding"}', value: 1}
  # A voter is dead, and a failover between the others would fail.
  - interval: 1m
    input_series:
      - {series: 'up{job="zk",instance="a"}', values: '1x30'}
      - {series: 'paddock_build_info{job="zk",instance="a"}', values: '1x30'}
      - {series: 'paddock_role{job="zk",instance="a",role="looking"}', values: '0x30'}
      - {series: 'quorum_size{job="zk",instance="a"}', values: '5x30'}
      - {series: 'synced_followers{job="zk",instance="a"}', values: '4x4 3x30'}
      - {series: 'synced_non_voting_followers{job="zk",instance="a"}', values: '0x30'}
      - {series: 'paddock_failure_tolerance_configured{job="zk",instance="a"}', values: '2x30'}
      - {series: 'paddock_failure_tolerance{job="zk",instance="a"}', values: '2x4 0x30'}
      - {series: 'paddock_findings{job="zk",instance="a",code="peer_unreachable"}', values: '0x4 1x30'}
      - {series: 'paddock_peer_link_down{job="zk",instance="a",peer="5"}', values: '0x4 1x30'}
      - {series: 'up{job="zk",instance="e"}', values: '1x4 0x30'}
      - {series: 'paddock_build_info{job="zk",instance="e"}', values: '1x4 stale'}
      - {series: 'paddock_findings{job="zk",instance="b",code="failover_check_failed"}', values: '0x4 1x30'}
    promql_expr_test:
      - expr: 'count by (alertname) (max_over_time(ALERTS{alertstate="firing"}[1h]))'
        eval_time: 12m
        exp_samples:
          - {labels: '{alertname="PaddockDown"}', value: 1}
          - {labels: '{alertname="PaddockFailureToleranceReduced"}', value: 1}
          - {labels: '{alertname="PaddockFinding"}', value: 1}
  # Only a voter's metrics port is blocked, so it does not explain a broken link.
  - interval: 1m
    input_series:
      - {series: 'up{job="zk",instance="a"}', values: '1x30'}
      - {series: 'paddock_build_info{job="zk",instance="a"}', values: '1x30'}
      - {series: 'paddock_role{job="zk",instance="a",role="looking"}', values: '0x30'}
      - {series: 'quorum_size{job="zk",instance="a"}', values: '5x30'}
      - {series: 'synced_followers{job="zk",instance="a"}', values: '4x30'}
      - {series: 'synced_non_voting_followers{job="zk",instance="a"}', values: '0x30'}
      - {series: 'paddock_failure_tolerance_configured{job="zk",instance="a"}', values: '2x30'}
      - {series: 'paddock_failure_tolerance{job="zk",instance="a"}', values: '2x30'}
      - {series: 'paddock_findings{job="zk",instance="a",code="peer_unreachable"}', values: '0x4 1x30'}
      - {series: 'paddock_peer_link_down{job="zk",instance="a",peer="2"}', values: '0x4 1x30'}
      - {series: 'up{job="zk",instance="e"}', values: '1x4 0x30'}
      - {series: 'paddock_build_info{job="zk",instance="e"}', values: '1x4 stale'}
    promql_expr_test:
      - expr: 'count by (alertname) (max_over_time(ALERTS{alertstate="firing"}[1h]))'
        eval_time: 12m
        exp_samples:
          - {labels: '{alertname="PaddockDown"}', value: 1}
          - {labels: '{alertname="PaddockLinkDown"}', value: 1}
          - {labels: '{alertname="PaddockFinding"}', value: 1}
