# The jobs of 'weir drill gpus', which drills one at a time. It adds data.csv, and sets the node and the number of GPUs.
# The training jobs have one worker, so they cannot finish without the replacement of the one that is killed.
apiVersion: weir/v1
kind: Workflow
name: gpus

inputs:
  data: {type: file, default: data.csv}

steps:
  split:
    operator: split
    with: {data: "${inputs.data}", label: y}

  module:
    operator: train
    resources: {gpus: 1, cpu: 0.5}
    with:
      data: ${steps.split.train}
      model: {class: "network:Network", code: .}
      optimizer: {name: adam, learning_rate: 0.001}
      workers: 1
      servers: 1
      replicas: 2
      batch: 16
      epochs: 1

  loop:
    operator: replicate
    resources: {gpus: 1, cpu: 0.5}
    with: {command: [python3, loop.py], code: ., workers: 1, servers: 1, replicas: 2}

  gang:
    operator: command
    resources: {gpus: 1, cpu: 0.5, memory: 3GiB}
    restarts: 1
    with:
      command: [python3, -m, weir, gang.py] # Unlike a plain script, this uses WEIR_PYTHON, as the others do.
      code: .
      processes: 1
      checkpoints: shared
      stall: 2m
      environment: {CUBLAS_WORKSPACE_CONFIG: ":4096:8"}

  script:
    operator: command
    resources: {gpus: 1, cpu: 0.5, memory: 4GiB}
    restarts: 1
    with:
      command: [python3, -m, weir, script.py]
      code: .
      processes: 1
      reproducible: true
      start_over_within: 0s # Starting over would hide a faulty restore.
      accept_lost_state: true
      stall: 4m
      environment: {WEIR_CHECKPOINT_EVERY: "4"}

  devices:
    operator: command
    resources: {gpus: 1, cpu: 0.5, memory: 4GiB}
    restarts: 1
    with:
      command: [python3, -m, weir, devices.py]
      code: .
      reproducible: true
      start_over_within: 0s
      accept_lost_state: true
      stall: 4m
      environment: {WEIR_CHECKPOINT_EVERY: "4"}
