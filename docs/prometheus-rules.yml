# Alert rules for clusterd. They expect that Prometheus scrapes every node of one cluster as the job "clusterd".
groups:
  - name: clusterd-nodes
    rules:
      - alert: ClusterdUnreachable
        expr: up{job="clusterd"} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "clusterd on {{ $labels.instance }} doesn't answer."
          cure: "Run `systemctl status clusterd` there."
      - alert: ClusterdNoLeader
        expr: absent(clusterd_raft_leader == 1)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "No manager leads with a quorum. Tasks run on, but none is replaced."
          cure: "Run `clusterctl status` on a manager."
      - alert: ClusterdFrequentElections
        expr: max(changes(clusterd_raft_term[15m])) > 3
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The managers had {{ $value }} elections in 15 minutes."
          cure: "Run `clusterctl doctor` to check their disks and network."
      - alert: ClusterdManagerBehind
        expr: clusterd_raft_peer_reachable == 0 or clusterd_raft_peer_lag_entries > 1000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Manager {{ $labels.node }} doesn't follow the leader."
          cure: "Run `clusterctl doctor`."
      - alert: ClusterdLocked
        expr: clusterd_node_locked == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Manager {{ $labels.node }} waits for the unlock key."
          cure: "Run `clusterctl unlock` there."
      - alert: ClusterdNodeDown
        expr: max by (node) (clusterd_cluster_node_ready) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Node {{ $labels.node }} sends no heartbeats."
          cure: "Start it, or remove it with `clusterctl node rm`."
      - alert: ClusterdDiskAlmostFull
        expr: clusterd_node_disk_available_bytes / clusterd_node_disk_size_bytes < 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The disk of node {{ $labels.node }} has {{ $value | humanizePercentage }} free."
          cure: "Remove unused images and volumes there."

  - name: clusterd-services
    rules:
      # The finding lasts through a crash loop, and leaves out jobs that have completed and updates that go well.
      - alert: ClusterdTasksMissing
        expr: max by (stack, object) (clusterd_object_findings{kind="tasks_missing"})
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: "Service {{ $labels.object }} has too few ready tasks."
          cure: "`clusterctl service ps {{ $labels.object }}` shows the reason."
      - alert: ClusterdTaskRestarts
        expr: sum by (stack, service, task) (increase(clusterd_task_restarts_total[15m])) > 3
        labels: {severity: warning}
        annotations:
          summary: "Task {{ $labels.task }} restarts again and again."
          cure: "Read `clusterctl service logs {{ $labels.service }}`."
      - alert: ClusterdTaskNearMemoryLimit
        expr: clusterd_task_memory_bytes / clusterd_task_memory_limit_bytes > 0.9
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Task {{ $labels.task }} uses {{ $value | humanizePercentage }} of its memory limit."
          cure: "Raise the limit before the kernel kills the task."
      - alert: ClusterdFault
        expr: max by (kind, stack, object) (clusterd_object_findings{severity="fault", kind!~"node_down|tasks_missing|volume_lost"})
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Fault of the kind {{ $labels.kind }}: {{ $labels.object }}"
          cure: "`clusterctl status` shows its cause and cure."

  - name: clusterd-data
    rules:
      - alert: ClusterdVolumeLost
        expr: max by (stack, volume) (clusterd_volume_missing_copies) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "No node has the data of {{ $labels.volume }}."
          cure: "`clusterctl status` shows the ways to continue."
      - alert: ClusterdBackupFailing
        expr: max by (stack, volume) (clusterd_volume_backup_failures > 2 or clusterd_volume_backup_overdue == 1)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The scheduled backup of {{ $labels.volume }} fails or is overdue."
          cure: "`clusterctl volume backup {{ $labels.volume }}` tries it now."
      - alert: ClusterdStateBackupFailing
        expr: max(clusterd_state_backup_failed) == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The scheduled backup of the cluster's state has failed."
          cure: "`clusterctl backup ls` shows the reason."
      # Raise the age if a volume's x-standby has a longer interval.
      - alert: ClusterdStandbyBehind
        expr: max by (stack, volume, node) (clusterd_volume_standby_age_seconds > 3600 or clusterd_volume_standby_ready == 0)
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "The standby copy of {{ $labels.volume }} on node {{ $labels.node }} is old or incomplete."
          cure: "`clusterctl status` shows the reason."

  - name: clusterd-routes
    rules:
      - alert: ClusterdRouteErrors
        expr: >
          sum by (route, service) (rate(clusterd_route_requests_total{code="5xx"}[5m]))
          / sum by (route, service) (rate(clusterd_route_requests_total[5m])) > 0.05
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the requests to {{ $labels.route }} fail."
          cure: "Read `clusterctl route logs {{ $labels.route }}`."
      # Lower the time for certificates that last less than three weeks.
      - alert: ClusterdCertificateEnds
        expr: max by (host) (clusterd_certificate_expiry_timestamp_seconds) - time() < 7 * 86400
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The certificate of {{ $labels.host }} is missing, or ends within a week."
          cure: "`clusterctl route ls` shows the reason."
