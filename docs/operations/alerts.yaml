# Prometheus alert rules. Adjust the thresholds, and set `job` to the name of your scrape job.
# Every node reports its own view of the cluster, so the rules work with whichever nodes survive.
# `summary` describes the problem and `next` the first step. `outlast explain CODE` has the details.
groups:
  - name: outlast-owners
    rules:
      - alert: OutlastHubUnowned
        expr: max by (hub) (outlast_lease_unowned_seconds) > 20
        labels: { severity: critical }
        annotations:
          summary: "Task hub {{ $labels.hub }} is stalled: its owner site is down and it has not failed over"
          next: "outlast lease show {{ $labels.hub }}; outlast explain OL-5040"
      - alert: OutlastHubOfTwoOwners
        expr: sum by (hub) (outlast_hub_owner) > 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Task hub {{ $labels.hub }} reports two owner sites, or two leaders of its first partition"
          next: "outlast partition list {{ $labels.hub }}; only one of them can commit anything"
      - alert: OutlastLeaseMovesTooLong
        expr: max by (hub) (outlast_lease_moving_seconds) > 60
        labels: { severity: warning }
        annotations:
          summary: "The handover or failover of task hub {{ $labels.hub }} has been in progress for {{ $value }} seconds"
          next: "Check outlast status for partitions without a leader; cancel with outlast lease abort {{ $labels.hub }}"
      - alert: OutlastHubChangesOwnerOften
        expr: max by (hub) (changes(outlast_lease_epoch[1h])) > 6
        labels: { severity: warning }
        annotations:
          summary: "The app lease of task hub {{ $labels.hub }} changed {{ $value }} times in an hour"
          next: "outlast lease history {{ $labels.hub }}; outlast lease pause-failover keeps the current owner"
  - name: outlast-nodes
    rules:
      - alert: OutlastNodeDown
        expr: up{job="outlast"} == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} cannot be scraped"
          next: "Check its log, and run outlast node list against another node"
      - alert: OutlastNodeSilent
        expr: max(outlast_nodes_silent) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} nodes are unresponsive: they are down or isolated from their peers"
          next: "outlast node list"
      - alert: OutlastPartitionWithoutLeader
        expr: min by (hub) (outlast_partitions_without_leader) > 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} partitions of task hub {{ $labels.hub }} have no Raft leader"
          next: "outlast partition list {{ $labels.hub }}; outlast explain OL-5032"
      - alert: OutlastQuorumLost
        expr: min(outlast_partitions_quorum_lost + outlast_catalog_quorum_lost) > 0
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} Raft groups have lost their quorum and accept no writes"
          next: "outlast recovery status; outlast explain OL-7040"
      - alert: OutlastWitnessFull
        expr: outlast_partitions_witness_full > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Witness {{ $labels.instance }} is full for {{ $value }} partitions, which reject new work if they need it for quorum"
          next: "outlast node list; outlast explain OL-4011"
      - alert: OutlastPartitionHalted
        expr: outlast_partitions_halted > 0
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} partitions on {{ $labels.instance }} halted to protect their data"
          next: "outlast explain OL-4005"
      - alert: OutlastReplicasDiffer
        expr: outlast_partitions_disputed > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} replicas on {{ $labels.instance }} have a state mismatch that no majority can resolve"
          next: "outlast explain OL-4013"
      - alert: OutlastCatalogOlder
        expr: outlast_catalog_older > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} detected a catalog rollback and is ignoring the catalog"
          next: "outlast explain OL-5029"
      - alert: OutlastRowsRotted
        expr: outlast_tables_rotted > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} table files on {{ $labels.instance }} have corrupt rows and have not been replaced"
          next: "outlast explain OL-S014"
      - alert: OutlastLogPoisoned
        expr: outlast_log_poisoned > 0
        labels: { severity: critical }
        annotations:
          summary: "A WAL sync failed on {{ $labels.instance }}; the node accepts no more writes"
          next: "Check the disk, then restart the node; outlast explain OL-S001"
      - alert: OutlastStalled
        expr: outlast_stalled > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} is stalled, probably by a hung disk"
          next: "outlast explain OL-S016"
      - alert: OutlastDiskSlow
        expr: outlast_disk_slow > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The disk of {{ $labels.instance }} is slow: WAL syncs or checkpoints are lagging"
          next: "outlast explain OL-S008"
      - alert: OutlastLinksSlow
        expr: outlast_links_slow > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Round trips from {{ $labels.instance }} to most seed nodes take half a second or more"
          next: "outlast explain OL-5004"
      - alert: OutlastDiskLow
        expr: outlast_disk_free_bytes / outlast_disk_size_bytes < 0.2 or (outlast_disk_free_bytes / outlast_disk_size_bytes < 0.5 and predict_linear(outlast_disk_free_bytes[1h], 6 * 3600) < 0)
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The disk of {{ $labels.instance }} is filling up: {{ $value | humanizePercentage }} is free"
          next: "Enlarge the disk, or shorten the retention of finished instances"
      - alert: OutlastDiskFull
        expr: outlast_disk_full > 0
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} is rejecting new work because its disk is full"
          next: "Free disk space; outlast explain OL-S004"
      - alert: OutlastCertificateEnds
        expr: outlast_certificate_ends_timestamp_seconds - time() < 30 * 86400
        labels: { severity: warning }
        annotations:
          summary: "The {{ $labels.certificate }} certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          next: "outlast status; outlast explain OL-1025"
  - name: outlast-work
    rules:
      - alert: OutlastWorkWithoutWorker
        expr: sum by (hub, kind) (outlast_work_items_without_worker) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} work items ({{ $labels.kind }}) in task hub {{ $labels.hub }} have no worker for their name and version"
          next: "outlast status; outlast explain OL-3005"
      - alert: OutlastInstancesHeld
        expr: max by (hub) (outlast_instances_held) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} instances in task hub {{ $labels.hub }} are held: the deployed code does not match their history"
          next: "outlast instance list --status held --hub {{ $labels.hub }}; outlast explain OL-3040"
      - alert: OutlastInstancesStuck
        expr: max by (hub) (outlast_instances_stuck) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} instances in task hub {{ $labels.hub }} are stuck: their next turn cannot be delivered to any worker"
          next: "outlast instance list --status stuck --hub {{ $labels.hub }}; outlast explain OL-3009"
      - alert: OutlastEntitiesStuck
        expr: max by (hub) (outlast_entities_stuck) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} entities in task hub {{ $labels.hub }} are stuck: no worker can run them, and calls to them fail"
          next: "outlast entity list --stuck --hub {{ $labels.hub }}; outlast explain OL-3016"
      - alert: OutlastLocksTroubled
        expr: max by (hub, trouble) (outlast_entity_locks_troubled) > 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} entity locks in task hub {{ $labels.hub }} cannot be released ({{ $labels.trouble }}) and are blocking their entities"
          next: "outlast entity list --locked --hub {{ $labels.hub }}; outlast explain OL-3014 (orphaned), OL-3015 (deadlock)"
      - alert: OutlastWriteUndecided
        expr: outlast_writes_undecided > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} queued writes on {{ $labels.instance }} have an unknown outcome and block their instances' later writes until resent or dropped"
          next: "outlast node queued list; outlast explain OL-4032"
      - alert: OutlastWritesQueuedLong
        expr: outlast_writes_queued > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The write queue on {{ $labels.instance }} has not emptied for ten minutes ({{ $value }} writes): a partition has no leader"
          next: "outlast node queued list; outlast status"
      - alert: OutlastScheduleDropsTicks
        expr: sum by (hub) (increase(outlast_schedule_ticks_dropped_total[10m])) > 0
        labels: { severity: warning }
        annotations:
          summary: "A schedule of task hub {{ $labels.hub }} has dropped ticks"
          next: "outlast health show; outlast explain OL-3220"
      - alert: OutlastWebhookFails
        expr: sum by (hub) (rate(outlast_lifecycle_posts_failed_total[5m])) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Webhook deliveries for task hub {{ $labels.hub }} are failing"
          next: "outlast events subscriptions --hub {{ $labels.hub }}"
      - alert: OutlastEventsMissed
        expr: sum by (hub) (increase(outlast_lifecycle_events_total{result="missed"}[10m])) > 0
        labels: { severity: warning }
        annotations:
          summary: "A webhook receiver fell behind and missed events from task hub {{ $labels.hub }}"
          next: "outlast events subscriptions --hub {{ $labels.hub }}; outlast explain OL-3025"
      - alert: OutlastWebhookRefuses
        expr: sum by (hub) (increase(outlast_lifecycle_events_total{result="refused"}[10m])) > 0
        labels: { severity: warning }
        annotations:
          summary: "A webhook receiver rejected events from task hub {{ $labels.hub }}; they are now dead letters"
          next: "outlast events dead-letters SUBSCRIPTION --hub {{ $labels.hub }}"
      - alert: OutlastLinkDegraded
        expr: max by (hub) (outlast_link_degraded) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "The standby of task hub {{ $labels.hub }} is behind, or one of its clusters is unresponsive"
          next: "outlast link status {{ $labels.hub }}; outlast explain OL-6036"
      - alert: OutlastLinkUnconfirmed
        expr: max by (hub) (outlast_backup_problem{code="OL-6031"}) > 0
        labels: { severity: critical }
        annotations:
          summary: "Task hub {{ $labels.hub }} is not served, because its ownership record cannot be read"
          next: "outlast explain OL-6031"
      - alert: OutlastLinkFailedOver
        expr: sum by (hub) (increase(outlast_link_transfers_total{kind="failover"}[1h])) > 0
        labels: { severity: warning }
        annotations:
          summary: "Task hub {{ $labels.hub }} failed over to this cluster and may have lost writes"
          next: "outlast link receipt {{ $labels.hub }}"
      - alert: OutlastServiceDown
        expr: max by (service) (outlast_service_instances_ready) == 0 and max by (service) (outlast_service_instances_desired) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Service {{ $labels.service }} has no ready instance"
          next: "outlast service show {{ $labels.service }}"
      - alert: OutlastServiceDegraded
        expr: max by (service) (outlast_service_instances_ready > 0) < max by (service) (outlast_service_instances_desired)
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Service {{ $labels.service }} has only {{ $value }} ready instances"
          next: "outlast service show {{ $labels.service }}"
      - alert: OutlastUpgradePaused
        expr: max(outlast_upgrade_state{state="paused"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "A rolling upgrade is paused and waits for an operator"
          next: "outlast upgrade status; outlast explain OL-8035"
      - alert: OutlastBackupRpoHigh
        expr: max by (hub) (outlast_backup_rpo_seconds) > 300
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "The last {{ $value }} seconds of writes to task hub {{ $labels.hub }} are not restorable"
          next: "outlast backup status {{ $labels.hub }}; outlast explain OL-6013"
      - alert: OutlastBackupGap
        expr: max by (hub) (outlast_backup_problem{code="OL-6014"}) > 0 or sum by (hub) (increase(outlast_backup_gaps_total[1h])) > 0
        labels: { severity: critical }
        annotations:
          summary: "The backup of task hub {{ $labels.hub }} has a new gap"
          next: "outlast backup list {{ $labels.hub }}; outlast explain OL-6014"
      - alert: OutlastBackupBroken
        expr: max by (hub, code) (outlast_backup_problem{code=~"OL-6008|OL-6015|OL-6016|OL-6040|OL-6041"}) > 0
        labels: { severity: critical }
        annotations:
          summary: "The backup of task hub {{ $labels.hub }} failed verification or cannot be read, or another cluster uses it"
          next: "outlast explain {{ $labels.code }}"
      - alert: OutlastDrillOverdue
        expr: max by (kind) (outlast_drill_due_timestamp_seconds) < time() or max by (kind) (outlast_drill_failed) > 0
        labels: { severity: warning }
        annotations:
          summary: "The {{ $labels.kind }} drill is overdue, or its last run failed"
          next: "outlast drill list"
