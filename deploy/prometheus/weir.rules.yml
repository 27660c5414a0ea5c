groups:
  - name: weir
    rules:
      - alert: WeirProcessDown
        expr: up{job=~"weir-.*"} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} at {{ $labels.instance }} is down"
          description: "Restart the process. Work continues with one agent or one of three coordinators down, but losing a second coordinator breaks the quorum."

      - alert: WeirNoLeader
        expr: (sum(weir_raft_is_leader) or vector(0)) < 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The cluster has no leader"
          description: "Running training jobs and predictions continue, but no new work starts and failed tasks are not replaced. Check that a majority of coordinators are running and can reach each other."

      - alert: WeirLogDiskSlow
        expr: rate(raft_boltdb_store_logs_seconds_sum[5m]) / rate(raft_boltdb_store_logs_seconds_count[5m]) > 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Raft log writes on {{ $labels.instance }} take {{ $value | humanizeDuration }}"
          description: "Every state change waits for a disk write on a majority of coordinators. Give each coordinator a dedicated disk."

      - alert: WeirLogDiskFull
        expr: min_over_time(weir_coordinator_log_writable[2m]) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The coordinator at {{ $labels.instance }} cannot write its Raft log"
          description: "Free up space on the disk of its --dir; the coordinator then recovers automatically. Its /readyz reports the disk error. The other coordinators continue as long as they are a majority."

      - alert: WeirLogArchiveBehind
        expr: max(weir_log_archive_lag_seconds) > 60
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "A restore would lose the last {{ $value | humanizeDuration }}"
          description: "The leader cannot archive its Raft log to the blob store; 'weir doctor' reports why. It catches up when the store recovers. Until then, back up the state to a file with 'weir admin backup'."

      - alert: WeirAlarm
        expr: max by (kind, coordinator, problem) (weir_alarm{severity="critical"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The coordinators need an operator: {{ $labels.kind }} {{ $labels.coordinator }}"
          description: "{{ $labels.problem }}"

      - alert: WeirTasksHindered
        expr: weir_tasks_hindered > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} tasks are stalled"
          description: "Run 'weir doctor' for the cause. Usually the blob store is full or unreachable, and the tasks resume automatically when it recovers."

      - alert: WeirNodeLost
        expr: increase(weir_nodes_lost_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "A node stopped sending heartbeats and its tasks were rescheduled"
          description: "Run 'weir node ls' to find the node."

      - alert: WeirNodeUnhealthy
        expr: max by (node, probe, reason) (weir_node_fault) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.node }} is unhealthy: {{ $labels.reason }}"
          description: "Fix the cause; the node then returns to service automatically. 'weir node ls' shows whether it is quarantined. See docs/operations/node-health.md."

      - alert: WeirGPUWithheld
        expr: max by (node, gpu, reason) (weir_gpu_withheld) > 0
        labels: {severity: warning}
        annotations:
          summary: "GPU {{ $labels.gpu }} of node {{ $labels.node }} is withheld: {{ $labels.reason }}"
          description: "Reset or replace the GPU, then run 'weir node undrain NODE --gpu ID'. See docs/operations/node-health.md."

      - alert: WeirOutOfMemory
        expr: increase(weir_tasks_lost_total{reason="out_of_memory"}[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "A {{ $labels.role }} task ran out of memory"
          description: "Run 'weir run show' to find the step, and raise its resources.memory."

      - alert: WeirStepsWait
        expr: weir_steps{state="queued"} > 0
        for: 30m
        labels: {severity: info}
        annotations:
          summary: "{{ $value }} steps are queued waiting for capacity"
          description: "'weir run show' reports which resources are missing. Add nodes, or request fewer resources."

      - alert: WeirRunFailed
        expr: increase(weir_runs_ended_total{state="failed"}[15m]) > 0
        labels: {severity: info}
        annotations:
          summary: "A run failed"
          description: "Run 'weir run ls' to find the run and 'weir run show' to see the cause."

      - alert: WeirNotificationsDelayed
        expr: max by (destination) (weir_notification_lag_seconds) > 900
        labels: {severity: warning}
        annotations:
          summary: "Notifications to {{ $labels.destination }} are delayed"
          description: "'weir notify ls' shows the last error. Repair the receiver, or set another URL with 'weir notify add'."

      - alert: WeirNotificationsLost
        expr: sum by (destination) (increase(weir_notifications_total{state!="delivered"}[15m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "Notifications to {{ $labels.destination }} were not delivered"
          description: "'weir notify log' shows which ones, and why."

      - alert: WeirNoGateway
        expr: max(weir_gateways_available) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The cluster has deployments, but no connected node has a gateway that responds"
          description: "Prediction requests probably fail. Run 'weir doctor' for the cause."

      - alert: WeirGatewayMissing
        expr: max by (node) (weir_node_gateway_missing) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The gateway of node {{ $labels.node }} does not respond"
          description: "Start 'weir gateway' (systemd: weir-gateway) on the node, or read gateway.log in the agent's --serving directory."

      - alert: WeirReplicasMissing
        expr: weir_deployment_replicas_ready < weir_deployment_replicas_wanted
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.deployment }} has {{ $value }} ready replicas, fewer than desired"
          description: "Run 'weir deployment show {{ $labels.deployment }}' for the cause."

      - alert: WeirPredictionsFail
        expr: |
          sum by (model) (rate(weir_inference_requests_total{code=~"5.."}[5m]))
            / sum by (model) (rate(weir_inference_requests_total[5m])) > 0.01
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the prediction requests for {{ $labels.model }} are failing"
          description: "Run 'weir deployment logs {{ $labels.model }}' for the cause."

      - alert: WeirPredictionsRefused
        expr: |
          sum by (model) (rate(weir_inference_requests_total{code="429"}[5m]))
            / sum by (model) (rate(weir_inference_requests_total[5m])) > 0.05
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the requests for {{ $labels.model }} are rejected because of overload"
          description: "Add replicas with 'weir deployment scale {{ $labels.model }} 1..8', and add nodes if the existing ones are full."
