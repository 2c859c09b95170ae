# Tests of the rules in alerts.yml that take days to fire: promtool test rules alerts-days.test.yml
# promtool evaluates all rules at each step, and the length of a step is set for a whole file.
rule_files: [alerts.yml]
evaluation_interval: 1h
tests:
  - interval: 5m
    input_series:
      - {series: 'paddock_scrub_completed_seconds{job="zk",instance="bad"}', values: '60x900'}
      - {series: 'process_start_time_seconds{job="zk",instance="bad"}', values: '200000x900'}
      - {series: 'paddock_scrub_completed_seconds{job="zk",instance="never"}', values: '0x900'}
      - {series: 'process_start_time_seconds{job="zk",instance="never"}', values: '0x900'}
      - {series: 'paddock_scrub_interval_seconds{job="zk",instance="never"}', values: '86400x900'}
      - {series: 'paddock_scrub_completed_seconds{job="zk",instance="good"}', values: '200000x900'}
      - {series: 'process_start_time_seconds{job="zk",instance="good"}', values: '0x900'}
      - {series: 'paddock_scrub_interval_seconds{job="zk",instance="good"}', values: '86400x900'}
      - {series: 'paddock_scrub_completed_seconds{job="zk",instance="new"}', values: '0x900'}
      - {series: 'process_start_time_seconds{job="zk",instance="new"}', values: '200000x900'}
      - {series: 'paddock_scrub_interval_seconds{job="zk",instance="new"}', values: '3600x900'}
      - {series: 'paddock_scrub_interval_seconds{job="zk",instance="bad"}', values: '86400x900'}
      - {series: 'paddock_scrub_completed_seconds{job="zk",instance="weekly"}', values: '60x900'}
      - {series: 'paddock_scrub_interval_seconds{job="zk",instance="weekly"}', values: '604800x900'}
      - {series: 'paddock_scrub_completed_seconds{job="zk",instance="disabled"}', values: '60x900'}
      - {series: 'paddock_scrub_interval_seconds{job="zk",instance="disabled"}', values: '0x900'}
      - {series: 'process_start_time_seconds{job="zk",instance="node_exporter"}', values: '0x900'}
    alert_rule_test:
      - alertname: PaddockScrubOverdue
        eval_time: 60h
        exp_alerts:
          - exp_labels: {severity: warning, job: zk, instance: bad}
            exp_annotations:
              summary: bad has not completed a scrub for two days.
              description: Corruption may go unnoticed. Look for scrub errors in the log, and check paddock.scrub.intervalHours.
              runbook: docs/operating/running.md#scrub
          - exp_labels: {severity: warning, job: zk, instance: never}
            exp_annotations:
              summary: never has not completed a scrub for two days.
              description: Corruption may go unnoticed. Look for scrub errors in the log, and check paddock.scrub.intervalHours.
              runbook: docs/operating/running.md#scrub
  # Servers that stay down, one of them with a new address. The others recover, or are not Paddock.
  - interval: 1h
    input_series:
      - {series: 'up{job="zk",instance="bad"}', values: '1 0x60'}
      - {series: 'paddock_build_info{job="zk",instance="bad"}', values: '1'}
      - {series: 'up{job="zk",instance="recovered"}', values: '1 0x50 1x9'}
      - {series: 'paddock_build_info{job="zk",instance="recovered"}', values: '1'}
      - {series: 'paddock_build_info{job="zk",instance="old",namespace="a",pod="zk-0"}', values: '1'}
      - {series: 'up{job="zk",instance="new",namespace="a",pod="zk-0"}', values: '_ 0x60'}
      - {series: 'up{job="zk",instance="old",namespace="b",pod="zk-0"}', values: '_ 0x60'}
      - {series: 'up{job="zk",instance="zookeeper"}', values: '0x60'}
    promql_expr_test:
      - expr: 'count by (instance) (ALERTS{alertname="PaddockDown",alertstate="firing"})'
        eval_time: 60h
        exp_samples:
          - {labels: '{instance="bad"}', value: 1}
          - {labels: '{instance="new"}', value: 1}
