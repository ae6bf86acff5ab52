# promtool test rules examples/backends/rules_test.yaml
# What a member exports ends when it is killed: there are no zeros after it.
rule_files:
  - rules.yaml

evaluation_interval: 10s

tests:
  # In `planner` a leads until it is killed after two minutes, b and c have no quorum without each other, and die as well. In `well` b
  # takes over at once. In `cut` a leads on, and b does not hear it.
  - interval: 10s
    input_series:
      - series: 'raft_leader_contact_age_seconds{raft_cluster_id="planner", raft_group_id="main", raft_node_id="a"}'
        values: '0x12'
      - series: 'raft_leader_contact_age_seconds{raft_cluster_id="planner", raft_group_id="main", raft_node_id="b"}'
        values: '0.04x12 10+10x17'
      - series: 'raft_leader_contact_age_seconds{raft_cluster_id="well", raft_group_id="main", raft_node_id="a"}'
        values: '0x12'
      - series: 'raft_leader_contact_age_seconds{raft_cluster_id="well", raft_group_id="main", raft_node_id="b"}'
        values: '0.04x12 0x180'
      - series: 'raft_leader_contact_age_seconds{raft_cluster_id="well", raft_group_id="main", raft_node_id="c"}'
        values: '0.04x180'
      - series: 'raft_leader_contact_age_seconds{raft_cluster_id="cut", raft_group_id="main", raft_node_id="a"}'
        values: '0x180'
      - series: 'raft_leader_contact_age_seconds{raft_cluster_id="cut", raft_group_id="main", raft_node_id="b"}'
        values: '0.04x12 10+10x168'
    promql_expr_test:
      - expr: count by (raft_cluster_id) (ALERTS{alertname="RaftNoLeader", alertstate="firing"})
        eval_time: 2m20s
        exp_samples: []
      - expr: count by (raft_cluster_id) (ALERTS{alertname="RaftNoLeader", alertstate="firing"})
        eval_time: 2m50s
        exp_samples:
          - labels: '{raft_cluster_id="planner"}'
            value: 1
      - expr: count by (raft_cluster_id) (ALERTS{alertname="RaftNoLeader", alertstate="firing"})
        eval_time: 25m
        exp_samples:
          - labels: '{raft_cluster_id="planner"}'
            value: 1

  # A leader that is killed goes on saying that it leads. The next one hears two of three, then three; it has no work, then it has.
  - interval: 10s
    input_series:
      - series: 'raft_node_status{raft_cluster_id="planner", raft_group_id="main", raft_node_id="a", raft_role="leader"}'
        values: '1x12'
      - series: 'raft_node_status{raft_cluster_id="planner", raft_group_id="main", raft_node_id="b", raft_role="leader"}'
        values: '0x12 1x100'
      - series: 'raft_node_term{raft_cluster_id="planner", raft_group_id="main", raft_node_id="a"}'
        values: '1x12'
      - series: 'raft_node_term{raft_cluster_id="planner", raft_group_id="main", raft_node_id="b"}'
        values: '1x12 2x100'
      - series: 'raft_members_voting{raft_cluster_id="planner", raft_group_id="main", raft_node_id="a"}'
        values: '3x12'
      - series: 'raft_members_voting{raft_cluster_id="planner", raft_group_id="main", raft_node_id="b"}'
        values: '0x12 3x100'
      - series: 'raft_members_can_vote{raft_cluster_id="planner", raft_group_id="main", raft_node_id="a"}'
        values: '3x12'
      - series: 'raft_members_can_vote{raft_cluster_id="planner", raft_group_id="main", raft_node_id="b"}'
        values: '0x12 2x50 3x49'
      - series: 'raft_work_running{raft_cluster_id="planner", raft_group_id="main", raft_node_id="a"}'
        values: '1x12'
      - series: 'raft_work_running{raft_cluster_id="planner", raft_group_id="main", raft_node_id="b"}'
        values: '0x12 0x20 1x79'
      - series: 'raft_peer_contact_age_seconds{raft_cluster_id="planner", raft_group_id="main", raft_node_id="a", raft_peer_id="c"}'
        values: '0.04x12'
      - series: 'raft_peer_contact_age_seconds{raft_cluster_id="planner", raft_group_id="main", raft_node_id="b", raft_peer_id="c"}'
        values: '0x12 0.04x100'
      - series: 'raft_peer_contact_age_seconds{raft_cluster_id="planner", raft_group_id="main", raft_node_id="b", raft_peer_id="a"}'
        values: '0x12 10+10x49 0.04x49'
      # Two members are a cluster without a spare from the beginning.
      - series: 'raft_node_status{raft_cluster_id="pair", raft_group_id="main", raft_node_id="a", raft_role="leader"}'
        values: '1x112'
      - series: 'raft_node_term{raft_cluster_id="pair", raft_group_id="main", raft_node_id="a"}'
        values: '1x112'
      - series: 'raft_members_voting{raft_cluster_id="pair", raft_group_id="main", raft_node_id="a"}'
        values: '2x112'
      - series: 'raft_members_can_vote{raft_cluster_id="pair", raft_group_id="main", raft_node_id="a"}'
        values: '2x112'
    promql_expr_test:
      - expr: count by (raft_node_id) (raft:leads{raft_cluster_id="pair"})
        eval_time: 19m10s
        exp_samples: []
      - expr: count by (raft_node_id) (raft:leads{raft_cluster_id="planner"})
        eval_time: 4m
        exp_samples:
          - labels: '{raft_node_id="b"}'
            value: 1
      - expr: count by (raft_cluster_id) (ALERTS{alertname="RaftNoSpare", alertstate="firing"})
        eval_time: 2m
        exp_samples: []
      - expr: count by (raft_cluster_id) (ALERTS{alertname="RaftNoSpare", alertstate="firing"})
        eval_time: 8m
        exp_samples:
          - labels: '{raft_cluster_id="planner"}'
            value: 1
      - expr: count by (raft_cluster_id) (ALERTS{alertname="RaftNoSpare", alertstate="firing"})
        eval_time: 12m
        exp_samples: []
      - expr: count by (raft_cluster_id) (ALERTS{alertname="RaftLeaderWithoutWork", alertstate="firing"})
        eval_time: 2m
        exp_samples: []
      - expr: count by (raft_cluster_id) (ALERTS{alertname="RaftLeaderWithoutWork", alertstate="firing"})
        eval_time: 4m
        exp_samples:
          - labels: '{raft_cluster_id="planner"}'
            value: 1
      - expr: count by (raft_cluster_id) (ALERTS{alertname="RaftLeaderWithoutWork", alertstate="firing"})
        eval_time: 8m
        exp_samples: []
      - expr: count by (raft_peer_id) (ALERTS{alertname="RaftMemberSilent", alertstate="firing"})
        eval_time: 3m
        exp_samples: []
      - expr: count by (raft_peer_id) (ALERTS{alertname="RaftMemberSilent", alertstate="firing"})
        eval_time: 6m
        exp_samples:
          - labels: '{raft_peer_id="a"}'
            value: 1
      - expr: count by (raft_peer_id) (ALERTS{alertname="RaftMemberSilent", alertstate="firing"})
        eval_time: 12m
        exp_samples: []

  - interval: 10s
    input_series:
      # A term a minute; and three in all.
      - series: 'raft_node_term{raft_cluster_id="planner", raft_group_id="main", raft_node_id="a"}'
        values: '1x5 2x5 3x5 4x5 5x5 6x5 7x5 8x5 9x5 10x5 11x5 12x5 13x5 14x5 15x5 16x5 17x5 18x5 19x5 20x5 21x5 22x5 23x5 24x5 25x5 26x5 27x5 28x5 29x5'
      - series: 'raft_node_term{raft_cluster_id="quiet", raft_group_id="main", raft_node_id="a"}'
        values: '1x40 2x5 3x5 4x120'
      # Nobody leads for a minute, except that c is dead; and one that is cut off for as long.
      - series: 'raft_leaderless_time_seconds_total{raft_cluster_id="planner", raft_group_id="main", raft_node_id="a"}'
        values: '0.1x60 0.1+10x6 60.1x100'
      - series: 'raft_leaderless_time_seconds_total{raft_cluster_id="planner", raft_group_id="main", raft_node_id="b"}'
        values: '0.2x60 0.2+10x6 60.2x100'
      - series: 'raft_leaderless_time_seconds_total{raft_cluster_id="planner", raft_group_id="main", raft_node_id="c"}'
        values: '0.1x60'
      - series: 'raft_leaderless_time_seconds_total{raft_cluster_id="quiet", raft_group_id="main", raft_node_id="a"}'
        values: '0.1x60 0.1+10x6 60.1x100'
      - series: 'raft_leaderless_time_seconds_total{raft_cluster_id="quiet", raft_group_id="main", raft_node_id="b"}'
        values: '0.2x167'
      # A single alarm; elections that fail; an event that the trace lacks.
      - series: 'raft_alarms_total{raft_cluster_id="planner", raft_group_id="main", raft_node_id="a", raft_alarm="wrong_cluster"}'
        values: '0x60 1x100'
      - series: 'raft_alarms_total{raft_cluster_id="quiet", raft_group_id="main", raft_node_id="a", raft_alarm="wrong_cluster"}'
        values: '1x160'
      - series: 'raft_elections_total{raft_cluster_id="planner", raft_group_id="main", raft_node_id="a", raft_election_outcome="quorum_unreachable", raft_election_trigger="election_timeout"}'
        values: '0x60 0+1x100'
      - series: 'raft_elections_total{raft_cluster_id="quiet", raft_group_id="main", raft_node_id="a", raft_election_outcome="superseded", raft_election_trigger="election_timeout"}'
        values: '0x60 0+1x100'
      - series: 'raft_telemetry_dropped_total{raft_cluster_id="planner", raft_group_id="main", raft_node_id="a", raft_telemetry_item="span"}'
        values: '0x60 5x100'
      # The first failover of b, which takes 7 s; and one of 100 ms.
      - series: 'raft_workless_duration_seconds_bucket{raft_cluster_id="planner", raft_group_id="main", raft_node_id="b", le="5"}'
        values: '_x60 0x100'
      - series: 'raft_workless_duration_seconds_bucket{raft_cluster_id="planner", raft_group_id="main", raft_node_id="b", le="10"}'
        values: '_x60 1x100'
      - series: 'raft_workless_duration_seconds_bucket{raft_cluster_id="planner", raft_group_id="main", raft_node_id="b", le="+Inf"}'
        values: '_x60 1x100'
      - series: 'raft_workless_duration_seconds_bucket{raft_cluster_id="quiet", raft_group_id="main", raft_node_id="b", le="5"}'
        values: '_x60 1x100'
      - series: 'raft_workless_duration_seconds_bucket{raft_cluster_id="quiet", raft_group_id="main", raft_node_id="b", le="10"}'
        values: '_x60 1x100'
      - series: 'raft_workless_duration_seconds_bucket{raft_cluster_id="quiet", raft_group_id="main", raft_node_id="b", le="+Inf"}'
        values: '_x60 1x100'
      # Writes: all between 100 and 200 ms.
      - series: 'raft_hard_state_persist_duration_seconds_bucket{raft_cluster_id="planner", raft_group_id="main", raft_node_id="a", le="0.1"}'
        values: '0x160'
      - series: 'raft_hard_state_persist_duration_seconds_bucket{raft_cluster_id="planner", raft_group_id="main", raft_node_id="a", le="0.2"}'
        values: '0+1x160'
      - series: 'raft_hard_state_persist_duration_seconds_bucket{raft_cluster_id="planner", raft_group_id="main", raft_node_id="a", le="+Inf"}'
        values: '0+1x160'
      - series: 'raft_driver_lag_seconds{raft_cluster_id="planner", raft_node_id="a"}'
        values: '0.2x160'
      - series: 'raft_driver_lag_seconds{raft_cluster_id="quiet", raft_node_id="a"}'
        values: '0.001x160'
      - series: 'raft_certificate_remaining_seconds{raft_cluster_id="planner", raft_node_id="a"}'
        values: '1000000x160'
      - series: 'raft_certificate_remaining_seconds{raft_cluster_id="quiet", raft_node_id="a"}'
        values: '5000000x160'
      # A member with a few failed elections, a quick disk and a whole trace.
      - series: 'raft_elections_total{raft_cluster_id="quiet", raft_group_id="main", raft_node_id="a", raft_election_outcome="lost", raft_election_trigger="election_timeout"}'
        values: '0x60 5x100'
      - series: 'raft_telemetry_dropped_total{raft_cluster_id="quiet", raft_group_id="main", raft_node_id="a", raft_telemetry_item="span"}'
        values: '5x160'
      - series: 'raft_hard_state_persist_duration_seconds_bucket{raft_cluster_id="quiet", raft_group_id="main", raft_node_id="a", le="0.001"}'
        values: '0+1x160'
      - series: 'raft_hard_state_persist_duration_seconds_bucket{raft_cluster_id="quiet", raft_group_id="main", raft_node_id="a", le="+Inf"}'
        values: '0+1x160'
      # The researcher takes 0.3 s a request in place of 5 ms, and the archivist 9 ms in place of 3. The planner waits for the researcher, which
      # is not its own time. Nobody asks the guide any more.
      - series: 'agent_self_time_seconds_sum{gen_ai_agent_name="researcher", service_instance_id="1"}'
        values: '0+0.05x60 3+3x100'
      - series: 'agent_self_time_seconds_count{gen_ai_agent_name="researcher", service_instance_id="1"}'
        values: '0+10x160'
      - series: 'agent_self_time_seconds_sum{gen_ai_agent_name="archivist", service_instance_id="2"}'
        values: '0+0.03x60 1.8+0.09x100'
      - series: 'agent_self_time_seconds_count{gen_ai_agent_name="archivist", service_instance_id="2"}'
        values: '0+10x160'
      - series: 'agent_self_time_seconds_sum{gen_ai_agent_name="planner", service_instance_id="3"}'
        values: '0+0.06x160'
      - series: 'agent_self_time_seconds_count{gen_ai_agent_name="planner", service_instance_id="3"}'
        values: '0+10x160'
      - series: 'agent_self_time_seconds_sum{gen_ai_agent_name="guide", service_instance_id="4"}'
        values: '0+0.06x60 3.6x100'
      - series: 'agent_self_time_seconds_count{gen_ai_agent_name="guide", service_instance_id="4"}'
        values: '0+10x60 600x100'
      # From then on half of the archivist's requests fail. The researcher has a few errors of its own all the time.
      - series: 'agent_errors_originated_total{gen_ai_agent_name="archivist", service_instance_id="2"}'
        values: '0x60 0+5x100'
      - series: 'agent_errors_originated_total{gen_ai_agent_name="researcher", service_instance_id="1"}'
        values: '0+0.5x160'
    promql_expr_test:
      - expr: count by (gen_ai_agent_name) (ALERTS{alertname="AgentFailing", alertstate="firing"})
        eval_time: 9m
        exp_samples: []
      - expr: count by (gen_ai_agent_name) (ALERTS{alertname="AgentFailing", alertstate="firing"})
        eval_time: 13m
        exp_samples:
          - labels: '{gen_ai_agent_name="archivist"}'
            value: 1
      - expr: count by (gen_ai_agent_name) (ALERTS{alertname="AgentSlow", alertstate="firing"})
        eval_time: 9m
        exp_samples: []
      - expr: count by (gen_ai_agent_name) (ALERTS{alertname="AgentSlow", alertstate="firing"})
        eval_time: 12m
        exp_samples:
          - labels: '{gen_ai_agent_name="researcher"}'
            value: 1
      - expr: count by (raft_cluster_id) (ALERTS{alertname="RaftLeadershipFlaps", alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - labels: '{raft_cluster_id="planner"}'
            value: 1
      - expr: count by (raft_cluster_id) (ALERTS{alertname="RaftLeaderlessBudget", alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - labels: '{raft_cluster_id="planner"}'
            value: 1
      - expr: count by (raft_cluster_id) (ALERTS{alertname="RaftAlarm", alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - labels: '{raft_cluster_id="planner"}'
            value: 1
      - expr: count by (raft_cluster_id) (ALERTS{alertname="RaftElectionsFail", alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - labels: '{raft_cluster_id="planner"}'
            value: 1
      - expr: count by (raft_cluster_id) (ALERTS{alertname="RaftTelemetryDropped", alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - labels: '{raft_cluster_id="planner"}'
            value: 1
      - expr: count by (raft_cluster_id) (ALERTS{alertname="RaftSlowFailover", alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - labels: '{raft_cluster_id="planner"}'
            value: 1
      - expr: count by (raft_cluster_id) (ALERTS{alertname="RaftSlowDisk", alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - labels: '{raft_cluster_id="planner"}'
            value: 1
      - expr: count by (raft_cluster_id) (ALERTS{alertname="RaftCertificateExpires", alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - labels: '{raft_cluster_id="planner"}'
            value: 1
      - expr: count by (raft_cluster_id) (ALERTS{alertname="RaftDriverLag", alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - labels: '{raft_cluster_id="planner"}'
            value: 1

  # Certificates for a day, with 20 hours and 5 hours left; for a year, with 20 days and 10 days left.
  - interval: 10s
    input_series:
      - series: 'raft_certificate_remaining_seconds{raft_cluster_id="planner", raft_node_id="day-fresh"}'
        values: '72000x12'
      - series: 'raft_certificate_threshold_seconds{raft_cluster_id="planner", raft_node_id="day-fresh"}'
        values: '21600x12'
      - series: 'raft_certificate_remaining_seconds{raft_cluster_id="planner", raft_node_id="day-near"}'
        values: '18000x12'
      - series: 'raft_certificate_threshold_seconds{raft_cluster_id="planner", raft_node_id="day-near"}'
        values: '21600x12'
      - series: 'raft_certificate_remaining_seconds{raft_cluster_id="planner", raft_node_id="year-fresh"}'
        values: '1728000x12'
      - series: 'raft_certificate_threshold_seconds{raft_cluster_id="planner", raft_node_id="year-fresh"}'
        values: '1209600x12'
      - series: 'raft_certificate_remaining_seconds{raft_cluster_id="planner", raft_node_id="year-near"}'
        values: '864000x12'
      - series: 'raft_certificate_threshold_seconds{raft_cluster_id="planner", raft_node_id="year-near"}'
        values: '1209600x12'
    promql_expr_test:
      - expr: count by (raft_node_id) (ALERTS{alertname="RaftCertificateExpires", alertstate="firing"})
        eval_time: 2m
        exp_samples:
          - labels: '{raft_node_id="day-near"}'
            value: 1
          - labels: '{raft_node_id="year-near"}'
            value: 1

  # In `loop` the work fails for five minutes. In `twice` it fails on two members and then runs. In `dead` the failing member is killed.
  - interval: 10s
    input_series:
      - series: 'raft_condition_active{raft_condition_kind="work_failing", raft_condition_severity="page", raft_condition_blocks_rollout="true", raft_cluster_id="loop", raft_group_id="main", raft_node_id="a"}'
        values: '0x5 1x29 0x30'
      - series: 'raft_condition_active{raft_condition_kind="work_failing", raft_condition_severity="page", raft_condition_blocks_rollout="true", raft_cluster_id="twice", raft_group_id="main", raft_node_id="a"}'
        values: '0x5 1x1 0x58'
      - series: 'raft_condition_active{raft_condition_kind="work_failing", raft_condition_severity="page", raft_condition_blocks_rollout="true", raft_cluster_id="dead", raft_group_id="main", raft_node_id="a"}'
        values: '0x5 1'
      - series: 'raft_node_term{raft_cluster_id="loop", raft_group_id="main", raft_node_id="a"}'
        values: '1x66'
      - series: 'raft_node_term{raft_cluster_id="twice", raft_group_id="main", raft_node_id="a"}'
        values: '1x66'
      - series: 'raft_node_term{raft_cluster_id="dead", raft_group_id="main", raft_node_id="a"}'
        values: '1x6'
    promql_expr_test:
      - expr: count by (raft_cluster_id) (ALERTS{alertname="RaftWorkFailing", alertstate="firing"})
        eval_time: 2m10s
        exp_samples:
          - labels: '{raft_cluster_id="loop"}'
            value: 1
      - expr: count by (raft_cluster_id) (ALERTS{alertname="RaftWorkFailing", alertstate="firing"})
        eval_time: 7m
        exp_samples: []

  # The applications of `loop` and `gone` are down for five minutes. `twice` recovers, `slow` starts in two minutes, and `dead` is killed.
  - interval: 10s
    input_series:
      - series: 'raft_condition_active{raft_condition_kind="command_failing", raft_condition_severity="page", raft_condition_blocks_rollout="true", raft_cluster_id="deploy", raft_group_id="main", raft_node_id="loop"}'
        values: '0x5 1x29 0x30'
      - series: 'raft_condition_active{raft_condition_kind="work_absent", raft_condition_severity="page", raft_condition_blocks_rollout="true", raft_cluster_id="deploy", raft_group_id="main", raft_node_id="gone"}'
        values: '0x5 1x29 0x30'
      - series: 'raft_condition_active{raft_condition_kind="command_failing", raft_condition_severity="page", raft_condition_blocks_rollout="true", raft_cluster_id="deploy", raft_group_id="main", raft_node_id="twice"}'
        values: '0x17 1x1 0x46'
      - series: 'raft_condition_active{raft_condition_kind="work_absent", raft_condition_severity="page", raft_condition_blocks_rollout="true", raft_cluster_id="deploy", raft_group_id="main", raft_node_id="slow"}'
        values: '0x11 1x8 0x45'
      - series: 'raft_condition_active{raft_condition_kind="command_failing", raft_condition_severity="page", raft_condition_blocks_rollout="true", raft_cluster_id="deploy", raft_group_id="main", raft_node_id="dead"}'
        values: '0x5 1'
      - series: 'raft_condition_active{raft_condition_kind="work_absent", raft_condition_severity="page", raft_condition_blocks_rollout="true", raft_cluster_id="deploy", raft_group_id="main", raft_node_id="dead"}'
        values: '0x5 1'
      - series: 'raft_node_term{raft_cluster_id="deploy", raft_group_id="main", raft_node_id="loop"}'
        values: '1x66'
      - series: 'raft_node_term{raft_cluster_id="deploy", raft_group_id="main", raft_node_id="gone"}'
        values: '1x66'
      - series: 'raft_node_term{raft_cluster_id="deploy", raft_group_id="main", raft_node_id="twice"}'
        values: '1x66'
      - series: 'raft_node_term{raft_cluster_id="deploy", raft_group_id="main", raft_node_id="slow"}'
        values: '1x66'
      - series: 'raft_node_term{raft_cluster_id="deploy", raft_group_id="main", raft_node_id="dead"}'
        values: '1x6'
    promql_expr_test:
      - expr: count by (alertname, raft_node_id) (ALERTS{alertname=~"RaftCommandFailing|RaftWorkAbsent", alertstate="firing"})
        eval_time: 3m10s
        exp_samples:
          - labels: '{alertname="RaftCommandFailing", raft_node_id="loop"}'
            value: 1
          - labels: '{alertname="RaftWorkAbsent", raft_node_id="gone"}'
            value: 1
      - expr: count by (alertname, raft_node_id) (ALERTS{alertname=~"RaftCommandFailing|RaftWorkAbsent", alertstate="firing"})
        eval_time: 7m
        exp_samples: []

  # A run stays stuck on `left`. The platform restarts `probed` within a minute.
  - interval: 10s
    input_series:
      - series: 'raft_condition_active{raft_condition_kind="work_stuck", raft_condition_severity="page", raft_condition_blocks_rollout="true", raft_cluster_id="hang", raft_group_id="main", raft_node_id="left"}'
        values: '0x5 1x29'
      - series: 'raft_condition_active{raft_condition_kind="work_stuck", raft_condition_severity="page", raft_condition_blocks_rollout="true", raft_cluster_id="hang", raft_group_id="main", raft_node_id="probed"}'
        values: '0x14 1x5 0x14'
      - series: 'raft_node_term{raft_cluster_id="hang", raft_group_id="main", raft_node_id="left"}'
        values: '1x35'
      - series: 'raft_node_term{raft_cluster_id="hang", raft_group_id="main", raft_node_id="probed"}'
        values: '1x35'
    promql_expr_test:
      - expr: count by (raft_node_id) (ALERTS{alertname="RaftWorkStuck", alertstate="firing"})
        eval_time: 3m10s
        exp_samples:
          - labels: '{raft_node_id="left"}'
            value: 1

  # The jobs of `broken` have every problem for three minutes. `leaderless` cannot start a run. In `cut` only a member that is cut off sees problems.
  - interval: 10s
    input_series:
      - series: 'raft_node_term{raft_cluster_id="broken", raft_group_id="main", raft_node_id="a"}'
        values: '1x44'
      - series: 'raft_node_status{raft_cluster_id="broken", raft_group_id="main", raft_node_id="a", raft_role="leader"}'
        values: '1x44'
      - series: 'raft_condition_active{raft_condition_kind="job_gave_up", raft_condition_severity="page", raft_condition_blocks_rollout="true", raft_cluster_id="broken", raft_group_id="main", raft_node_id="a", raft_job_name="report"}'
        values: '0x5 1x17 0x20'
      - series: 'raft_condition_active{raft_condition_kind="job_overdue", raft_condition_severity="page", raft_condition_blocks_rollout="true", raft_cluster_id="broken", raft_group_id="main", raft_node_id="a", raft_job_name="report"}'
        values: '0x5 1x17 0x20'
      - series: 'raft_condition_active{raft_condition_kind="job_failing", raft_condition_severity="page", raft_condition_blocks_rollout="true", raft_cluster_id="broken", raft_group_id="main", raft_node_id="a", raft_job_name="relay"}'
        values: '0x5 1x17 0x20'
      - series: 'raft_condition_active{raft_condition_kind="job_clock", raft_condition_severity="page", raft_condition_blocks_rollout="false", raft_cluster_id="broken", raft_group_id="main", raft_node_id="a"}'
        values: '0x5 1x17 0x20'
      - series: 'raft_node_term{raft_cluster_id="leaderless", raft_group_id="main", raft_node_id="a"}'
        values: '1x44'
      - series: 'raft_condition_active{raft_condition_kind="job_overdue", raft_condition_severity="page", raft_condition_blocks_rollout="true", raft_cluster_id="leaderless", raft_group_id="main", raft_node_id="a", raft_job_name="report"}'
        values: '0x5 1x17 0x20'
      - series: 'raft_node_term{raft_cluster_id="cut", raft_group_id="main", raft_node_id="a"}'
        values: '1x44'
      - series: 'raft_node_status{raft_cluster_id="cut", raft_group_id="main", raft_node_id="a", raft_role="leader"}'
        values: '1x44'
      - series: 'raft_condition_active{raft_condition_kind="job_overdue", raft_condition_severity="page", raft_condition_blocks_rollout="true", raft_cluster_id="cut", raft_group_id="main", raft_node_id="a", raft_job_name="report"}'
        values: '0x44'
      - series: 'raft_node_term{raft_cluster_id="cut", raft_group_id="main", raft_node_id="b"}'
        values: '1x44'
      - series: 'raft_condition_active{raft_condition_kind="job_overdue", raft_condition_severity="page", raft_condition_blocks_rollout="true", raft_cluster_id="cut", raft_group_id="main", raft_node_id="b", raft_job_name="report"}'
        values: '1x44'
      - series: 'raft_condition_active{raft_condition_kind="job_gave_up", raft_condition_severity="page", raft_condition_blocks_rollout="true", raft_cluster_id="cut", raft_group_id="main", raft_node_id="b", raft_job_name="report"}'
        values: '1x44'
    promql_expr_test:
      - expr: count by (alertname, raft_cluster_id, raft_job_name) (ALERTS{alertname=~"RaftJob.*", alertstate="firing"})
        eval_time: 3m
        exp_samples:
          - labels: '{alertname="RaftJobGaveUp", raft_cluster_id="broken", raft_job_name="report"}'
            value: 1
          - labels: '{alertname="RaftJobOverdue", raft_cluster_id="broken", raft_job_name="report"}'
            value: 1
          - labels: '{alertname="RaftJobOverdue", raft_cluster_id="leaderless", raft_job_name="report"}'
            value: 1
          - labels: '{alertname="RaftJobFailing", raft_cluster_id="broken", raft_job_name="relay"}'
            value: 1
          - labels: '{alertname="RaftJobFault", raft_cluster_id="broken"}'
            value: 1
      - expr: ALERTS{alertname=~"RaftJob.*"}
        eval_time: 6m
        exp_samples: []

  # `overrun` misses runs from its tenth minute. `down` is down for 70 minutes, and `past` missed runs long ago. A deploy takes 20 minutes in
  # `deploy`, and stops halfway in `halfway`.
  - interval: 20s
    input_series:
      - series: 'raft_node_term{raft_cluster_id="overrun", raft_group_id="main", raft_node_id="a"}'
        values: '1x480'
      - series: 'raft_job_missed{raft_cluster_id="overrun", raft_group_id="main", raft_node_id="a", raft_job_name="report"}'
        values: '0x29 4x450'
      - series: 'raft_node_term{raft_cluster_id="down", raft_group_id="main", raft_node_id="a"}'
        values: '1x29 _x210 1x240'
      - series: 'raft_job_missed{raft_cluster_id="down", raft_group_id="main", raft_node_id="a", raft_job_name="report"}'
        values: '1x29 _x210 4x240'
      - series: 'raft_node_term{raft_cluster_id="past", raft_group_id="main", raft_node_id="a"}'
        values: '1x480'
      - series: 'raft_job_missed{raft_cluster_id="past", raft_group_id="main", raft_node_id="a", raft_job_name="report"}'
        values: '7x480'
      - series: 'raft_node_term{raft_cluster_id="deploy", raft_group_id="main", raft_node_id="a"}'
        values: '1x480'
      - series: 'raft_condition_active{raft_condition_kind="job_undeclared", raft_condition_severity="ticket", raft_condition_blocks_rollout="false", raft_cluster_id="deploy", raft_group_id="main", raft_node_id="a", raft_job_name="report"}'
        values: '1x60 0x420'
      - series: 'raft_node_term{raft_cluster_id="halfway", raft_group_id="main", raft_node_id="a"}'
        values: '1x480'
      - series: 'raft_condition_active{raft_condition_kind="job_undeclared", raft_condition_severity="ticket", raft_condition_blocks_rollout="false", raft_cluster_id="halfway", raft_group_id="main", raft_node_id="a", raft_job_name="report"}'
        values: '1x150 0x330'
      - series: 'raft_node_term{raft_cluster_id="outage", raft_group_id="main", raft_node_id="a"}'
        values: '1x480'
      - series: 'raft_condition_active{raft_condition_kind="job_retrying", raft_condition_severity="ticket", raft_condition_blocks_rollout="false", raft_cluster_id="outage", raft_group_id="main", raft_node_id="a", raft_job_name="report"}'
        values: '1x150 0x330'
    promql_expr_test:
      - expr: count by (alertname, raft_cluster_id) (ALERTS{alertname=~"RaftJob.*", alertstate="firing"})
        eval_time: 19m
        exp_samples:
          - labels: '{alertname="RaftJobMissed", raft_cluster_id="overrun"}'
            value: 1
          - labels: '{alertname="RaftJobRetrying", raft_cluster_id="outage"}'
            value: 1
      - expr: count by (alertname, raft_cluster_id) (ALERTS{alertname=~"RaftJob.*", alertstate="firing"})
        eval_time: 35m
        exp_samples:
          - labels: '{alertname="RaftJobMissed", raft_cluster_id="overrun"}'
            value: 1
          - labels: '{alertname="RaftJobRetrying", raft_cluster_id="outage"}'
            value: 1
          - labels: '{alertname="RaftJobUndeclared", raft_cluster_id="halfway"}'
            value: 1
      - expr: count by (alertname, raft_cluster_id) (ALERTS{alertname=~"RaftJob.*", alertstate="firing"})
        eval_time: 85m
        exp_samples:
          - labels: '{alertname="RaftJobMissed", raft_cluster_id="down"}'
            value: 1
      - expr: count by (alertname, raft_cluster_id) (ALERTS{alertname=~"RaftJob.*", alertstate="firing"})
        eval_time: 145m
        exp_samples: []
