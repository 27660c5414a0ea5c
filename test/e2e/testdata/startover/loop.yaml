apiVersion: weir/v1
kind: Workflow
name: audited-loop
steps:
  train:
    each: {mistake: [loses]}
    operator: command
    resources: {cpu: 0.1, memory: 128MiB}
    with:
      command: [python3, train.py, "${each.mistake}"]
      environment: {DIE_AT: "8"}
      processes: 1
      reproducible: true
      start_over_within: 1s
      accept_lost_state: true
