# Tests of agent-alerts.yml, for `promtool test rules`.
rule_files: [agent-alerts.yml]
tests:
  - interval: 1m
    input_series:
      - {series: 'paddock_agent_role_held{job="db",instance="a",role="bad"}', values: '0x10'}
      - {series: 'paddock_agent_role_held{job="db",instance="a",role="good"}', values: '0x10'}
      - {series: 'paddock_agent_role_held{job="db",instance="b",role="good"}', values: '1x10'}
    alert_rule_test:
      - alertname: PaddockRoleWithoutHolder
        eval_time: 8m
        exp_alerts:
          - exp_labels: {severity: critical, job: db, role: bad}
            exp_annotations:
              summary: No host holds the role bad.
              description: The service has no master and is unavailable. Run paddock agent status to see why no standby is promoted.
              runbook: docs/agent/databases.md#no-standby-takes-over
  - interval: 1m
    input_series:
      - {series: 'paddock_agent_role_ready{job="db",instance="a",role="bad"}', values: '0x10'}
      - {series: 'paddock_agent_role_ready{job="db",instance="a",role="good"}', values: '0x10'}
      - {series: 'paddock_agent_role_ready{job="db",instance="b",role="good"}', values: '1x10'}
    alert_rule_test:
      - alertname: PaddockRoleWithoutStandby
        eval_time: 8m
        exp_alerts:
          - exp_labels: {severity: warning, job: db, role: bad}
            exp_annotations:
              summary: No standby is ready to take over the role bad.
              description: Automatic failover is not possible. Run paddock agent status to see why no standby is ready.
              runbook: docs/agent/databases.md#no-standby-is-ready
  - interval: 1m
    input_series:
      - {series: 'paddock_agent_problems{job="db",instance="bad"}', values: '1x10'}
      - {series: 'paddock_agent_problems{job="db",instance="good"}', values: '0x5 1 0x4'}
    alert_rule_test:
      - alertname: PaddockAgentProblem
        eval_time: 8m
        exp_alerts:
          - exp_labels: {severity: warning, job: db, instance: bad}
            exp_annotations:
              summary: The agent on bad has reported a problem for 5 minutes.
              description: Run paddock agent status to see the problem, such as an unsafe database setting or a failed reload.
              runbook: docs/agent/reference.md#resolve-a-reported-problem
  - interval: 1m
    input_series:
      - {series: 'paddock_agent_role_login_failing{job="db",instance="bad",role="db"}', values: '0x5 1x4'}
      - {series: 'paddock_agent_role_login_failing{job="db",instance="good",role="db"}', values: '0x7 1 0'}
    alert_rule_test:
      - alertname: PaddockAgentLoginFailing
        eval_time: 8m
        exp_alerts:
          - exp_labels: {severity: critical, job: db, instance: bad, role: db}
            exp_annotations:
              summary: The agent on bad cannot log in to a database of the role db.
              description: Correct the credentials before the agent or the database restarts. Run paddock agent status to see the error.
              runbook: docs/agent/reference.md#the-agent-cannot-log-in
  - interval: 1m
    input_series:
      - {series: 'paddock_agent_service_available{job="db",instance="a",name="bad"}', values: '0x10'}
      - {series: 'paddock_agent_service_available{job="db",instance="a",name="good"}', values: '0x10'}
      - {series: 'paddock_agent_service_available{job="db",instance="b",name="good"}', values: '1x10'}
    alert_rule_test:
      - alertname: PaddockServiceWithoutHost
        eval_time: 8m
        exp_alerts:
          - exp_labels: {severity: critical, job: db, name: bad}
            exp_annotations:
              summary: No healthy host is serving the service bad.
              description: Every host is down, lacks permission, or fails its check. Run paddock agent status to see why.
              runbook: docs/agent/reference.md#no-host-is-serving
