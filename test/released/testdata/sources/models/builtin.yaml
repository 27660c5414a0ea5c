apiVersion: weir/v1
kind: Workflow
name: builtin
seed: 7
inputs:
  name: {type: string}
  data: {type: file, default: ../data/trips.csv}
steps:
  split:
    operator: split
    with:
      data: ${inputs.data}
      label: click
      ignore: [seconds]
      categories: [city, hour(day), each(genres), user]
      missing: mean
      missing_indicator: true
  train:
    operator: train
    with:
      data: ${steps.split.train}
      model: {factors: 2, layers: [{type: dense, units: 3}, {type: batch_norm}]}
      optimizer: {name: adam, rate: 0.05}
      batch: 8
      epochs: 3
      replicas: 1
      workers: 1
      servers: 1
    resources: {cpu: 0.25}
  export: {operator: export, with: {model: "${steps.train.model}", name: "${inputs.name}"}}
  deploy: {operator: deploy, with: {model: "${steps.export.model}", name: "${inputs.name}"}}
