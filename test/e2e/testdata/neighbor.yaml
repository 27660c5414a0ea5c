# Trains for about two seconds within the CPU that it requests.
apiVersion: weir/v1
kind: Workflow
name: neighbour
seed: 11

inputs:
  data: {type: file, default: ../../../examples/digits/digits.csv.gz}

steps:
  split:
    operator: split
    with: {data: "${inputs.data}", label: label}

  train:
    operator: train
    with:
      data: ${steps.split.train}
      model:
        layers: [{type: dense, units: 256, activation: tanh}, {type: dense, units: 256, activation: tanh}]
      optimizer: {name: momentum, rate: 0.01}
      epochs: 100
      batch: 64
      replicas: 4
      partitions: 4
      workers: 1
      servers: 1
      checkpoint_every: 1000000
    resources: {cpu: 0.8, memory: 512MiB}
