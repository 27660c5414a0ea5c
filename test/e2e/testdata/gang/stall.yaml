apiVersion: weir/v1
kind: Workflow
name: stall
inputs: {marker: {type: string}}
steps:
  train:
    operator: command
    grace: 1h
    with: {command: [python3, stall.py, "${inputs.marker}"], processes: 2, stall: 2s}
