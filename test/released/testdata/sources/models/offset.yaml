apiVersion: weir/v1
kind: Workflow
name: offset
seed: 7
inputs:
  name: {type: string}
  data: {type: file, default: ../data/trips.csv}
steps:
  split:
    operator: split
    with:
      data: ${inputs.data}
      label: seconds
      predict: number
      ignore: [click, genres]
      categories: [city, hour(day), user]
      missing: keep
  train:
    operator: train
    with:
      data: ${steps.split.train}
      model: {loss: poisson, trees: {rounds: 4, min_leaf_rows: 2, bins: 4}, offset: log(distance)}
      replicas: 1
      workers: 1
      servers: 1
    resources: {cpu: 0.25}
  export: {operator: export, with: {model: "${steps.train.model}", name: "${inputs.name}"}}
  deploy: {operator: deploy, with: {model: "${steps.export.model}", name: "${inputs.name}"}}
