apiVersion: weir/v1
kind: Workflow
name: difference
seed: 7
inputs:
  name: {type: string}
  next: {type: file, default: ../data/second-day.csv}
  data: {type: file, default: ../data/first-day.csv}
steps:
  split:
    operator: split
    with:
      data: ${inputs.data}
      label: label
      categories: [item]
      normalize: none
      holdout: 0
  train:
    operator: train
    with:
      data: ${steps.split.train}
      model: {class: "nets:Wide"}
      optimizer: {name: sgd, rate: 0.5}
      batch: 512
      epochs: 1
      replicas: 1
      workers: 1
      servers: 1
    resources: {cpu: 0.25}
  base: {operator: export, with: {model: "${steps.train.model}", name: "${inputs.name}"}}
  next:
    operator: split
    with:
      data: ${inputs.next}
      label: label
      categories: [item]
      normalize: none
      holdout: 0
  continued:
    operator: train
    with:
      data: ${steps.next.train}
      from: ${steps.base.model}
      model: {class: "nets:Wide"}
      optimizer: {name: sgd, rate: 0.5}
      batch: 4
      epochs: 1
      replicas: 1
      workers: 1
      servers: 1
    resources: {cpu: 0.25}
  export: {operator: export, with: {model: "${steps.continued.model}", name: "${inputs.name}"}}
  deploy: {operator: deploy, with: {model: "${steps.export.model}", name: "${inputs.name}"}}
