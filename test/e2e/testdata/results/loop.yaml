apiVersion: weir/v1
kind: Workflow
name: loop
inputs:
  size: {type: integer, default: 3}
steps:
  fit:
    operator: replicate
    with: {command: [python3, loop.py, "${inputs.size}"], replicas: 1, servers: 1, files: {best: model.npy}}
