# A training job with an embedding table.
apiVersion: weir/v1
kind: Workflow
name: drilled-rides
seed: 3

inputs:
  data: {type: file, default: ../../../../examples/tips/rides.csv.gz}
  epochs: {type: integer, default: 30}

steps:
  split:
    operator: split
    with: {data: "${inputs.data}", label: payment, categories: [zone], ignore: [id, at, tip]}

  train:
    operator: train
    with:
      data: ${steps.split.train}
      model: {factors: 8, layers: [{type: dense, units: 16}]}
      optimizer: {name: adagrad, rate: 0.05}
      epochs: ${inputs.epochs}
      batch: 32
      replicas: 4
      partitions: 6
      workers: 3
      servers: 3
      checkpoint_every: 100
    resources: {cpu: 0.1, memory: 256MiB}
    restarts: 1000
