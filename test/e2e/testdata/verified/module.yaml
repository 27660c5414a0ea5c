apiVersion: weir/v1
kind: Workflow
name: module
inputs:
  data: {type: file}
steps:
  split:
    operator: split
    with: {data: "${inputs.data}", label: y, predict: number, normalize: none, ignore: [user, item], holdout: 0.1, validation: 0.1}
  train:
    operator: train
    with:
      data: ${steps.split.train}
      optimizer: {name: sgd, learning_rate: 0.03}
      model: {class: "nets:Fourier"}
      replicas: 1
      servers: 1
      batch: 8
      epochs: 3
  evaluate: {operator: evaluate, with: {data: "${steps.split.test}", model: "${steps.train.model}"}}
  export: {operator: export, with: {model: "${steps.train.model}", name: module}}
