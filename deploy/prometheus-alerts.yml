# Alerts for a cluster that Prometheus scrapes at /metrics as one job.
# Severity "page" is urgent: the value is, or may soon be, wrong on some host. "ticket" can wait for working hours.
# Each remedy says what to do. People also read it here, so it uses no template variables.
groups:
  - name: onevalue
    rules:
      - alert: OneValueNodesDisagree
        # Compare with a minute ago, because nodes are scraped at different times while writes continue.
        expr: onevalue_value_generation < on (job) group_left () max by (job) (onevalue_value_generation offset 1m)
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} has been behind other nodes of {{ $labels.job }} for a minute"
          description: "A healthy cluster converges within a second. Check for a partition or isolated nodes."
          remedy: >-
            The node has lagged behind another node for over a minute. Find the nodes that lag with
            `onevalue query onevalue --ack`, or `/get`. They may be isolated, paused, or have another key or label
            (`onevalue_malformed_total`). They catch up within seconds of reconnecting.

      - alert: OneValueNodesSeeDifferentMembers
        # The second clause catches an even split, in which all nodes count the same number of members.
        # Counts also differ throughout a rolling restart, but then nodes leave, and none fails.
        expr: |
          (
            max by (job) (onevalue_members{status="alive"}) > min by (job) (onevalue_members{status="alive"})
            or min by (job) (onevalue_members{status="alive"}) < count by (job) (onevalue_info)
          ) unless (
            max by (job) (changes(process_start_time_seconds[2m])) > 0
            and max by (job) (onevalue_members{status="failed"} + on (job, instance) onevalue_members_lost) == 0
          )
        for: 2m
        labels: {severity: page}
        annotations:
          summary: "Nodes of {{ $labels.job }} see different members"
          description: "The cluster is partitioned. When it heals, the changes from both sides are merged by key."
          remedy: >-
            The cluster is partitioned, perhaps in one direction. Compare `onevalue members` on both sides, and test
            port 7946 with UDP and with TCP.

      - alert: OneValueIsolated
        expr: onevalue_isolated == 1
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} has lost contact with all peers"
          description: "It may be serving a stale value. Check its network, and that its keys and label match the cluster's."
          remedy: >-
            The node has had no contact with any other node for 10 s, and may serve a stale value. Check its network,
            firewall and keys; the other nodes log why they reject it. Nodes that left on purpose do not count.

      - alert: OneValueDiskTrouble
        expr: onevalue_journal_healthy == 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} cannot write to its disk"
          description: "It serves reads and receives updates, but rejects writes. See journal in /v1/status."
          remedy: >-
            The disk is full, read-only or hung, so writes get 503 or 504. Write at another node, and repair the disk.
            The node retries by itself. See docs/operations/incidents.md#a-full-disk.

      - alert: OneValueFileTrouble
        expr: onevalue_value_file_healthy == 0 or onevalue_value_dir_healthy == 0
        for: 2m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} cannot write its value file or directory"
          description: "Programs that read it see a stale value. See value_file or value_dir in /v1/status."
          remedy: >-
            The node cannot write `--value-file` or `--value-dir`, so local programs see a stale value.
            `onevalue status` gives the cause: a missing directory, permissions, a full disk, a bind-mounted file, or
            another writer. The node retries by itself.

      - alert: OneValueMissed
        expr: onevalue_value_missed == 1
        for: 30s
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} knows of a newer value but cannot fetch it"
          description: "Programs there are using a stale value. See health in /v1/status for the host and port."
          remedy: >-
            The node knows of a newer value but cannot fetch it. `onevalue status` names the other node and its port.
            Open that port, or make the other node's `--http` reachable.

      - alert: OneValueChangeLost
        expr: max by (job) (onevalue_changes_lost) > 0
        for: 1m
        labels: {severity: ticket}
        annotations:
          summary: "A concurrent write has overwritten a change in {{ $labels.job }}"
          description: "`onevalue status` shows the change and how to restore it. `onevalue dismiss` accepts the current value."
          remedy: >-
            A concurrent write has overwritten a change, or may have. `onevalue status` shows the command that restores
            the change, and `onevalue dismiss` accepts the current value. See docs/operations/incidents.md#conflicts.

      - alert: OneValueRunFailed
        expr: onevalue_applied_failed == 1
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "A program on {{ $labels.instance }} failed to apply the value"
          description: "It may still be using a stale value. `onevalue members` on any host says why it failed."
          remedy: >-
            A local program, such as a script of `onevalue watch --exec`, failed to apply the value. `onevalue members`
            gives the node and the reason. If a key is wrong, revert it with `onevalue undo .KEY`. Otherwise fix the
            program's host and restart the program, or its `onevalue watch`, which runs the script again. The alert
            clears on success or when the value changes.

      - alert: OneValueProgramBehind
        expr: onevalue_programs_overdue > 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "A program of {{ $labels.instance }} has not confirmed a change"
          description: "It is connected, but may be using a stale value. `onevalue status` on any host names it."
          remedy: >-
            A connected program has not confirmed a change. `onevalue status` names the program. Resume it if it is
            paused. Restart it only once `onevalue get` works on its host, or it may start with its defaults. If the
            cluster has lost its data, restore the backup first. If the program is harmless, run
            `onevalue dismiss --program NAME`. See docs/operations/delivery.md#behind-or-frozen.

      - alert: OneValueProgramMissing
        expr: onevalue_programs_missing_overdue > 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} knows of a program that has lost its node or proxy, and lacks a change"
          description: "It may be using a stale value. `onevalue status --all` lists such programs."
          remedy: >-
            A program lacks a change, and has not returned since its node failed or stopped, or its proxy died.
            `onevalue status --all` lists such programs. Check that they can reach a node. Do not add up the nodes'
            metrics: each surviving node raises this alert for the same programs. If a program is gone, run
            `onevalue dismiss --program NAME`. See docs/operations/delivery.md#missing-programs.

      - alert: OneValueProgramsDisconnected
        # A dead proxy looks like an application that was stopped, so this must not page.
        expr: max by (job) (onevalue_programs_possibly_cut_off) > 0
        for: 2m
        labels: {severity: ticket}
        annotations:
          summary: "Programs of {{ $labels.job }} have disconnected together"
          description: "They were stopped, or their proxy has failed. `onevalue status` names them and the proxy."
          remedy: >-
            Programs behind one address have disconnected together, and have not returned. `onevalue status` names them.
            Check the proxy at that address, and its certificate. If you stopped the programs, run
            `onevalue dismiss --program NAME`. Nodes forget the programs after 15 minutes, so check the proxy even if
            the alert has ended. See docs/operations/delivery.md#proxy-failures.

      - alert: OneValueCrashLoop
        # A script that is run repeatedly looks the same, so this must not page.
        expr: max by (job) (onevalue_crash_loops) > 0
        for: 2m
        labels: {severity: ticket}
        annotations:
          summary: "A program of {{ $labels.job }} has kept restarting since a write"
          description: "`onevalue status` names the program and the write. The program's log says whether it crashes."
          remedy: >-
            A program has kept restarting since a write. `onevalue status` names the program and the write. Read the
            program's log before you revert anything: repeated scripts and recycled workers look the same. See
            docs/operations/delivery.md#crash-loops.

      - alert: OneValueProgramStale
        # Programs export this gauge themselves, so it also covers those that no node has ever seen.
        expr: onevalue_client_staleness_seconds > 60
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.job }} on {{ $labels.instance }} has no contact with any node"
          description: "It gets no changes. Its log says why it cannot connect. Repair that before you restart it."
          remedy: >-
            A program has had no contact with any node for over a minute, and gets no changes. Nodes may not know of it.
            Its log gives the cause, such as a firewall or a missing CA file. Repair the cause before you restart the
            program, or it may start with its defaults. This alert needs the gauge `onevalue_client_staleness_seconds`,
            which each program exports itself. See docs/guides/python-client.md and docs/guides/node.md.

      - alert: OneValueProgramRefused
        expr: onevalue_programs_refused{kind="known"} > 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} refuses the token of a known program"
          description: "It gets no changes. `onevalue status` names it. Redeploy it with a valid token."
          remedy: >-
            A known program is refused, and gets no changes. `onevalue status` names it, and says what became of its
            token. Redeploy it with a valid token. See docs/operations/delivery.md#refused-programs.

      - alert: OneValueUnknownProgramRefused
        # Anyone who reaches the port can cause this, so it must not page.
        expr: max by (job) (onevalue_programs_refused{kind="unknown"}) > 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job }} refuses a program that it has never accepted"
          description: "`onevalue status` shows the name that it claims. If it is yours, give it a valid token."
          remedy: >-
            A program that this cluster has never accepted is refused. If it is yours, give it a valid token. Otherwise
            run `onevalue dismiss --program unknown`. See docs/operations/delivery.md#refused-programs.

      - alert: OneValueHostUnhealthy
        # Whatever makes `onevalue status --check` exit with 1, unless a more specific alert pages for this host.
        # The metric leaves out suspected crash loops.
        expr: |
          onevalue_troubles{where="here"} > 0
          unless on (job, instance) ALERTS{severity="page", alertname!="OneValueHostUnhealthy"}
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} is unhealthy"
          description: "A watcher there may be stuck on an old value. That node's status names the problem."
          remedy: >-
            This node has a problem that no other urgent alert covers, such as a stuck watcher. Run `onevalue status`
            with this node's `--url`.

      - alert: OneValueFleetUnhealthy
        expr: max by (job) (onevalue_troubles{where="elsewhere"}) > 0
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job }} has been unhealthy for 15 minutes"
          description: "A host or a task voter may be down. `onevalue status` on any host names the problem."
          remedy: >-
            `onevalue status --check` has failed for 15 minutes, for example because a task voter is down. Run
            `onevalue status` on any node.

      - alert: OneValueExpiresSoon
        expr: onevalue_expiry_near == 1
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "A {{ $labels.kind }} in use at {{ $labels.instance }} expires soon"
          description: "After that, changes stop reaching programs. That node's status says what to replace."
          remedy: >-
            A certificate of this node, or the token of a connected program, expires soon. `onevalue status` with this
            node's `--url` says what to replace. Tokens that last a day or less get no warning. See
            docs/operations/rotation.md#certificates.

      - alert: OneValueNotReady
        expr: onevalue_ready == 0
        for: 2m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} is not accepting writes"
          description: "It is in its initial sync, or is shutting down. /readyz says why."
          remedy: >-
            The node rejects writes, and `/readyz` says why. The initial sync ends after `--join-timeout` (5 s), or up
            to 60 s later on an empty node. So a lasting alert means a crash loop or a hung shutdown. But a pod of the
            StatefulSet that reaches no other pod waits for five minutes: check the other pods, DNS and the network
            policy. A node that has never joined also stays unready if a node in `--join` has another key or label:
            correct the key or label, and restart.

      - alert: OneValueAllDown
        # If service discovery drops all targets, `up` is absent instead of 0.
        expr: max by (job) (last_over_time(onevalue_info[1d])) unless on (job) up == 1
        for: 2m
        labels: {severity: page}
        annotations:
          summary: "No node of {{ $labels.job }} can be scraped"
          description: "All nodes are down, unreachable or no longer discovered, so their other alerts cannot fire."
          remedy: >-
            Prometheus reaches no node, or its service discovery finds none. If the nodes really are down, start a node
            that still has its disk. Clients keep using their cached value. The alert lasts for a day after the last
            scrape. So before you retire or rename a job, silence the alert in Alertmanager:
            `amtool silence add alertname=OneValueAllDown job=NAME --duration=25h --comment=retired`. See
            docs/operations/incidents.md#failures-of-a-host.

      - alert: OneValueDown
        # Covers any job, whatever its name, that had a OneValue node in the last day.
        expr: up == 0 and on (job) last_over_time(onevalue_info[1d])
        for: 2m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} cannot be scraped"
          description: "The node, its host or the network is down. The other nodes continue to serve the value."
          remedy: >-
            One node does not respond to Prometheus. Check the host, the process and port 8080.

      - alert: OneValueVoterSilent
        expr: max by (job) (onevalue_voters_silent) > 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "A voter of {{ $labels.job }} has not responded for 5 minutes"
          description: "`onevalue status --all` names it. Writes fail unless a majority of the voters is up."
          remedy: >-
            A voter of a strict cluster has not responded for 5 minutes. Writes stop when the majority is lost. Restart
            it, or start an empty node with the same `--name`. See docs/extras/consensus.md#strict-clusters.

      - alert: OneValueRolloutStands
        # Each stage changes the number of hosts.
        expr: |
          max by (job) (onevalue_rollout_hosts offset 1h) > 0
          and on (job) max by (job) (changes(onevalue_rollout_hosts[1h])) == 0
        labels: {severity: ticket}
        annotations:
          summary: "A rollout of {{ $labels.job }} has been stalled for an hour"
          description: "Its command may have been killed. To roll it back, run `onevalue rollout --back` on any host."
          remedy: >-
            A rollout has not advanced for an hour. Its command was killed, or waits for confirmation. `onevalue status`
            shows who started it, and `onevalue rollout --back` rolls it back.

      - alert: OneValueOffForDays
        # An example for a value that is a switch. Remove it where 0 or false is the usual value.
        expr: |
          max by (job) (onevalue_value_number) == 0
          and on (job) time() - max by (job) (onevalue_value_changed_timestamp_seconds) > 3 * 86400
        labels: {severity: ticket}
        annotations:
          summary: "The switch of {{ $labels.job }} has been off for 3 days"
          description: "It may have been left off by mistake. `onevalue history` says who turned it off, and why."
          remedy: >-
            The whole document has been 0 or `false` for 3 days, which may be a forgotten switch. See
            `onevalue history`. Rewriting the same value does not reset the age. Remove this example rule if that value
            is normal. The rule cannot see the keys of an object.

      - alert: OneValueMemberFailed
        # Includes lost members, which failed long ago and count until they return or are forced to leave.
        expr: max by (job) (onevalue_members{status="failed"} + on (job, instance) onevalue_members_lost) > 0
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $value }} members of {{ $labels.job }} have failed"
          description: "`onevalue members` lists them. If one will not return, run `onevalue force-leave NAME`."
          remedy: >-
            A host died or lost its network. It rejoins by itself. If it is gone permanently, run
            `onevalue force-leave NAME` (with `--prune` to forget it at once). Until then, encryption keys cannot be
            removed.

      - alert: OneValueSpreadsSlowly
        expr: histogram_quantile(0.99, sum by (job, le) (rate(onevalue_spread_seconds_bucket[10m]))) > 5
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "A write takes more than 5 s to reach some nodes of {{ $labels.job }}"
          description: "Gossip packets are being lost, or clocks are skewed: the delay is measured across two hosts' clocks."
          remedy: >-
            Check for clock skew first (`chronyc tracking`), since the alert compares two hosts' clocks. If the clocks
            agree, UDP packets are being dropped. In that case, `onevalue_merges_total` grows with
            `source="anti-entropy"` instead of `source="event"`.

      - alert: OneValueAgentAway
        expr: onevalue_agent_connected == 0
        for: 2m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} has lost its Serf agent"
          description: "It keeps its last member list, but does not discover new members. See engine in /v1/status."
          remedy: >-
            The local Serf agent does not respond; see `engine` in `onevalue status --all`. Start the agent, and check
            its name and key. Only a new `--name` needs a restart of the node. See docs/extras/serf.md#agent-outages.

      - alert: OneValueDoubtsItself
        expr: onevalue_health_score > 2
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} has a poor local health score"
          description: "Its host is overloaded or dropping packets. It detects failures more slowly, and may itself be suspected."
          remedy: >-
            This node's probes fail, or other nodes wrongly suspected it of having failed. Look for packet loss,
            swapping or CPU steal. Meanwhile it waits longer before suspecting others.

      - alert: OneValueStalls
        expr: increase(onevalue_reactor_stalls_total[10m]) > 5
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} stalls repeatedly"
          description: "It is starved of CPU, or its host is swapping. `onevalue_reactor_lag_max_seconds` shows for how long."
          remedy: >-
            The process has repeatedly stalled for 0.25 s or more: the host is overloaded, swapping or being migrated.
            Other nodes may declare this node failed, and systemd may restart it.

      - alert: OneValueMalformed
        expr: sum by (job, instance, kind) (rate(onevalue_malformed_total[5m])) > 0.2
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} is receiving unreadable gossip ({{ $labels.kind }})"
          description: "undecipherable: wrong key. mislabelled: another cluster. malformed: unrelated traffic, or a bug."
          remedy: >-
            The log names the senders. `undecipherable` means another key or none, perhaps after a missed rotation.
            `mislabelled` means another cluster. `malformed` means a faulty or foreign sender.

      - alert: OneValueDenied
        expr: sum by (job, instance) (rate(onevalue_http_requests_denied_total[5m])) > 0.2 or sum by (job, instance) (rate(onevalue_rpc_events_total{event="wrong_keys"}[5m])) > 0.2
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} is denying requests"
          description: "HTTP: wrong or missing tokens, or an unexpected Host header; the log names the clients. Agent RPC: wrong keys."
          remedy: >-
            The log names the clients and paths. Causes are a bad token (401, 403), a host name that is missing from
            `--host-names` (421), or a bad key for `--rpc`.

      - alert: OneValueErrors
        expr: increase(onevalue_http_errors_total[15m]) > 0
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} had an internal error"
          description: "The log has the details, under the id that was returned to the client. Please report it."
          remedy: >-
            This is a bug in OneValue. Please report the traceback, which the log has under the id that the client
            received.

      - alert: OneValueFull
        expr: onevalue_http_watchers / onevalue_http_watchers_max > 0.9 or onevalue_http_connections / onevalue_http_connections_max > 0.9 or onevalue_rpc_clients / onevalue_rpc_clients_max > 0.9 or onevalue_redis_clients / onevalue_redis_clients_max > 0.9 or onevalue_flagd_clients / onevalue_flagd_clients_max > 0.9 or onevalue_ofrep_public_clients / onevalue_ofrep_public_clients_max > 0.9
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} is nearly out of connections"
          description: "Add nodes, and spread the clients over them. Check for leaked Redis or agent RPC connections."
          remedy: >-
            90% of the HTTP, watcher, Redis, flagd or public OFREP connections are in use. Add nodes, and spread the
            clients over them. A `LimitNOFILE=` above that of our systemd unit admits no more clients. The agent RPC
            always allows 32 clients; look for forgotten `serf monitor` commands.
