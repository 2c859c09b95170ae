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
              description: paddock agent status says why no host takes it.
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
              summary: No host could take over the role bad.
              description: paddock agent status names the cause and the remedy.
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
              summary: The agent on bad has a problem.
              description: paddock agent status lists it, such as a setting of the database that weakens a guarantee.
