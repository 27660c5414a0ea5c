apiVersion: weir/v1
kind: Workflow
name: builtin
inputs:
  size: {type: integer, default: 50}
  data: {type: file, default: ../../../../examples/digits/digits.csv.gz}
steps:
  split: {operator: split, with: {data: "${inputs.data}", label: label}}
  fit:
    operator: train
    with:
      data: ${steps.split.train}
      model: {layers: [{type: dense, units: 4}]}
      batch: ${inputs.size}
      optimizer: {name: sgd, learning_rate: 0.1}
      epochs: 1
      replicas: 1
      servers: 1
