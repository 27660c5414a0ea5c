apiVersion: weir/v1
kind: Workflow
name: command
inputs:
  size: {type: integer, default: 3}
steps:
  fit:
    operator: command
    with: {command: [python3, command.py, "${inputs.size}"], checkpoints: shared, files: {best: model.txt}}
