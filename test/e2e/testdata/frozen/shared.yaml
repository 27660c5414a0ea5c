# Four replicas that train until they are canceled.
apiVersion: weir/v1
kind: Workflow
name: shared
inputs:
  data: {type: file}
  layers: {type: integer}
  workers: {type: integer}
steps:
  split: {operator: split, with: {data: "${inputs.data}", label: label}}
  train:
    operator: train
    where: {size: large}
    resources: {cpu: 4}
    with:
      data: ${steps.split.train}
      model: {class: "shared:Deep", arguments: {layers: "${inputs.layers}"}}
      optimizer: {name: adam, learning_rate: 0.0001}
      batch: 8
      epochs: 100000
      replicas: 4
      workers: ${inputs.workers}
      servers: 1
