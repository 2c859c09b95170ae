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
          description: paddock agent status says why no host takes it.
      - alert: PaddockRoleWithoutStandby
        expr: 'max by (job, role) (paddock_agent_role_ready) == 0'
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'No host could take over the role {{ $labels.role }}.'
          description: paddock agent status names the cause and the remedy.
      - alert: PaddockAgentProblem
        expr: 'paddock_agent_problems > 0'
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'The agent on {{ $labels.instance }} has a problem.'
          description: paddock agent status lists it, such as a setting of the database that weakens a guarantee.
