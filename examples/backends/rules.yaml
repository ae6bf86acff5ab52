# Prometheus rules for members that push metrics every 10 s (the default of `telemetry::init`) or are scraped at least once a minute.
# - Prometheus keeps the last pushed values of a stopped process for five minutes, even after the member has restarted. These rules therefore
#   use the time of the last contact with a leader, exclude `raft:gone`, and join only series of one process (`ignoring`, not `on`).
# - A scraped series counts as current while its target is `up`, however old its last sample is.
# - `increase` misses events from before a process's first sample. Where a single event matters, the rules use the raw count of a new series
#   or of a scraped process that has restarted.
# - A member may arrive twice, scraped and pushed. The copies differ in `job` or `otel_scope_name`, so sums take the larger copy of each
#   member. Its buckets are first given one spelling: Prometheus stores a scraped bound as `5.0`, and a pushed one as `5`.
# The rules run in order, and each step reads the one before. Keep them in one group.
# The runbook is docs/alerts.md. The rules are tested against killed members (crates/cli/tests/processes/backends/alerts.rs), and with:
#   promtool test rules examples/backends/rules_*test.yaml
groups:
  - name: hustings
    rules:
      # STEP 1: the state of each group.

      # The time of the last sample of a stale process: a newer process of the same member reports, or it has not pushed for 30 s.
      # The pushed copy of a member that is also scraped counts as stale too.
      - record: raft:gone
        expr: (timestamp(raft_node_term) unless topk by (raft_cluster_id, raft_group_id, raft_node_id) (1, (timestamp(raft_node_term) and on (job, instance) up == 1) or on (raft_cluster_id, raft_group_id, raft_node_id) timestamp(raft_node_term))) or (timestamp(raft_node_term) unless on (job, instance) up == 1) <= time() - 30 # seconds

      # 1 for the leader of the newest term.
      - record: raft:leads
        expr: raft_node_status{raft_role="leader"} == 1 and ignoring (raft_role) (raft_node_term unless raft:gone) == on (raft_cluster_id, raft_group_id) group_left () max by (raft_cluster_id, raft_group_id) (raft_node_term unless raft:gone)

      - record: raft:members
        expr: group by (raft_cluster_id, raft_group_id, raft_node_id) (raft_node_term)

      # The processes that have known no leader. Their contact age counts from their start, which is no contact.
      - record: raft:no_leader_yet
        expr: raft_leader_changes_total == 0 unless raft_lease_remaining_seconds > 0

      - record: raft:leader_contact
        expr: |
          max by (raft_cluster_id, raft_group_id) (
            timestamp(raft_leader_contact_age_seconds) - raft_leader_contact_age_seconds unless raft:no_leader_yet
          )

      - record: raft:contact_or_start
        expr: min by (raft_cluster_id, raft_group_id) (timestamp(raft_leader_contact_age_seconds) - raft_leader_contact_age_seconds)

      # Seconds without a leader, up to the last scrape or else now. Without a contact in the last hour, they count from the first start.
      - record: raft:leaderless
        expr: |
          min by (raft_cluster_id, raft_group_id) (raft_leader_contact_age_seconds < 10 and on (job, instance) up == 1 unless raft:no_leader_yet)
          or (
            max by (raft_cluster_id, raft_group_id) (timestamp(raft_leader_contact_age_seconds) and on (job, instance) up == 1)
            or 0 * last_over_time(raft:contact_or_start[1h]) + time()
          )
          - (max_over_time(raft:leader_contact[1h]) or min_over_time(raft:contact_or_start[1h]))

      # The number of voters that may still fail.
      - record: raft:spares
        expr: |
          min by (raft_cluster_id, raft_group_id) (
            raft:leads * ignoring (raft_role) (
              raft_members_can_vote - floor((raft_members_voting > 2) / 2) - 1
            )
          )

      # Prometheus may insert a 0 where a pushed series starts.
      - record: raft:term
        expr: max by (raft_cluster_id, raft_group_id) (raft_node_term) > 0

      - record: raft:recent_terms
        expr: raft:term - min_over_time(raft:term[10m])

      # The members whose view of the jobs counts: the leader, or all if there is none. A member that is cut off has an old job table.
      - record: raft:knows_jobs
        expr: raft:leads or on (raft_cluster_id, raft_group_id) (raft_node_term unless raft:gone)

      # The gauge of conditions, without the pushed series that an earlier process has left behind.
      - record: raft:reported
        expr: |
          raft_condition_active and timestamp(raft_condition_active) + 1
            > ignoring (raft_condition_kind, raft_condition_severity, raft_condition_blocks_rollout, raft_condition_link, raft_job_name) group_left ()
            timestamp(raft_node_term)

      # 1 for each condition of each running member.
      - record: raft:condition
        expr: |
          max by (raft_cluster_id, raft_group_id, raft_node_id, raft_condition_kind, raft_job_name, severity) (
            label_replace(raft:reported == 1, "severity", "$1", "raft_condition_severity", "(.*)")
            unless on (job, instance, otel_scope_name, raft_cluster_id, raft_group_id, raft_node_id) raft:gone
            unless ignoring (severity) (
              raft:reported{raft_condition_kind=~"job_(gave_up|overdue|failing|clock)"}
              unless on (raft_cluster_id, raft_group_id, raft_node_id) raft:knows_jobs
            )
          )

      # The voters that lack only the link to a live leader.
      - record: raft:broken_link
        expr: raft:condition{raft_condition_kind="no_leader", severity="ticket"} and on (raft_cluster_id, raft_group_id) raft:leads

      # STEP 2: the problems, which are the conditions and what no member can know. Each has the severity that it has on its own, and an area.

      # A problem names no member if it can move with the leadership, which would restart the wait of its alert.
      - record: raft:problem
        expr: |
          max without (raft_node_id) (raft:condition{raft_condition_kind=~"job_.*"})
          or max without (raft_job_name) (raft:condition{raft_condition_kind=~"command_failing|work_absent|work_stuck"})
          or on (raft_cluster_id, raft_group_id, raft_condition_kind)
          max without (raft_node_id, raft_job_name) (raft:condition{raft_condition_kind=~"work_.*|leads_without_work|commit_stalled"})
          or ignoring (severity) label_replace(
            label_replace(
              max by (raft_cluster_id, raft_group_id) (raft:leads - ignoring (raft_role) raft_work_running) > 0
              # A blocked application runs no work either, but the member knows whether it has time left.
              unless on (raft_cluster_id, raft_group_id) raft:condition{raft_condition_kind="work_stalled"},
              "severity", "page", "", ""
            ),
            "raft_condition_kind", "leads_without_work", "", ""
          )
        labels:
          area: work

      - record: raft:problem
        expr: |
          max without (raft_node_id, raft_job_name) (raft:condition)
          unless on (raft_condition_kind) raft:problem{area="work"}
        labels:
          area: members

      - record: raft:problem
        expr: raft:leaderless > 30 # seconds
        labels: {raft_condition_kind: leaderless, area: leader, severity: page}

      # A voter behind a broken link still votes if the leader fails.
      - record: raft:problem
        expr: raft:spares < 1 unless raft:spares + count by (raft_cluster_id, raft_group_id) (raft:broken_link) >= 1
        labels: {raft_condition_kind: no_spare, area: spare, severity: page}

      # A rolling restart of five members takes five terms.
      - record: raft:problem
        expr: raft:recent_terms > 6
        labels: {raft_condition_kind: flapping, area: work, severity: ticket}

      # Flapping pages only while it goes on, and unless most of it is handovers, as in deploys and after failed work.
      - record: raft:problem
        expr: |
          raft:problem{raft_condition_kind="flapping", severity="ticket"}
          and on (raft_cluster_id, raft_group_id) changes(raft:term[3m]) > 0
          unless on (raft_cluster_id, raft_group_id) raft:recent_terms / 2 <= sum by (raft_cluster_id, raft_group_id) (
            max without (job, otel_scope_name) (sum by (job, otel_scope_name, raft_cluster_id, raft_group_id, raft_node_id) (
              increase(raft_elections_total{raft_election_outcome="won", raft_election_trigger=~"transfer|leader_resigned"}[10m])
            ))
          )
        labels:
          severity: page

      # STEP 3: one page for each fault. Unless noted, the value of these series is the time at which a problem began.
      # The first problem of an area pages, and those of that area that begin within ten minutes are tickets. The work and its jobs are one
      # area. The members, their disks and their network are another. While the cluster has no leader, only RaftNoLeader can start a page.

      # The problems that would page. One that comes and goes keeps its first time.
      - record: raft:urgent
        expr: (last_over_time(raft:urgent[10m]) or 0 * raft:problem + time()) and raft:problem{severity="page"}

      # Those that page already.
      - record: raft:paging
        expr: |
          raft:urgent and on (raft_cluster_id, raft_group_id, raft_node_id, raft_condition_kind, raft_job_name)
          ALERTS{alertstate="firing", severity="page"}

      # Known consequences, which do not begin to page while their cause lasts.
      - record: raft:consequence
        expr: |
          (
            # Anything, without a leader.
            raft:urgent{area!="leader"} and on (raft_cluster_id, raft_group_id) raft:urgent{area="leader"}

            # No leader, because work that has just paged is now stuck on every member.
            or raft:urgent{area="leader"} <= on (raft_cluster_id) group_left () raft:covered_until{area="work"}
              and on (raft_cluster_id) raft:paging{area="work"}
              and on (raft_cluster_id, raft_group_id) count by (raft_cluster_id, raft_group_id) (raft:problem{raft_condition_kind="work_stuck", severity="page"})
                >= count by (raft_cluster_id, raft_group_id) (last_over_time(raft:members[10m]))

            # Another problem of a job that pages.
            or raft:urgent{raft_job_name!=""} and on (raft_cluster_id, raft_group_id, raft_job_name) raft:paging

            # A late run, while no work runs or too few disks can store its start, once another problem pages.
            or raft:urgent{raft_condition_kind="job_overdue"} and on (raft_cluster_id, raft_group_id) (
              ALERTS{alertstate="firing", raft_condition_kind=~"leads_without_work|work_stalled|commit_stalled|job_table"} or raft:spares < 0
            ) and on (raft_cluster_id) (raft:paging or raft:due{raft_condition_kind!="job_overdue"} < time() + 0.001)

            # Those disks, if the late run has paged first.
            or raft:urgent{raft_condition_kind=~"no_spare|storage_.*"} and on (raft_cluster_id, raft_group_id) raft:spares < 0
              and raft:urgent < on (raft_cluster_id) group_left () max by (raft_cluster_id) (raft:paging{raft_condition_kind="job_overdue"}) + 60 # seconds

            # Flapping, whose count outlasts the fault that has paged.
            or raft:urgent{raft_condition_kind="flapping"} and on (raft_cluster_id)
              last_over_time(raft:paging{raft_condition_kind!~"flapping|job_gave_up"}[10m])

            # The spare that was lost with a member that pages.
            or raft:urgent{area="spare"} < on (raft_cluster_id) group_left () max by (raft_cluster_id) (raft:paging{area="members"}) + 600 # seconds
          )
          unless raft:paging

      # The time at which the alert fires, for each problem that no page covers. All of these are pending as pages, side by side.
      # The numbers repeat each alert's `for`, so that a tie is settled before two alerts fire. Change both together.
      - record: raft:due
        expr: |
          (
            raft:due
            or 0 * raft:urgent{raft_condition_kind=~"leaderless|job_gave_up|flapping"} + time()
            or 0 * raft:urgent{raft_condition_kind=~"work_absent|work_stuck"} + time() + 120 # seconds
            or 0 * raft:urgent{raft_condition_kind="no_spare"} + time() + 300 # seconds
            or 0 * raft:urgent + time() + 60 # seconds
          )
          and raft:urgent unless raft:consequence unless raft:pages
          unless raft:urgent <= on (raft_cluster_id, area) group_left () raft:covered_until

      # The first problem that is due gets the page, and keeps it until it ends. In a tie, a cause wins. The 0.001 allows for rounding.
      - record: raft:pages
        expr: |
          (raft:urgent unless raft:consequence) and (
            raft:pages or raft:paging or bottomk by (raft_cluster_id, area) (1,
              (
                0 * raft:due{raft_condition_kind=~"leads_without_work|job_overdue|flapping|no_.*"} + 2
                or 0 * raft:due{raft_condition_kind="work_failing"} + 1
                or 0 * raft:due
              )
              and raft:due < time() + 0.001
            )
          )

      # Problems of one area that begin within ten minutes of a page count as the same fault. This is the end of that time.
      # A single run that gave up may stay so for a month, and so covers other problems only for an hour.
      - record: raft:covered_until
        expr: |
          max by (raft_cluster_id, area) (
            raft:pages unless (
              raft:urgent{raft_condition_kind="job_gave_up"} < time() - 3600 # seconds
              unless ignoring (raft_condition_kind) raft:urgent{raft_condition_kind="job_failing"}
            )
          ) + 600 # seconds

      # Every problem, with the severity of its alert. A pending page is a pending ticket too, so that losing the page restarts no wait.
      - record: raft:alert
        expr: |
          max without (area) (raft:problem and (
            raft:pages or raft:due unless raft:urgent <= on (raft_cluster_id, area) group_left () raft:covered_until
          ))
          or label_replace(max without (area, severity) (raft:problem unless ignoring (severity) raft:pages), "severity", "ticket", "", "")

      # STEP 4: the alerts.

      # Also fires, for up to an hour, when all members are down.
      - alert: RaftNoLeader
        expr: raft:alert{raft_condition_kind="leaderless"}
        annotations:
          summary: "{{ $labels.raft_cluster_id }} has had no leader for {{ $value | humanizeDuration }}"
          runbook: docs/alerts.md#raftnoleader

      - alert: RaftNoSpare
        expr: raft:alert{raft_condition_kind="no_spare"}
        for: 5m
        annotations:
          summary: "{{ $labels.raft_cluster_id }} has no spare voter: one more failure leaves it without a leader"
          runbook: docs/alerts.md#raftnospare

      - alert: RaftLeaderWithoutWork
        expr: raft:alert{raft_condition_kind="leads_without_work"}
        for: 1m
        annotations:
          summary: "{{ $labels.raft_cluster_id }} has a leader, but no work is running"
          runbook: docs/alerts.md#raftleaderwithoutwork

      - alert: RaftWorkFailing
        expr: raft:alert{raft_condition_kind="work_failing"}
        for: 1m
        annotations:
          summary: "The work of {{ $labels.raft_cluster_id }} keeps failing"
          runbook: docs/alerts.md#raftworkfailing

      - alert: RaftCommandFailing
        expr: raft:alert{raft_condition_kind="command_failing"}
        for: 1m
        annotations:
          summary: "The command on {{ $labels.raft_node_id }} of {{ $labels.raft_cluster_id }} keeps exiting"
          runbook: docs/alerts.md#raftcommandfailing

      # Raise `for`, and its copy in `raft:due`, if your application takes longer to start.
      - alert: RaftWorkAbsent
        expr: raft:alert{raft_condition_kind="work_absent"}
        for: 2m
        annotations:
          summary: "No application asks for leadership on {{ $labels.raft_node_id }} of {{ $labels.raft_cluster_id }}"
          runbook: docs/alerts.md#raftworkabsent

      # A liveness probe or kill_holder normally ends the process sooner.
      - alert: RaftWorkStuck
        expr: raft:alert{raft_condition_kind="work_stuck"}
        for: 2m
        annotations:
          summary: "Work is stuck, or the tokio runtime is blocked, on {{ $labels.raft_node_id }} of {{ $labels.raft_cluster_id }}"
          runbook: docs/alerts.md#raftworkstuck

      - alert: RaftJobGaveUp
        expr: raft:alert{raft_condition_kind="job_gave_up"}
        annotations:
          summary: "A run of the job {{ $labels.raft_job_name }} in {{ $labels.raft_cluster_id }} gave up"
          runbook: docs/alerts.md#raftjobgaveup

      # The next success ends `job_gave_up`, which for a frequent job is before the next scrape.
      - alert: RaftJobRunLost
        expr: max by (raft_cluster_id, raft_group_id, raft_job_name) (raft_job_last_gave_up_time_seconds unless ignoring (raft_job_name) raft:gone) > scalar(clamp_min(vector(time() - 3600), 0))
        labels:
          severity: ticket
        annotations:
          summary: "The job {{ $labels.raft_job_name }} in {{ $labels.raft_cluster_id }} lost the run that was due at {{ $value | humanizeTimestamp }}"
          runbook: docs/alerts.md#raftjobrunlost

      - alert: RaftJobOverdue
        expr: raft:alert{raft_condition_kind="job_overdue"}
        for: 1m
        annotations:
          summary: "A run of the job {{ $labels.raft_job_name }} in {{ $labels.raft_cluster_id }} is overdue"
          runbook: docs/alerts.md#raftjoboverdue

      - alert: RaftJobFailing
        expr: raft:alert{raft_condition_kind="job_failing"}
        for: 1m
        annotations:
          summary: "The job {{ $labels.raft_job_name }} in {{ $labels.raft_cluster_id }} keeps failing"
          runbook: docs/alerts.md#raftjobfailing

      - alert: RaftJobFault
        expr: raft:alert{raft_condition_kind=~"job_clock|job_table"}
        for: 1m
        annotations:
          summary: "The jobs of {{ $labels.raft_cluster_id }} have the condition {{ $labels.raft_condition_kind }}"
          runbook: docs/alerts.md#raftjobfault

      - alert: RaftJobRetrying
        expr: raft:alert{raft_condition_kind="job_retrying"}
        for: 2m
        annotations:
          summary: "The job {{ $labels.raft_job_name }} in {{ $labels.raft_cluster_id }} has a run that keeps failing"
          runbook: docs/alerts.md#raftjobretrying

      - record: raft:job_missed
        expr: max by (raft_cluster_id, raft_group_id, raft_job_name) (raft_job_missed and ignoring (raft_role, raft_job_name) raft:knows_jobs)

      # Compares with the count an hour ago, or before an outage of all members. A new job has only its first count.
      - alert: RaftJobMissed
        expr: raft:job_missed - (last_over_time(raft:job_missed[7d] offset 1h) or min_over_time(raft:job_missed[1h])) > 0
        labels:
          raft_condition_kind: job_missed
          severity: ticket
        annotations:
          summary: "The job {{ $labels.raft_job_name }} in {{ $labels.raft_cluster_id }} missed {{ $value }} due times"
          runbook: docs/alerts.md#raftjobmissed

      # A rolling deploy that adds or removes a job must end within this time.
      - alert: RaftJobUndeclared
        expr: raft:alert{raft_condition_kind="job_undeclared"}
        for: 30m
        annotations:
          summary: "The job {{ $labels.raft_job_name }} in {{ $labels.raft_cluster_id }} does not run, because the leader does not declare it"
          runbook: docs/alerts.md#raftjobundeclared

      - alert: RaftLeadershipFlaps
        expr: raft:alert{raft_condition_kind="flapping"}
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

      # The histogram of the last ten minutes' writes. It is kept for each group, because one write may serve several.
      - record: raft:recent_writes
        expr: |
          max without (job, otel_scope_name) (sum by (job, otel_scope_name, le, raft_cluster_id, raft_group_id, raft_node_id) (label_replace(
            (raft_hard_state_persist_duration_seconds_bucket and on (job, instance) (resets(raft_driver_busy_seconds_total[10m]) > 0 and on (job, instance) up))
            or (last_over_time(raft_hard_state_persist_duration_seconds_bucket[10m]) unless last_over_time(raft_hard_state_persist_duration_seconds_bucket[5m] offset 10m))
            or increase(raft_hard_state_persist_duration_seconds_bucket[10m]),
            "le", "$1", "le", "(.*)[.]0"
          )))

      # A quiet member writes so seldom that one slow write would be its 90th percentile. So it takes three.
      - alert: RaftSlowDisk
        expr: |
          histogram_quantile(0.9, sum without (raft_group_id) (raft:recent_writes)) > 0.1
          and ignoring (raft_group_id) raft:recent_writes{le="+Inf"} - ignoring (le) raft:recent_writes{le="0.1"} >= 3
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
          raft_condition_kind: certificate_expiring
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
        expr: max without (otel_scope_name) (sum by (otel_scope_name, gen_ai_agent_name) (increase(agent_errors_originated_total[5m]))) > clamp_min(0.1 * max without (otel_scope_name) (sum by (otel_scope_name, gen_ai_agent_name) (increase(agent_self_time_seconds_count[5m]))), 3)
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

      # These two take every condition that has no alert above, including those of later releases.
      - alert: RaftConditionPage
        expr: |
          raft:alert{severity="page"}
          unless on (raft_cluster_id, raft_condition_kind, raft_job_name) ALERTS{alertname=~"Raft.*", alertname!~"RaftCondition.*"}
        for: 1m
        annotations:
          summary: &condition >-
            {{ $labels.raft_cluster_id }} has the condition {{ $labels.raft_condition_kind }}
            {{- with $labels.raft_job_name }} for the job {{ . }}{{ end }} on
            {{- range printf "count by (raft_node_id) (raft:condition{raft_cluster_id=%q, raft_group_id=%q, raft_condition_kind=%q})"
            $labels.raft_cluster_id $labels.raft_group_id $labels.raft_condition_kind | query | sortByLabel "raft_node_id" }}
            {{ .Labels.raft_node_id }}{{ end }}
            {{- range printf "raft:broken_link{raft_cluster_id=%q, raft_group_id=%q, raft_condition_kind=%q}"
            $labels.raft_cluster_id $labels.raft_group_id $labels.raft_condition_kind | query | sortByLabel "raft_node_id" }};
            the link between {{ .Labels.raft_node_id }} and the leader is broken{{ end }}
          runbook: docs/alerts.md#raftconditionpage

      - alert: RaftConditionTicket
        expr: |
          raft:alert{severity="ticket"}
          unless on (raft_cluster_id, raft_condition_kind, raft_job_name) ALERTS{alertname=~"Raft.*", alertname!~"RaftCondition.*"}
        for: 2m
        annotations:
          summary: *condition
          runbook: docs/alerts.md#raftconditionticket
