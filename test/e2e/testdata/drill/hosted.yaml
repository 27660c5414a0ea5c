# A training job without embedding tables that reaches as many fault points as possible.
apiVersion: weir/v1
kind: Workflow
name: drilled-digits
seed: 3

inputs:
  data: {type: file, default: ../../../../examples/digits/digits.csv.gz}
  epochs: {type: integer, default: 100}

steps:
  split:
    operator: split
    with: {data: "${inputs.data}", label: label, validation: 0.1}

  train:
    operator: train
    with:
      data: ${steps.split.train}
      validation: ${steps.split.validation}
      validate_every: 1000
      model:
        layers: [{type: dense, units: 64, activation: relu}]
      optimizer: {name: momentum, rate: 0.02}
      clip_norm: 5
      epochs: ${inputs.epochs}
      batch: 32
      replicas: 4
      partitions: 6
      checkpoint_every: 100
    resources: {cpu: 0.1, memory: 256MiB}
    restarts: 1000
