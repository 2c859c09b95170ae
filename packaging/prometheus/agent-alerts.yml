# Alert rules for `paddock agent`. Name this file in rule_files of prometheus.yml, and scrape the agents of one set of roles as one job.
groups:
  - name: paddock-agent
    rules:
      - alert: PaddockRoleWithoutHolder
        expr: 'max by (job, role) (paddock_agent_role_held) == 0'
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: 'No host holds the role {{ $labels.role }}.'
          description: The service has no master and is unavailable. Run paddock agent status to see why no standby is promoted.
          runbook: docs/agent/databases.md#no-standby-takes-over
      - alert: PaddockRoleWithoutStandby
        expr: 'max by (job, role) (paddock_agent_role_ready) == 0'
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'No standby is ready to take over the role {{ $labels.role }}.'
          description: Automatic failover is not possible. Run paddock agent status to see why no standby is ready.
          runbook: docs/agent/databases.md#no-standby-is-ready
      - alert: PaddockAgentProblem
        expr: 'paddock_agent_problems > 0'
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'The agent on {{ $labels.instance }} has reported a problem for 5 minutes.'
          description: Run paddock agent status to see the problem, such as an unsafe database setting or a failed reload.
          runbook: docs/agent/reference.md#resolve-a-reported-problem
      - alert: PaddockAgentLoginFailing
        expr: 'paddock_agent_role_login_failing == 1'
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: 'The agent on {{ $labels.instance }} cannot log in to a database of the role {{ $labels.role }}.'
          description: Correct the credentials before the agent or the database restarts. Run paddock agent status to see the error.
          runbook: docs/agent/reference.md#the-agent-cannot-log-in
      - alert: PaddockServiceWithoutHost
        expr: 'max by (job, name) (paddock_agent_service_available) == 0'
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: 'No healthy host is serving the service {{ $labels.name }}.'
          description: Every host is down, lacks permission, or fails its check. Run paddock agent status to see why.
          runbook: docs/agent/reference.md#no-host-is-serving
