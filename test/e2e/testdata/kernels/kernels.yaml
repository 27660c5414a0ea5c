apiVersion: weir/v1
kind: Workflow
name: kernels
inputs:
  data: {type: file}
steps:
  split: {operator: split, with: {data: "${inputs.data}", label: y, predict: number}}
  train:
    operator: train
    resources: {cpu: 1, servers: {where: {}}}
    with:
      data: ${steps.split.train}
      model: {class: "net:Net", code: code}
      optimizer: {name: sgd, learning_rate: 0.01}
      batch: 8
      replicas: 2
      workers: 2
      servers: 1
      epochs: 1
