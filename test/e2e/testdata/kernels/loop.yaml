apiVersion: weir/v1
kind: Workflow
name: kernels-loop
steps:
  train:
    operator: replicate
    where: {name: native or nehalem}
    resources: {cpu: 1, servers: {where: {}}}
    with: {command: [python3, loop.py], code: code, replicas: 2, workers: 2, servers: 1}
