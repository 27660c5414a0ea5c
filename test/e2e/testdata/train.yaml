# Trains on handwritten digits, by default for 240 steps. Every setting that must not affect the model is an input.
apiVersion: weir/v1
kind: Workflow
name: train
seed: 11

inputs:
  data: {type: file, default: ../../../examples/digits/digits.csv.gz}
  workers: {type: integer, default: 2}
  servers: {type: integer, default: 2}
  epochs: {type: integer, default: 20}
  shards: {type: integer, default: 1}
  divide: {type: string, default: layers}

steps:
  split:
    operator: split
    with: {data: "${inputs.data}", label: label}

  train:
    operator: train
    with:
      data: ${steps.split.train}
      model:
        layers: [{type: dense, units: 32, activation: tanh}]
      optimizer: {name: momentum, rate: 0.05}
      epochs: ${inputs.epochs}
      batch: 32
      replicas: 4
      partitions: 6
      model_parallel: {shards: "${inputs.shards}", split: "${inputs.divide}"}
      workers: ${inputs.workers}
      servers: ${inputs.servers}
      checkpoint_every: 50
      verify_versions: true
    resources: {cpu: 0.1, memory: 256MiB}
    restarts: 20
