# Alerts for a cluster that Prometheus scrapes at /metrics as one job. docs/monitoring.md says what each means and what to
# do. "page" wakes somebody: the value is, or may soon be, wrong somewhere. "ticket" can wait until the morning.
groups:
  - name: onevalue
    rules:
      - alert: OneValueNodesDisagree
        # Less than another had a minute ago: nodes are scraped at different times, and writes go on meanwhile.
        expr: onevalue_value_generation < on (job) group_left () max by (job) (onevalue_value_generation offset 1m)
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} has been behind other nodes of {{ $labels.job }} for a minute"
          description: "A healthy cluster agrees within a second. Look for a partition, or for nodes that are isolated."

      - alert: OneValueNodesSeeDifferentMembers
        # Or all count the same, but fewer than there are: two halves.
        expr: |
          max by (job) (onevalue_members{status="alive"}) > min by (job) (onevalue_members{status="alive"})
          or min by (job) (onevalue_members{status="alive"}) < count by (job) (onevalue_info)
        for: 2m
        labels: {severity: page}
        annotations:
          summary: "Nodes of {{ $labels.job }} see different members"
          description: "The cluster is divided, or a node is cut off. When it heals, the changes of both sides are merged by key."

      - alert: OneValueIsolated
        expr: onevalue_isolated == 1
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} hears no other member"
          description: "It serves what it holds, which may be old. Look at its network, and whether keys and labels agree."

      - alert: OneValueDiskTrouble
        expr: onevalue_journal_healthy == 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} cannot write to its disk"
          description: "It serves reads and learns, but refuses own writes. /v1/status names the trouble under journal."

      - alert: OneValueFileTrouble
        expr: onevalue_value_file_healthy == 0 or onevalue_value_dir_healthy == 0
        for: 2m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} cannot write the file of the value"
          description: "Programs that read it see an old value. /v1/status names the trouble under value_file or value_dir."

      - alert: OneValueMissed
        expr: onevalue_value_missed == 1
        for: 30s
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} knows of a newer value, and cannot get it"
          description: "Programs there go on with an old value. /v1/status names the host and the port, under health."

      - alert: OneValueChangeLost
        expr: max by (job) (onevalue_changes_lost) > 0
        for: 1m
        labels: {severity: ticket}
        annotations:
          summary: "A concurrent write has overwritten a change in {{ $labels.job }}"
          description: "`onevalue status` shows the change and how to restore it. `onevalue dismiss` accepts the current value."

      - alert: OneValueRunFailed
        expr: onevalue_applied_failed == 1
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "A program on {{ $labels.instance }} has failed with the value"
          description: "It may go on with an old value. `onevalue members` on any host says why it failed."

      - alert: OneValueHostUnhealthy
        # Whatever makes `onevalue status --check` exit with 1, unless a more specific alert pages for this host.
        expr: |
          onevalue_troubles{where="here"} > 0
          unless on (job, instance) ALERTS{severity="page", alertname!="OneValueHostUnhealthy"}
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} is unhealthy"
          description: "A watcher there may be stuck on an old value. `onevalue status` on that host names the problem."

      - alert: OneValueFleetUnhealthy
        expr: max by (job) (onevalue_troubles{where="elsewhere"}) > 0
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job }} has been unhealthy for 15 minutes"
          description: "A host or a task voter may be down. `onevalue status` on any host names the problem."

      - alert: OneValueNotReady
        expr: onevalue_ready == 0
        for: 2m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} takes no writes"
          description: "It is still learning what its cluster holds, or it is stopping. /readyz says why."

      - alert: OneValueAllDown
        expr: max by (job) (up) == 0 and on (job) last_over_time(onevalue_info[1d])
        for: 2m
        labels: {severity: page}
        annotations:
          summary: "No node of {{ $labels.job }} can be scraped"
          description: "All are down, or Prometheus is cut off from them; then no other alert of theirs would come either."

      - alert: OneValueDown
        # Of jobs in which there was a node within a day, whatever they are called.
        expr: up == 0 and on (job) last_over_time(onevalue_info[1d])
        for: 2m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} cannot be scraped"
          description: "The node, its host or the way to it is down. The others hold the value, and go on."

      - alert: OneValueVoterSilent
        expr: max by (job) (onevalue_voters_silent) > 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "A voter of {{ $labels.job }} has been silent for 5 minutes"
          description: "`onevalue status --all` names it. With more than half of the voters silent, nobody can write."

      - alert: OneValueRolloutStands
        # Each stage changes the number of hosts.
        expr: |
          max by (job) (onevalue_rollout_hosts offset 1h) > 0
          and on (job) max by (job) (changes(onevalue_rollout_hosts[1h])) == 0
        labels: {severity: ticket}
        annotations:
          summary: "A rollout of {{ $labels.job }} has stood still for an hour"
          description: "Perhaps its command was ended. To take the rollout back, run `onevalue rollout --back` on any host."

      - alert: OneValueOffForDays
        # An example for a value that is a switch. Remove it where 0 or false is the usual value.
        expr: |
          max by (job) (onevalue_value_number) == 0
          and on (job) time() - max by (job) (onevalue_value_changed_timestamp_seconds) > 3 * 86400
        labels: {severity: ticket}
        annotations:
          summary: "The switch of {{ $labels.job }} has been off for 3 days"
          description: "Perhaps somebody forgot to turn it on again. `onevalue history` says who turned it off, and why."

      - alert: OneValueMemberFailed
        # Those who failed long ago, too: they are lost, and no members any more, until they come or are forced to leave.
        expr: max by (job) (onevalue_members{status="failed"} + on (job, instance) onevalue_members_lost) > 0
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $value }} members of {{ $labels.job }} have failed"
          description: "`onevalue members` names them. One that will not come back: `onevalue force-leave NAME`."

      - alert: OneValueSpreadsSlowly
        expr: histogram_quantile(0.99, sum by (job, le) (rate(onevalue_spread_seconds_bucket[10m]))) > 5
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "A write takes more than 5 s to reach some nodes of {{ $labels.job }}"
          description: "Gossip is lost, or wall clocks differ: the figure is the difference of two of them."

      - alert: OneValueAgentAway
        expr: onevalue_agent_connected == 0
        for: 2m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} has lost its Serf agent"
          description: "It goes on with the members last known, but hears of no new ones. /v1/status says why, in engine."

      - alert: OneValueDoubtsItself
        expr: onevalue_health_score > 2
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} seems slow to itself"
          description: "Its host is overloaded, or loses packets: it accuses others later, and may be accused."

      - alert: OneValueStalls
        expr: increase(onevalue_reactor_stalls_total[10m]) > 5
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} stands still again and again"
          description: "Its host gives it too little processor, or swaps. `onevalue_reactor_lag_max_seconds` says for how long."

      - alert: OneValueMalformed
        expr: sum by (job, instance, kind) (rate(onevalue_malformed_total[5m])) > 0.2
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} gets gossip that it cannot read ({{ $labels.kind }})"
          description: "undecipherable: another key. mislabelled: another cluster. malformed: a stranger, or a fault."

      - alert: OneValueDenied
        expr: sum by (job, instance) (rate(onevalue_http_requests_denied_total[5m])) > 0.2 or sum by (job, instance) (rate(onevalue_rpc_events_total{event="wrong_keys"}[5m])) > 0.2
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} turns requests away"
          description: "HTTP: wrong or missing tokens, or a foreign Host header; the log names the clients. Agent RPC: wrong keys."

      - alert: OneValueErrors
        expr: increase(onevalue_http_errors_total[15m]) > 0
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} has met an unexpected error"
          description: "The log has it, with the id that the client was told. Please report it."

      - alert: OneValueFull
        expr: onevalue_http_watchers / onevalue_http_watchers_max > 0.9 or onevalue_http_connections / onevalue_http_connections_max > 0.9 or onevalue_rpc_clients / onevalue_rpc_clients_max > 0.9 or onevalue_redis_clients / onevalue_redis_clients_max > 0.9
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} is nearly out of connections"
          description: "Raise the limit of open files, or spread the clients over more nodes; clients of Redis or the agent RPC may be left over."
