# Prometheus rules for members that push metrics every 10 s (the default of `telemetry::init`) or are scraped at least once a minute.
# - Prometheus keeps the last pushed values of a stopped process for five minutes, even after the member has restarted. These rules therefore
#   use the time of the last contact with a leader, exclude `raft:gone`, and join only series of one process (`ignoring`, not `on`).
# - A scraped series counts as current while its target is `up`, however old its last sample is.
# - `increase` misses events from before a process's first sample. Where a single event matters, the rules use the raw count of a new series
#   or of a scraped process that has restarted.
# - A member may arrive twice, scraped and pushed. The copies differ in `job` or `otel_scope_name`, so sums take the larger copy of each
#   member. Its buckets are first given one spelling: Prometheus stores a scraped bound as `5.0`, and a pushed one as `5`.
# The runbook is docs/alerts.md. The rules are tested against killed members (tests/processes/backends/alerts.rs), and with:
#   promtool test rules examples/backends/rules_*test.yaml
groups:
  - name: hustings
    rules:
      # The time of the last sample of a stale process: a newer process of the same member reports, or it has not pushed for 30 s.
      # The pushed copy of a member that is also scraped counts as stale too.
      - record: raft:gone
        expr: (timestamp(raft_node_term) unless topk by (raft_cluster_id, raft_group_id, raft_node_id) (1, (timestamp(raft_node_term) and on (job, instance) up == 1) or on (raft_cluster_id, raft_group_id, raft_node_id) timestamp(raft_node_term))) or (timestamp(raft_node_term) unless on (job, instance) up == 1) <= time() - 30 # seconds

      # 1 for the leader of the newest term. Members of version 33b8a1e are scraped as `raft_node_status_ratio`.
      - record: raft:leads
        expr: (raft_node_status{raft_role="leader"} or raft_node_status_ratio{raft_role="leader"}) == 1 and ignoring (raft_role) (raft_node_term unless raft:gone) == on (raft_cluster_id, raft_group_id) group_left () max by (raft_cluster_id, raft_group_id) (raft_node_term unless raft:gone)

      # Also fires, for up to an hour, when all members are down.
      - alert: RaftNoLeader
        expr: (min by (raft_cluster_id, raft_group_id) (raft_leader_contact_age_seconds < 10 and on (job, instance) up == 1) or time() - max by (raft_cluster_id, raft_group_id) (max_over_time((timestamp(raft_leader_contact_age_seconds) - raft_leader_contact_age_seconds)[1h:5s]))) > 30 # seconds
        labels:
          severity: page
        annotations:
          summary: "{{ $labels.raft_cluster_id }} has had no leader for {{ $value | humanizeDuration }}"
          runbook: docs/alerts.md#raftnoleader

      - alert: RaftNoSpare
        expr: min by (raft_cluster_id, raft_group_id) (raft:leads * ignoring (raft_role) (raft_members_in_contact - floor((raft_members_voting > 2) / 2))) < 2
        for: 5m
        labels:
          severity: page
        annotations:
          summary: "{{ $labels.raft_cluster_id }} has no spare voter: one more failure leaves it without a leader"
          runbook: docs/alerts.md#raftnospare

      - alert: RaftLeaderWithoutWork
        expr: max by (raft_cluster_id, raft_group_id) (raft:leads - ignoring (raft_role) raft_work_running) > 0
        for: 1m
        labels:
          severity: page
        annotations:
          summary: "{{ $labels.raft_cluster_id }} has a leader, but no work is running"
          runbook: docs/alerts.md#raftleaderwithoutwork

      - alert: RaftWorkFailing
        expr: max by (raft_cluster_id, raft_group_id) (raft_work_failing unless raft:gone) > 0
        for: 1m
        labels:
          severity: page
        annotations:
          summary: "The work of {{ $labels.raft_cluster_id }} keeps failing"
          runbook: docs/alerts.md#raftworkfailing

      - alert: RaftCommandFailing
        expr: max by (raft_cluster_id, raft_group_id, raft_node_id) (raft_command_failing unless raft:gone) > 0
        for: 1m
        labels:
          severity: page
        annotations:
          summary: "The command on {{ $labels.raft_node_id }} of {{ $labels.raft_cluster_id }} keeps exiting"
          runbook: docs/alerts.md#raftcommandfailing

      # Raise `for` if your application takes longer to start.
      - alert: RaftWorkAbsent
        expr: max by (raft_cluster_id, raft_group_id, raft_node_id) (raft_work_absent unless raft:gone) > 0
        for: 2m
        labels:
          severity: page
        annotations:
          summary: "No application asks for leadership on {{ $labels.raft_node_id }} of {{ $labels.raft_cluster_id }}"
          runbook: docs/alerts.md#raftworkabsent

      # A liveness probe or --kill-holder normally ends the process sooner.
      - alert: RaftWorkStuck
        expr: max by (raft_cluster_id, raft_group_id, raft_node_id) (raft_work_stuck unless raft:gone) > 0
        for: 2m
        labels:
          severity: page
        annotations:
          summary: "A run is stuck on {{ $labels.raft_node_id }} of {{ $labels.raft_cluster_id }}: restart its process"
          runbook: docs/alerts.md#raftworkstuck

      # The members whose view of the jobs counts: the leader, or all if there is none. A member that is cut off has an old job table.
      - record: raft:knows_jobs
        expr: raft:leads or on (raft_cluster_id, raft_group_id) (raft_node_term unless raft:gone)

      - alert: RaftJobGaveUp
        expr: max by (raft_cluster_id, raft_group_id, raft_job_name) (raft_job_gave_up and ignoring (raft_role, raft_job_name) raft:knows_jobs) > 0
        labels:
          severity: page
        annotations:
          summary: "A run of the job {{ $labels.raft_job_name }} in {{ $labels.raft_cluster_id }} gave up"
          runbook: docs/alerts.md#raftjobgaveup

      - alert: RaftJobOverdue
        expr: max by (raft_cluster_id, raft_group_id, raft_job_name) (raft_job_overdue and ignoring (raft_role, raft_job_name) raft:knows_jobs) > 0
        for: 1m
        labels:
          severity: page
        annotations:
          summary: "A run of the job {{ $labels.raft_job_name }} in {{ $labels.raft_cluster_id }} is overdue"
          runbook: docs/alerts.md#raftjoboverdue

      - alert: RaftJobFailing
        expr: max by (raft_cluster_id, raft_group_id, raft_job_name) (raft_job_failing and ignoring (raft_role, raft_job_name) raft:knows_jobs) > 0
        for: 1m
        labels:
          severity: page
        annotations:
          summary: "The job {{ $labels.raft_job_name }} in {{ $labels.raft_cluster_id }} keeps failing"
          runbook: docs/alerts.md#raftjobfailing

      - alert: RaftJobFault
        expr: max by (raft_cluster_id, raft_group_id, raft_condition_kind) (raft_job_fault and ignoring (raft_role, raft_condition_kind) raft:knows_jobs) > 0
        for: 1m
        labels:
          severity: page
        annotations:
          summary: "The jobs of {{ $labels.raft_cluster_id }} have the condition {{ $labels.raft_condition_kind }}"
          runbook: docs/alerts.md#raftjobfault

      - alert: RaftJobRetrying
        expr: max by (raft_cluster_id, raft_group_id, raft_job_name) (raft_job_retrying and ignoring (raft_role, raft_job_name) raft:knows_jobs) > 0
        for: 2m
        labels:
          severity: ticket
        annotations:
          summary: "The job {{ $labels.raft_job_name }} in {{ $labels.raft_cluster_id }} has a run that keeps failing"
          runbook: docs/alerts.md#raftjobretrying

      - record: raft:job_missed
        expr: max by (raft_cluster_id, raft_group_id, raft_job_name) (raft_job_missed and ignoring (raft_role, raft_job_name) raft:knows_jobs)

      # Compares with the count an hour ago, or before an outage of all members. A new job has only its first count.
      - alert: RaftJobMissed
        expr: raft:job_missed - (last_over_time(raft:job_missed[7d] offset 1h) or min_over_time(raft:job_missed[1h])) > 0
        labels:
          severity: ticket
        annotations:
          summary: "The job {{ $labels.raft_job_name }} in {{ $labels.raft_cluster_id }} missed {{ $value }} due times"
          runbook: docs/alerts.md#raftjobmissed

      # A rolling deploy that adds or removes a job must end within this time.
      - alert: RaftJobUndeclared
        expr: max by (raft_cluster_id, raft_group_id, raft_job_name) (raft_job_undeclared unless ignoring (raft_job_name) raft:gone) > 0
        for: 30m
        labels:
          severity: ticket
        annotations:
          summary: "The job {{ $labels.raft_job_name }} in {{ $labels.raft_cluster_id }} does not run, because the leader does not declare it"
          runbook: docs/alerts.md#raftjobundeclared

      # Uses the highest term of any member. A rolling restart of five members takes five terms.
      # Prometheus may insert a 0 where a pushed series starts.
      - alert: RaftLeadershipFlaps
        expr: max by (raft_cluster_id, raft_group_id) (raft_node_term) - min_over_time((max by (raft_cluster_id, raft_group_id) (raft_node_term) > 0)[10m:10s]) > 6
        labels:
          severity: page
        annotations:
          summary: "The term of {{ $labels.raft_cluster_id }} rose by {{ $value }} in ten minutes"
          runbook: docs/alerts.md#raftleadershipflaps

      - alert: RaftMemberSilent
        expr: max by (raft_cluster_id, raft_group_id, raft_peer_id) (raft_peer_contact_age_seconds and ignoring (raft_role, raft_peer_id) raft:leads) > 120 # seconds
        labels:
          severity: ticket
        annotations:
          summary: "The leader of {{ $labels.raft_cluster_id }} has not heard from {{ $labels.raft_peer_id }} for {{ $value | humanizeDuration }}"
          runbook: docs/alerts.md#raftmembersilent

      - alert: RaftAlarm
        expr: max without (job, otel_scope_name) (sum by (job, otel_scope_name, raft_cluster_id, raft_group_id, raft_node_id, raft_alarm) ((raft_alarms_total and on (job, instance) (resets(raft_driver_busy_seconds_total[10m]) > 0 and on (job, instance) up)) or (last_over_time(raft_alarms_total[10m]) unless last_over_time(raft_alarms_total[5m] offset 10m)) or increase(raft_alarms_total[10m]))) > 0
        labels:
          severity: ticket
        annotations:
          summary: "{{ $labels.raft_node_id }} in {{ $labels.raft_cluster_id }} raised the alarm {{ $labels.raft_alarm }}"
          runbook: docs/alerts.md#raftalarm

      - alert: RaftElectionsFail
        expr: max without (job, otel_scope_name) (sum by (job, otel_scope_name, raft_cluster_id, raft_group_id, raft_node_id, raft_election_outcome) (increase(raft_elections_total{raft_election_outcome!~"won|superseded|cancelled"}[10m]))) > 10
        labels:
          severity: ticket
        annotations:
          summary: "Elections of {{ $labels.raft_node_id }} in {{ $labels.raft_cluster_id }} keep failing with {{ $labels.raft_election_outcome }}"
          runbook: docs/alerts.md#raftelectionsfail

      # With `tolerate_pauses` of 2 s, exclusive work waits 2.6 s after a crash. Raise the threshold if your tolerance is longer.
      - alert: RaftSlowFailover
        expr: histogram_quantile(0.99, sum by (le, raft_cluster_id, raft_group_id) (max without (job, otel_scope_name) (sum by (job, otel_scope_name, le, raft_cluster_id, raft_group_id, raft_node_id) (label_replace((raft_workless_duration_seconds_bucket and on (job, instance) (resets(raft_driver_busy_seconds_total[1h]) > 0 and on (job, instance) up)) or (last_over_time(raft_workless_duration_seconds_bucket[1h]) unless last_over_time(raft_workless_duration_seconds_bucket[5m] offset 1h)) or increase(raft_workless_duration_seconds_bucket[1h]), "le", "$1", "le", "(.*)[.]0"))))) > 5
        labels:
          severity: ticket
        annotations:
          summary: "Failovers in {{ $labels.raft_cluster_id }} interrupted work for {{ $value | humanizeDuration }} (p99 over the last hour)"
          runbook: docs/alerts.md#raftslowfailover

      # Sums the smallest leaderless time of any member in each 30 s, so that a partitioned or stopped member does not count as an outage.
      # A scraped member that was down for part of them has not seen it all, and is left out.
      - alert: RaftLeaderlessBudget
        expr: sum_over_time((min by (raft_cluster_id, raft_group_id) ((increase(raft_leaderless_time_seconds_total[30s]) or (increase(raft_leaderless_time_seconds_total[3m]) / 6 and on (job, instance) up == 1)) unless on (job, instance) min_over_time(up[30s]) == 0))[1h:30s]) > 10 # seconds
        labels:
          severity: ticket
        annotations:
          summary: "{{ $labels.raft_cluster_id }} had no leader for a total of {{ $value | humanizeDuration }} in the last hour"
          runbook: docs/alerts.md#raftleaderlessbudget

      - alert: RaftSlowDisk
        expr: histogram_quantile(0.9, sum by (le, raft_cluster_id, raft_node_id) ((raft_hard_state_persist_duration_seconds_bucket and on (job, instance) (resets(raft_driver_busy_seconds_total[10m]) > 0 and on (job, instance) up)) or (last_over_time(raft_hard_state_persist_duration_seconds_bucket[10m]) unless last_over_time(raft_hard_state_persist_duration_seconds_bucket[5m] offset 10m)) or increase(raft_hard_state_persist_duration_seconds_bucket[10m]))) > 0.1
        labels:
          severity: ticket
        annotations:
          summary: "Disk writes of {{ $labels.raft_node_id }} in {{ $labels.raft_cluster_id }} take {{ $value | humanizeDuration }} (p90)"
          runbook: docs/alerts.md#raftslowdisk

      - alert: RaftDriverLag
        expr: max by (raft_cluster_id, raft_node_id) (raft_driver_lag_seconds unless ignoring (raft_group_id) raft:gone) > 0.05
        for: 5m
        labels:
          severity: ticket
        annotations:
          summary: "Election timers of {{ $labels.raft_node_id }} in {{ $labels.raft_cluster_id }} fire up to {{ $value | humanizeDuration }} late"
          runbook: docs/alerts.md#raftdriverlag

      # The threshold depends on the lifetime of the chain. It is 14 days for members that export no threshold.
      - alert: RaftCertificateExpires
        expr: min by (raft_cluster_id, raft_node_id) (raft_certificate_remaining_seconds) < (min by (raft_cluster_id, raft_node_id) (raft_certificate_threshold_seconds) or min by (raft_cluster_id, raft_node_id) (raft_certificate_remaining_seconds) * 0 + 14 * 86400)
        labels:
          severity: ticket
        annotations:
          summary: "The certificate chain of {{ $labels.raft_node_id }} in {{ $labels.raft_cluster_id }} expires in {{ $value | humanizeDuration }}"
          runbook: docs/alerts.md#raftcertificateexpires

      # An agent's mean time per request, excluding waits for other agents.
      - record: agent:self_time:mean
        expr: sum by (gen_ai_agent_name) (rate(agent_self_time_seconds_sum[1m]) or (rate(agent_self_time_seconds_sum[3m]) and on (job, instance) up == 1)) / (sum by (gen_ai_agent_name) (rate(agent_self_time_seconds_count[1m]) or (rate(agent_self_time_seconds_count[3m]) and on (job, instance) up == 1)) > 0)

      # Names the slow agent, not its callers. The baseline is the 25th percentile of six hours, plus 50 ms to ignore small changes.
      - alert: AgentSlow
        expr: agent:self_time:mean / (quantile_over_time(0.25, agent:self_time:mean[6h]) + 0.05) > 3
        for: 30s
        labels:
          severity: ticket
        annotations:
          summary: "{{ $labels.gen_ai_agent_name }} takes {{ $value | humanize }} times its baseline time per request, excluding waits"
          runbook: docs/alerts.md#agentslow

      # Names the agent in which errors begin, not the callers that fail with it.
      - alert: AgentFailing
        expr: sum by (gen_ai_agent_name) (increase(agent_errors_originated_total[5m])) > clamp_min(0.1 * sum by (gen_ai_agent_name) (increase(agent_self_time_seconds_count[5m])), 3)
        for: 30s
        labels:
          severity: ticket
        annotations:
          summary: "About {{ $value | humanize }} errors began in {{ $labels.gen_ai_agent_name }} within five minutes"
          runbook: docs/alerts.md#agentfailing

      # Repeated failed elections are omitted from the trace on purpose, so they do not count.
      - alert: RaftTelemetryDropped
        expr: max without (job, otel_scope_name) (sum by (job, otel_scope_name, raft_cluster_id, raft_node_id, raft_telemetry_item) (increase(raft_telemetry_dropped_total{raft_telemetry_item!="election"}[10m]))) > 0
        labels:
          severity: ticket
        annotations:
          summary: "{{ $labels.raft_node_id }} in {{ $labels.raft_cluster_id }} dropped {{ $value | humanize }} telemetry items of kind {{ $labels.raft_telemetry_item }} in ten minutes"
          runbook: docs/alerts.md#rafttelemetrydropped
