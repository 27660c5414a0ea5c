apiVersion: weir/v1
kind: Workflow
name: disturb
inputs:
  repository: {type: string}
steps:
  train:
    operator: command
    restarts: 2
    with: {command: [python3, -m, weir, scripts/disturb.py, "${inputs.repository}"]}
