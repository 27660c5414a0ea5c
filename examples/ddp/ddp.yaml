# Runs a PyTorch DistributedDataParallel script in several processes. Requires PyTorch on the nodes.
apiVersion: weir/v1
kind: Workflow
name: ddp

inputs:
  processes: {type: integer, default: 2}
  steps: {type: integer, default: 400}

steps:
  train:
    operator: command
    resources: {cpu: 1, memory: 1GiB} # Add gpus: 1 for one GPU per process.
    with:
      command: [python3, ddp.py]
      processes: ${inputs.processes}
      checkpoints: shared
      stall: 5m
      environment: {STEPS: "${inputs.steps}"}
      files: {model: model.pt}
