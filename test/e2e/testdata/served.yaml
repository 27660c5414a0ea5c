# Trains and deploys a small model. Each number of epochs produces a different model.
apiVersion: weir/v1
kind: Workflow
name: served

inputs:
  data: {type: file, default: ../../../examples/digits/digits.csv.gz}
  epochs: {type: integer, default: 1}

steps:
  split:
    operator: split
    with: {data: "${inputs.data}", label: label}

  train:
    operator: train
    with:
      data: ${steps.split.train}
      optimizer: {name: sgd, rate: 0.05}
      epochs: ${inputs.epochs}
      replicas: 1
      partitions: 1
      workers: 1
      servers: 1
    resources: {cpu: 0.1, memory: 256MiB}

  export:
    operator: export
    with: {model: "${steps.train.model}", name: served}

  deploy:
    operator: deploy
    with: {model: "${steps.export.model}", name: served}
