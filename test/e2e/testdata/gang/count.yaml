apiVersion: weir/v1
kind: Workflow
name: count
inputs: {mode: {type: string, default: complete}, marks: {type: string}}
steps:
  train:
    operator: command
    with: {command: [python3, count.py, "${inputs.mode}", "${inputs.marks}"], processes: 2..3, checkpoints: shared, files: {total: total.txt}}
