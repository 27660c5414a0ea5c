# No step sets resources.
apiVersion: weir/v1
kind: Workflow
name: frozen
inputs:
  data: {type: file}
  class: {type: string}
  pretrained: {type: string}
steps:
  split: {operator: split, with: {data: "${inputs.data}", label: label, normalize: none}}
  train:
    operator: train
    with:
      data: ${steps.split.train}
      model: {class: "nets:${inputs.class}", arguments: {pretrained: "${inputs.pretrained}"}}
      optimizer: {name: adam, learning_rate: 0.0001}
      batch: 8
      epochs: 2
      replicas: 1
      workers: 1
      servers: 1
  evaluate: {operator: evaluate, with: {data: "${steps.split.test}", model: "${steps.train.model}"}}
  predict: {operator: predict, with: {data: "${inputs.data}", model: "${steps.train.model}"}}
  deploy: {operator: deploy, with: {model: "${steps.train.model}", name: frozen}}
