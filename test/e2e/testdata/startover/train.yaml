apiVersion: weir/v1
kind: Workflow
name: audited-script
inputs:
  mistake: {type: string, default: loses}
steps:
  train:
    operator: command
    restarts: 1
    grace: 1s
    resources: {cpu: 0.1, memory: 128MiB}
    with:
      command: [python3, train.py, "${inputs.mistake}"]
      reproducible: true
