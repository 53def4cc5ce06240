# Alert rules for Prometheus. Take what you need; times are proposals. Set `job` to how you call your nodes.
# Every node says what it hears, so each rule works whichever nodes are left.
# `summary` says what is wrong, `next` where to look; `outlast explain CODE` tells more.
groups:
  - name: outlast-owners
    rules:
      - alert: OutlastHubUnowned
        expr: max by (hub) (outlast_lease_unowned_seconds) > 20
        labels: { severity: critical }
        annotations:
          summary: "Nobody brings task hub {{ $labels.hub }} forward: the site that owns it is gone"
          next: "outlast lease show {{ $labels.hub }}; outlast explain OL-5040"
      - alert: OutlastHubOfTwoOwners
        expr: sum by (hub) (outlast_hub_owner) > 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Two nodes say that they lead the first partition of task hub {{ $labels.hub }}, or two sites own it"
          next: "outlast partition list {{ $labels.hub }}; only one of them can commit anything"
      - alert: OutlastLeaseMovesTooLong
        expr: max by (hub) (outlast_lease_moving_seconds) > 60
        labels: { severity: warning }
        annotations:
          summary: "The lease of task hub {{ $labels.hub }} has not arrived for {{ $value }} seconds"
          next: "outlast status: some partition has no leader; outlast lease give-up {{ $labels.hub }} sends it back"
      - alert: OutlastHubChangesOwnerOften
        expr: max by (hub) (changes(outlast_lease_epoch[1h])) > 6
        labels: { severity: warning }
        annotations:
          summary: "Task hub {{ $labels.hub }} was given a new lease {{ $value }} times within an hour"
          next: "outlast lease history {{ $labels.hub }}; outlast lease pause-failover keeps it where it is"
  - name: outlast-nodes
    rules:
      - alert: OutlastNodeDown
        expr: up{job="outlast"} == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          next: "Its log, and outlast node list at another node"
      - alert: OutlastNodeSilent
        expr: max(outlast_nodes_silent) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} nodes are not heard by others: they are down, or the network between nodes is"
          next: "outlast node list"
      - alert: OutlastPartitionWithoutLeader
        expr: min by (hub) (outlast_partitions_without_leader) > 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "No node knows a leader for {{ $value }} partitions of task hub {{ $labels.hub }}"
          next: "outlast partition list {{ $labels.hub }}; outlast explain OL-5032"
      - alert: OutlastWitnessFull
        expr: outlast_partitions_witness_full > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The witness {{ $labels.instance }} is full for {{ $value }} partitions, which take no new work without it"
          next: "outlast node list; outlast explain OL-4011"
      - alert: OutlastPartitionHalted
        expr: outlast_partitions_halted > 0
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} partitions of {{ $labels.instance }} have stopped for safety"
          next: "outlast explain OL-4005"
      - alert: OutlastReplicasDiffer
        expr: outlast_partitions_disputed > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} replicas of {{ $labels.instance }} differ from another, and nobody knows which is right"
          next: "outlast explain OL-4013"
      - alert: OutlastCatalogOlder
        expr: outlast_catalog_older > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The catalog has lost what {{ $labels.instance }} has heard of it, and is not followed there"
          next: "outlast explain OL-5029"
      - alert: OutlastRowsRotted
        expr: outlast_tables_rotted > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} table files of {{ $labels.instance }} have damaged rows, and are not replaced"
          next: "outlast explain OL-S014"
      - alert: OutlastLogPoisoned
        expr: outlast_log_poisoned > 0
        labels: { severity: critical }
        annotations:
          summary: "A disk did not keep what {{ $labels.instance }} wrote; the node takes nothing any more"
          next: "Look at the disk, then start the node again"
      - alert: OutlastStalled
        expr: outlast_stalled > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} stands still; most likely its disk does not answer"
          next: "outlast explain OL-S016"
      - alert: OutlastDiskSlow
        expr: outlast_disk_slow > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The disk of {{ $labels.instance }} takes half a second or more for each sync"
          next: "outlast explain OL-S008"
      - alert: OutlastLinksSlow
        expr: outlast_links_slow > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Most nodes take half a second or more to answer {{ $labels.instance }}"
          next: "outlast explain OL-5004"
      - alert: OutlastDiskFull
        expr: outlast_disk_full > 0
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} refuses new work for want of disk space"
          next: "Make room; it goes on by itself"
      - alert: OutlastCertificateEnds
        expr: outlast_certificate_ends_timestamp_seconds - time() < 30 * 86400
        labels: { severity: warning }
        annotations:
          summary: "A certificate of {{ $labels.instance }} ({{ $labels.certificate }}) ends in {{ $value | humanizeDuration }}"
          next: "outlast status; outlast explain OL-1025"
  - name: outlast-work
    rules:
      - alert: OutlastWorkWithoutWorker
        expr: sum by (hub, kind) (outlast_work_items_without_worker) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} work items ({{ $labels.kind }}) of task hub {{ $labels.hub }} wait for a worker that takes their name and version"
          next: "outlast status names them"
      - alert: OutlastInstancesStuck
        expr: max by (hub) (outlast_instances_stuck) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} instances of task hub {{ $labels.hub }} are stuck: no worker can take their next turn"
          next: "outlast instance list --status stuck --hub {{ $labels.hub }}; outlast explain OL-3009"
      - alert: OutlastEntitiesStuck
        expr: max by (hub) (outlast_entities_stuck) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} entities of task hub {{ $labels.hub }} are stuck: no worker can run them, and calls of them fail"
          next: "outlast entity list --stuck --hub {{ $labels.hub }}; outlast explain OL-3016"
      - alert: OutlastLocksTroubled
        expr: max by (hub, trouble) (outlast_entity_locks_troubled) > 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} locks of task hub {{ $labels.hub }} would never be given back ({{ $labels.trouble }}): whatever wants their entities waits"
          next: "outlast entity list --locked --hub {{ $labels.hub }}; outlast explain OL-3014 (orphaned), OL-3015 (deadlock)"
      - alert: OutlastWriteUndecided
        expr: outlast_writes_undecided > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} queued writes on {{ $labels.instance }} may have been carried out: somebody has to decide, and later ones for the same instances wait"
          next: "outlast node queued list; outlast explain OL-4032"
      - alert: OutlastWritesQueuedLong
        expr: outlast_writes_queued > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} writes wait on the disk of {{ $labels.instance }}, some maybe for ten minutes: a partition is not led"
          next: "outlast node queued list; outlast status"
      - alert: OutlastWebhookFails
        expr: sum by (hub) (rate(outlast_lifecycle_posts_failed_total[5m])) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "A receiver of the events of task hub {{ $labels.hub }} does not take them"
          next: "outlast events subscriptions --hub {{ $labels.hub }}"
      - alert: OutlastEventsMissed
        expr: sum by (hub) (increase(outlast_lifecycle_events_total{result="missed"}[10m])) > 0
        labels: { severity: warning }
        annotations:
          summary: "A receiver is so far behind that it has missed events of task hub {{ $labels.hub }}"
          next: "outlast events subscriptions --hub {{ $labels.hub }}; outlast explain OL-3025"
      - alert: OutlastWebhookRefuses
        expr: sum by (hub) (increase(outlast_lifecycle_events_total{result="refused"}[10m])) > 0
        labels: { severity: warning }
        annotations:
          summary: "A receiver refused events of task hub {{ $labels.hub }}; they are kept"
          next: "outlast events dead SUBSCRIPTION --hub {{ $labels.hub }}"
