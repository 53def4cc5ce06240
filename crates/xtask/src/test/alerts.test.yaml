# Tests for `promtool test rules`. xtask replaces `ALERTS` with the path of the rule file.
rule_files: [ALERTS]
evaluation_interval: 10s
tests:
  - name: a site is lost and another takes over
    interval: 10s
    input_series:
      - series: outlast_lease_unowned_seconds{hub="orders", instance="east"}
        values: 0 0 4 0 0 0 0 0 0 0 0 0 0
      - series: outlast_hub_owner{hub="orders", site="west", instance="west"}
        values: 1 1 stale
      - series: outlast_hub_owner{hub="orders", site="east", instance="east"}
        values: _ _ _ 1 1 1 1 1 1 1 1 1 1
      - series: outlast_nodes_silent{instance="east"}
        values: 0 0 1 1 1 1 1 1 1 1 1 1 1
    alert_rule_test:
      - { eval_time: 2m, alertname: OutlastHubUnowned }
      - { eval_time: 2m, alertname: OutlastHubOfTwoOwners }
      - eval_time: 2m
        alertname: OutlastNodeSilent
        exp_alerts:
          - exp_labels: { severity: warning }
            exp_annotations:
              summary: "1 nodes are unresponsive: they are down or isolated from their peers"
              next: outlast node list
  - name: no site can take over a hub
    interval: 10s
    input_series:
      - series: outlast_lease_unowned_seconds{hub="orders", instance="east"}
        values: 0 10 20 30 40
    alert_rule_test:
      - { eval_time: 20s, alertname: OutlastHubUnowned }
      - eval_time: 30s
        alertname: OutlastHubUnowned
        exp_alerts:
          - exp_labels: { severity: critical, hub: orders }
            exp_annotations:
              summary: "Task hub orders is stalled: its owner site is down and it has not failed over"
              next: outlast lease show orders; outlast explain OL-5040
  - name: two sites report ownership
    interval: 10s
    input_series:
      - series: outlast_hub_owner{hub="orders", site="west", instance="west"}
        values: 1x12
      - series: outlast_hub_owner{hub="orders", site="east", instance="east"}
        values: 0 0 1x10
    alert_rule_test:
      - { eval_time: 1m, alertname: OutlastHubOfTwoOwners }
      - eval_time: 2m
        alertname: OutlastHubOfTwoOwners
        exp_alerts:
          - exp_labels: { severity: critical, hub: orders }
            exp_annotations:
              summary: "Task hub orders reports two owner sites, or two leaders of its first partition"
              next: outlast partition list orders; only one of them can commit anything
  - name: no worker can take an instance
    interval: 10s
    input_series:
      - series: outlast_instances_stuck{hub="orders", instance="east"}
        values: 0x3 1x3
      - series: outlast_instances_stuck{hub="orders", instance="west"}
        values: 0x3 1x3
    alert_rule_test:
      - { eval_time: 20s, alertname: OutlastInstancesStuck }
      - eval_time: 50s
        alertname: OutlastInstancesStuck
        exp_alerts:
          - exp_labels: { severity: warning, hub: orders }
            exp_annotations:
              summary: "1 instances in task hub orders are stuck: their next turn cannot be delivered to any worker"
              next: outlast instance list --status stuck --hub orders; outlast explain OL-3009
  - name: a bad deployment is rolled back
    interval: 10s
    input_series:
      - series: outlast_instances_held{hub="orders", instance="east"}
        values: 0x3 8x9 0x3
    alert_rule_test:
      - { eval_time: 60s, alertname: OutlastInstancesHeld }
      - eval_time: 120s
        alertname: OutlastInstancesHeld
        exp_alerts:
          - exp_labels: { severity: warning, hub: orders }
            exp_annotations:
              summary: "8 instances in task hub orders are held: the deployed code does not match their history"
              next: outlast instance list --status held --hub orders; outlast explain OL-3040
      - { eval_time: 160s, alertname: OutlastInstancesHeld }
  - name: no worker can run an entity
    interval: 10s
    input_series:
      - series: outlast_entities_stuck{hub="orders", instance="east"}
        values: 0x3 1x3
      - series: outlast_entities_stuck{hub="orders", instance="west"}
        values: 0x3 1x3
    alert_rule_test:
      - { eval_time: 20s, alertname: OutlastEntitiesStuck }
      - eval_time: 50s
        alertname: OutlastEntitiesStuck
        exp_alerts:
          - exp_labels: { severity: warning, hub: orders }
            exp_annotations:
              summary: "1 entities in task hub orders are stuck: no worker can run them, and calls to them fail"
              next: outlast entity list --stuck --hub orders; outlast explain OL-3016
  - name: a deadlock persists and an orphaned lock clears
    interval: 10s
    input_series:
      - series: outlast_entity_locks_troubled{hub="orders", trouble="deadlock", instance="east"}
        values: 0x3 2x20
      - series: outlast_entity_locks_troubled{hub="orders", trouble="deadlock", instance="west"}
        values: 0x3 2x20
      - series: outlast_entity_locks_troubled{hub="orders", trouble="orphaned", instance="east"}
        values: 0x16 1x2 0x4
    alert_rule_test:
      - { eval_time: 1m, alertname: OutlastLocksTroubled }
      - eval_time: 3m
        alertname: OutlastLocksTroubled
        exp_alerts:
          - exp_labels: { severity: warning, hub: orders, trouble: deadlock }
            exp_annotations:
              summary: "2 entity locks in task hub orders cannot be released (deadlock) and are blocking their entities"
              next: outlast entity list --locked --hub orders; outlast explain OL-3014 (orphaned), OL-3015 (deadlock)
  - name: writes are queued while a partition has no leader, and one has an unknown outcome
    interval: 10s
    input_series:
      - series: outlast_writes_queued{instance="east"}
        values: 0 3x70
      - series: outlast_writes_undecided{instance="east"}
        values: 0x10 1x60
    alert_rule_test:
      - { eval_time: 1m, alertname: OutlastWriteUndecided }
      - { eval_time: 9m, alertname: OutlastWritesQueuedLong }
      - eval_time: 3m
        alertname: OutlastWriteUndecided
        exp_alerts:
          - exp_labels: { severity: warning, instance: east }
            exp_annotations:
              summary: "1 queued writes on east have an unknown outcome and block their instances' later writes until resent or dropped"
              next: outlast node queued list; outlast explain OL-4032
      - eval_time: 11m
        alertname: OutlastWritesQueuedLong
        exp_alerts:
          - exp_labels: { severity: warning, instance: east }
            exp_annotations:
              summary: "The write queue on east has not emptied for ten minutes (3 writes): a partition has no leader"
              next: outlast node queued list; outlast status
  - name: a witness fills up while a site is down
    interval: 10s
    input_series:
      - series: outlast_partitions_witness_full{instance="third"}
        values: 0x5 2x20
    alert_rule_test:
      - { eval_time: 1m, alertname: OutlastWitnessFull }
      - eval_time: 3m
        alertname: OutlastWitnessFull
        exp_alerts:
          - exp_labels: { severity: critical, instance: third }
            exp_annotations:
              summary: "Witness third is full for 2 partitions, which reject new work if they need it for quorum"
              next: outlast node list; outlast explain OL-4011
  - name: a link degrades, loses its store and fails over
    interval: 1m
    input_series:
      - series: outlast_link_degraded{hub="orders"}
        values: 0x3 1x5
      - series: outlast_backup_problem{hub="orders",code="OL-6031"}
        values: 0x3 1x5
      - series: outlast_link_transfers_total{hub="orders",kind="failover"}
        values: 0x3 1x5
    alert_rule_test:
      - { eval_time: 2m, alertname: OutlastLinkDegraded }
      - eval_time: 7m
        alertname: OutlastLinkDegraded
        exp_alerts:
          - exp_labels: { severity: warning, hub: orders }
            exp_annotations:
              summary: The standby of task hub orders is behind, or one of its clusters is unresponsive
              next: outlast link status orders; outlast explain OL-6036
      - { eval_time: 2m, alertname: OutlastLinkUnconfirmed }
      - eval_time: 7m
        alertname: OutlastLinkUnconfirmed
        exp_alerts:
          - exp_labels: { severity: critical, hub: orders }
            exp_annotations:
              summary: Task hub orders is not served, because its ownership record cannot be read
              next: outlast explain OL-6031
      - { eval_time: 2m, alertname: OutlastLinkFailedOver }
      - eval_time: 7m
        alertname: OutlastLinkFailedOver
        exp_alerts:
          - exp_labels: { severity: warning, hub: orders }
            exp_annotations:
              summary: Task hub orders failed over to this cluster and may have lost writes
              next: outlast link receipt orders
  - name: an upgrade stays paused
    interval: 1m
    input_series:
      - series: outlast_upgrade_state{state="paused"}
        values: 1x20
    alert_rule_test:
      - { eval_time: 10m, alertname: OutlastUpgradePaused }
      - eval_time: 16m
        alertname: OutlastUpgradePaused
        exp_alerts:
          - exp_labels: { severity: warning }
            exp_annotations:
              summary: A rolling upgrade is paused and waits for an operator
              next: outlast upgrade status; outlast explain OL-8035
  - name: a backup store fails until there is a gap, and verification fails
    interval: 1m
    input_series:
      - series: outlast_backup_rpo_seconds{hub="orders"}
        values: 0+60x10
      - series: outlast_backup_problem{hub="orders",code="OL-6014"}
        values: _x7 1x3
      - series: outlast_backup_problem{hub="orders",code="OL-6015"}
        values: _x9 1x1
    alert_rule_test:
      - { eval_time: 6m, alertname: OutlastBackupRpoHigh }
      - { eval_time: 6m, alertname: OutlastBackupGap }
      - { eval_time: 8m, alertname: OutlastBackupBroken }
      - eval_time: 7m
        alertname: OutlastBackupRpoHigh
        exp_alerts:
          - exp_labels: { severity: warning, hub: orders }
            exp_annotations:
              summary: The last 420 seconds of writes to task hub orders are not restorable
              next: outlast backup status orders; outlast explain OL-6013
      - eval_time: 8m
        alertname: OutlastBackupGap
        exp_alerts:
          - exp_labels: { severity: critical, hub: orders }
            exp_annotations:
              summary: The backup of task hub orders has a new gap
              next: outlast backup list orders; outlast explain OL-6014
      - eval_time: 10m
        alertname: OutlastBackupBroken
        exp_alerts:
          - exp_labels: { severity: critical, hub: orders, code: OL-6015 }
            exp_annotations:
              summary: The backup of task hub orders failed verification or cannot be read, or another cluster uses it
              next: outlast explain OL-6015
  - name: one drill becomes overdue and another fails
    interval: 1m
    input_series:
      - series: outlast_drill_due_timestamp_seconds{kind="restore"}
        values: 120x4
      - series: outlast_drill_failed{kind="node-loss"}
        values: 0 0 1 1
    alert_rule_test:
      - { eval_time: 1m, alertname: OutlastDrillOverdue }
      - eval_time: 3m
        alertname: OutlastDrillOverdue
        exp_alerts:
          - exp_labels: { severity: warning, kind: restore }
            exp_annotations:
              summary: The restore drill is overdue, or its last run failed
              next: outlast drill list
          - exp_labels: { severity: warning, kind: node-loss }
            exp_annotations:
              summary: The node-loss drill is overdue, or its last run failed
              next: outlast drill list
  - name: a disk is nearly full, or fills quickly
    interval: 1m
    input_series:
      - { series: 'outlast_disk_size_bytes{instance="low"}', values: 100+0x10 }
      - { series: 'outlast_disk_free_bytes{instance="low"}', values: 15+0x10 }
      - { series: 'outlast_disk_size_bytes{instance="filling"}', values: 100+0x10 }
      - { series: 'outlast_disk_free_bytes{instance="filling"}', values: 50-1x10 }
      - { series: 'outlast_disk_size_bytes{instance="steady"}', values: 100+0x10 }
      - { series: 'outlast_disk_free_bytes{instance="steady"}', values: 40+0x10 }
    alert_rule_test:
      - eval_time: 10m
        alertname: OutlastDiskLow
        exp_alerts:
          - exp_labels: { severity: warning, instance: low }
            exp_annotations:
              summary: "The disk of low is filling up: 15% is free"
              next: Enlarge the disk, or shorten the retention of finished instances
          - exp_labels: { severity: warning, instance: filling }
            exp_annotations:
              summary: "The disk of filling is filling up: 40% is free"
              next: Enlarge the disk, or shorten the retention of finished instances
  - name: services lack instances
    interval: 1m
    input_series:
      - { series: 'outlast_service_instances_desired{service="down"}', values: 3+0x12 }
      - { series: 'outlast_service_instances_ready{service="down"}', values: 0+0x12 }
      - { series: 'outlast_service_instances_desired{service="short"}', values: 3+0x12 }
      - { series: 'outlast_service_instances_ready{service="short"}', values: 2+0x12 }
      - { series: 'outlast_service_instances_desired{service="stopped"}', values: 0+0x12 }
      - { series: 'outlast_service_instances_ready{service="stopped"}', values: 0+0x12 }
    alert_rule_test:
      - eval_time: 12m
        alertname: OutlastServiceDown
        exp_alerts:
          - exp_labels: { severity: critical, service: down }
            exp_annotations:
              summary: Service down has no ready instance
              next: outlast service show down
      - eval_time: 12m
        alertname: OutlastServiceDegraded
        exp_alerts:
          - exp_labels: { severity: warning, service: short }
            exp_annotations:
              summary: Service short has only 2 ready instances
              next: outlast service show short
