apiVersion: weir/v1
kind: Workflow
name: stall
inputs: {marker: {type: string}}
steps:
  train:
    operator: command
    grace: 1h
    # The idle time includes the start of the interpreters, which must not count as a stall.
    with: {command: [python3, stall.py, "${inputs.marker}"], processes: 2, stall: 20s}
