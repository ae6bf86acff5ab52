# promtool test rules examples/backends/rules_restarts_test.yaml
# Restarts and scrapes. A pushed process leaves its last values behind; a scraped one has `up`, and stale markers.
# The last tests check that a pending page does not restart the wait of another.
rule_files:
  - rules.yaml

evaluation_interval: 10s

tests:
  # Pushed: the leader comes back as another instance and leads again, now without work and without b.
  - interval: 10s
    input_series:
      - series: 'raft_node_status{job="j", instance="old", raft_cluster_id="p", raft_group_id="main", raft_node_id="a", raft_role="leader"}'
        values: '1x6'
      - series: 'raft_node_term{job="j", instance="old", raft_cluster_id="p", raft_group_id="main", raft_node_id="a"}'
        values: '1x6'
      - series: 'raft_work_running{job="j", instance="old", raft_cluster_id="p", raft_group_id="main", raft_node_id="a"}'
        values: '1x6'
      - series: 'raft_members_voting{job="j", instance="old", raft_cluster_id="p", raft_group_id="main", raft_node_id="a"}'
        values: '3x6'
      - series: 'raft_members_can_vote{job="j", instance="old", raft_cluster_id="p", raft_group_id="main", raft_node_id="a"}'
        values: '3x6'
      - series: 'raft_peer_contact_age_seconds{job="j", instance="old", raft_cluster_id="p", raft_group_id="main", raft_node_id="a", raft_peer_id="b"}'
        values: '0x6'
      - series: 'raft_node_status{job="j", instance="new", raft_cluster_id="p", raft_group_id="main", raft_node_id="a", raft_role="leader"}'
        values: '_x7 1x60'
      - series: 'raft_node_term{job="j", instance="new", raft_cluster_id="p", raft_group_id="main", raft_node_id="a"}'
        values: '_x7 2x60'
      - series: 'raft_work_running{job="j", instance="new", raft_cluster_id="p", raft_group_id="main", raft_node_id="a"}'
        values: '_x7 0x60'
      - series: 'raft_members_voting{job="j", instance="new", raft_cluster_id="p", raft_group_id="main", raft_node_id="a"}'
        values: '_x7 3x60'
      - series: 'raft_members_can_vote{job="j", instance="new", raft_cluster_id="p", raft_group_id="main", raft_node_id="a"}'
        values: '_x7 2x60'
      - series: 'raft_peer_contact_age_seconds{job="j", instance="new", raft_cluster_id="p", raft_group_id="main", raft_node_id="a", raft_peer_id="b"}'
        values: '_x7 200x60'
      - series: 'raft_driver_lag_seconds{job="j", instance="old", raft_cluster_id="p", raft_node_id="a"}'
        values: '0.2x6'
    promql_expr_test:
      - expr: count by (instance) (raft:leads)
        eval_time: 70s
        exp_samples:
          - labels: '{instance="new"}'
            value: 1
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 2m30s
        exp_samples:
          - labels: '{alertname="RaftLeaderWithoutWork"}'
            value: 1
          - labels: '{alertname="RaftMemberSilent"}'
            value: 1
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 5m30s
        exp_samples:
          - labels: '{alertname="RaftLeaderWithoutWork"}'
            value: 1
          - labels: '{alertname="RaftMemberSilent"}'
            value: 1
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 6m30s
        exp_samples:
          - labels: '{alertname="RaftLeaderWithoutWork"}'
            value: 1
          - labels: '{alertname="RaftMemberSilent"}'
            value: 1
          - labels: '{alertname="RaftNoSpare"}'
            value: 1

  # Scraped once a minute: all is well for ten minutes, then the only target dies.
  - interval: 1m
    input_series:
      - series: 'raft_node_status{job="j", instance="a:1", raft_cluster_id="p", raft_group_id="main", raft_node_id="a", raft_role="leader"}'
        values: '1x10 stale'
      - series: 'raft_node_term{job="j", instance="a:1", raft_cluster_id="p", raft_group_id="main", raft_node_id="a"}'
        values: '1x10 stale'
      - series: 'raft_work_running{job="j", instance="a:1", raft_cluster_id="p", raft_group_id="main", raft_node_id="a"}'
        values: '1x10 stale'
      - series: 'raft_members_voting{job="j", instance="a:1", raft_cluster_id="p", raft_group_id="main", raft_node_id="a"}'
        values: '3x10 stale'
      - series: 'raft_members_can_vote{job="j", instance="a:1", raft_cluster_id="p", raft_group_id="main", raft_node_id="a"}'
        values: '3x10 stale'
      - series: 'raft_peer_contact_age_seconds{job="j", instance="a:1", raft_cluster_id="p", raft_group_id="main", raft_node_id="a", raft_peer_id="b"}'
        values: '0x10 stale'
      - series: 'raft_leader_contact_age_seconds{job="j", instance="a:1", raft_cluster_id="p", raft_group_id="main", raft_node_id="a"}'
        values: '0x10 stale'
      - series: 'up{job="j", instance="a:1"}'
        values: '1x10 0x10'
    promql_expr_test:
      - expr: count(raft:leads)
        eval_time: 5m50s
        exp_samples:
          - labels: '{}'
            value: 1
      - expr: count(count_over_time(ALERTS[10m]))
        eval_time: 10m50s
        exp_samples: []
      - expr: raft:leads
        eval_time: 11m10s
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 11m10s
        exp_samples:
          - labels: '{alertname="RaftNoLeader"}'
            value: 1

  # Scraped once a minute: no leader from the fifth minute on, and an agent that slows down.
  - interval: 1m
    input_series:
      - series: 'raft_leader_contact_age_seconds{job="j", instance="a:1", raft_cluster_id="p", raft_group_id="main", raft_node_id="a"}'
        values: '0x5 60+60x10'
      - series: 'raft_leaderless_time_seconds_total{job="j", instance="a:1", raft_cluster_id="p", raft_group_id="main", raft_node_id="a"}'
        values: '0x5 60+60x10'
      - series: 'agent_self_time_seconds_sum{job="j", instance="a:1", gen_ai_agent_name="writer"}'
        values: '0+0.05x5 6+6x10'
      - series: 'agent_self_time_seconds_count{job="j", instance="a:1", gen_ai_agent_name="writer"}'
        values: '0+10x16'
      - series: 'up{job="j", instance="a:1"}'
        values: '1x16'
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 5m50s
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 8m
        exp_samples:
          - labels: '{alertname="RaftNoLeader"}'
            value: 1
          - labels: '{alertname="RaftLeaderlessBudget"}'
            value: 1
          - labels: '{alertname="AgentSlow"}'
            value: 1

  # Scraped: an alarm, a slow failover and three slow writes come before the first scrape, and again after a restart, with the same counts.
  - interval: 1m
    input_series:
      - series: 'raft_alarms_total{job="j", instance="a:1", raft_cluster_id="p", raft_group_id="main", raft_node_id="a", raft_alarm="wrong_cluster"}'
        values: '1x80 stale 1x80'
      - series: 'raft_workless_duration_seconds_bucket{job="j", instance="a:1", raft_cluster_id="p", raft_group_id="main", raft_node_id="a", le="5.0"}'
        values: '0x80 stale 0x80'
      - series: 'raft_workless_duration_seconds_bucket{job="j", instance="a:1", raft_cluster_id="p", raft_group_id="main", raft_node_id="a", le="10.0"}'
        values: '1x80 stale 1x80'
      - series: 'raft_workless_duration_seconds_bucket{job="j", instance="a:1", raft_cluster_id="p", raft_group_id="main", raft_node_id="a", le="+Inf"}'
        values: '1x80 stale 1x80'
      - series: 'raft_hard_state_persist_duration_seconds_bucket{job="j", instance="a:1", raft_cluster_id="p", raft_group_id="main", raft_node_id="a", le="0.1"}'
        values: '0x80 stale 0x80'
      - series: 'raft_hard_state_persist_duration_seconds_bucket{job="j", instance="a:1", raft_cluster_id="p", raft_group_id="main", raft_node_id="a", le="0.2"}'
        values: '3x80 stale 3x80'
      - series: 'raft_hard_state_persist_duration_seconds_bucket{job="j", instance="a:1", raft_cluster_id="p", raft_group_id="main", raft_node_id="a", le="+Inf"}'
        values: '3x80 stale 3x80'
      - series: 'raft_driver_busy_seconds_total{job="j", instance="a:1", raft_cluster_id="p", raft_node_id="a"}'
        values: '1+1x80 stale 1+1x80'
      - series: 'up{job="j", instance="a:1"}'
        values: '1x80 0 1x80'
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 2m
        exp_samples:
          - labels: '{alertname="RaftAlarm"}'
            value: 1
          - labels: '{alertname="RaftSlowFailover"}'
            value: 1
          - labels: '{alertname="RaftSlowDisk"}'
            value: 1
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 75m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 84m
        exp_samples:
          - labels: '{alertname="RaftAlarm"}'
            value: 1
          - labels: '{alertname="RaftSlowFailover"}'
            value: 1
          - labels: '{alertname="RaftSlowDisk"}'
            value: 1
      - expr: count(count_over_time(ALERTS{alertname="RaftAlarm"}[20m]))
        eval_time: 111m30s
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 150m
        exp_samples: []

  # Scraped: an outage of 30 s spans two windows, and the member that caused it was up for part of each.
  - interval: 5s
    input_series:
      - series: 'raft_leaderless_time_seconds_total{job="j", instance="a:1", raft_cluster_id="p", raft_group_id="main", raft_node_id="a"}'
        values: '0x15 5+5x5 30x30'
      - series: 'up{job="j", instance="a:1"}'
        values: '1x52'
      - series: 'raft_leaderless_time_seconds_total{job="j", instance="b:1", raft_cluster_id="p", raft_group_id="main", raft_node_id="b"}'
        values: '0x15 stale _x5 0x30'
      - series: 'up{job="j", instance="b:1"}'
        values: '1x15 0x5 1x30'
    promql_expr_test:
      - expr: count(ALERTS{alertname="RaftLeaderlessBudget", alertstate="firing"})
        eval_time: 4m
        exp_samples:
          - labels: '{}'
            value: 1

  # Pushed: a 0 at the start of a series is no former term.
  - interval: 10s
    input_series:
      - series: 'raft_node_term{raft_cluster_id="p", raft_group_id="main", raft_node_id="a"}'
        values: '18x5 0 19x10'
    promql_expr_test:
      - expr: count(ALERTS{alertname="RaftLeadershipFlaps"})
        eval_time: 2m
        exp_samples: []

  # A stalled database: pending pages come and go, and the run that gives up pages at once.
  - interval: 10s
    input_series:
      - series: 'raft_node_term{instance="a", raft_cluster_id="p", raft_group_id="main", raft_node_id="a"}'
        values: '1x15'
      - series: 'raft_condition_active{instance="a", raft_cluster_id="p", raft_group_id="main", raft_node_id="a", raft_condition_kind="work_stuck", raft_condition_severity="page"}'
        values: '1x1 0x13'
      - series: 'raft_condition_active{instance="a", raft_cluster_id="p", raft_group_id="main", raft_node_id="a", raft_condition_kind="job_overdue", raft_job_name="tick", raft_condition_severity="page"}'
        values: '1x5 0x9'
      - series: 'raft_condition_active{instance="a", raft_cluster_id="p", raft_group_id="main", raft_node_id="a", raft_condition_kind="work_failing", raft_condition_severity="page"}'
        values: '0x4 1x10'
      - series: 'raft_condition_active{instance="a", raft_cluster_id="p", raft_group_id="main", raft_node_id="a", raft_condition_kind="job_gave_up", raft_job_name="nightly", raft_condition_severity="page"}'
        values: '0x6 1x8'
    promql_expr_test:
      - expr: count by (alertname) (count_over_time(ALERTS{alertstate="firing", severity="page"}[1h]))
        eval_time: 70s
        exp_samples: [{labels: '{alertname="RaftJobGaveUp"}', value: 1}]
      - expr: count by (alertname) (count_over_time(ALERTS{alertstate="firing", severity="page"}[1h]))
        eval_time: 150s
        exp_samples: [{labels: '{alertname="RaftJobGaveUp"}', value: 1}]

  # A pending page neither hides one with a shorter wait nor restarts it. Of two that are due together, one pages.
  - interval: 10s
    input_series:
      - series: 'raft_node_term{instance="a", raft_cluster_id="p", raft_group_id="main", raft_node_id="a"}'
        values: '1x13'
      - series: 'raft_condition_active{instance="a", raft_cluster_id="p", raft_group_id="main", raft_node_id="a", raft_condition_kind="work_stuck", raft_condition_severity="page"}'
        values: '1x13'
      - series: 'raft_condition_active{instance="a", raft_cluster_id="p", raft_group_id="main", raft_node_id="a", raft_condition_kind="job_failing", raft_job_name="brief", raft_condition_severity="page"}'
        values: '0x0 1x4 0x7'
      - series: 'raft_condition_active{instance="a", raft_cluster_id="p", raft_group_id="main", raft_node_id="a", raft_condition_kind="job_failing", raft_job_name="relay", raft_condition_severity="page"}'
        values: '0x0 1x12'
      - series: 'raft_condition_active{instance="a", raft_cluster_id="p", raft_group_id="main", raft_node_id="a", raft_condition_kind="job_failing", raft_job_name="report", raft_condition_severity="page"}'
        values: '0x0 1x12'
    promql_expr_test:
      - expr: count by (alertname) (count_over_time(ALERTS{alertstate="firing", severity="page"}[1h]))
        eval_time: 70s
        exp_samples: [{labels: '{alertname="RaftJobFailing"}', value: 1}]
      - expr: count by (alertname) (count_over_time(ALERTS{alertstate="firing", severity="page"}[1h]))
        eval_time: 130s
        exp_samples: [{labels: '{alertname="RaftJobFailing"}', value: 1}]

  # Too few disks: the late run does not wait for RaftNoSpare, which then adds no second page.
  - interval: 10s
    input_series:
      - series: 'raft_node_term{instance="a", raft_cluster_id="p", raft_group_id="main", raft_node_id="a"}'
        values: '1x31'
      - series: 'raft_node_status{instance="a", raft_cluster_id="p", raft_group_id="main", raft_node_id="a", raft_role="leader"}'
        values: '1x31'
      - series: 'raft_members_voting{instance="a", raft_cluster_id="p", raft_group_id="main", raft_node_id="a"}'
        values: '3x31'
      - series: 'raft_members_can_vote{instance="a", raft_cluster_id="p", raft_group_id="main", raft_node_id="a"}'
        values: '1x31'
      - series: 'raft_condition_active{instance="a", raft_cluster_id="p", raft_group_id="main", raft_node_id="a", raft_condition_kind="job_overdue", raft_job_name="tick", raft_condition_severity="page"}'
        values: '0x0 1x30'
    promql_expr_test:
      - expr: count by (alertname) (count_over_time(ALERTS{alertstate="firing", severity="page"}[1h]))
        eval_time: 70s
        exp_samples: [{labels: '{alertname="RaftJobOverdue"}', value: 1}]
      - expr: count by (alertname) (count_over_time(ALERTS{alertstate="firing", severity="page"}[1h]))
        eval_time: 310s
        exp_samples: [{labels: '{alertname="RaftJobOverdue"}', value: 1}]

  # A member with many groups exports these counters only from their first increase.
  - interval: 10s
    input_series:
      - series: 'raft_alarms_total{job="j", instance="a", raft_cluster_id="p", raft_group_id="t40", raft_node_id="a", raft_alarm="wrong_cluster"}'
        values: '_x90 1x30'
      - series: 'raft_elections_total{job="j", instance="a", raft_cluster_id="p", raft_group_id="t40", raft_node_id="a", raft_election_outcome="quorum_unreachable", raft_election_trigger="election_timeout"}'
        values: '_x90 2+2x30'
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 17m
        exp_samples:
          - labels: '{alertname="RaftAlarm"}'
            value: 1
          - labels: '{alertname="RaftElectionsFail"}'
            value: 1
