apiVersion: weir/v1
kind: Workflow
name: tied
seed: 1
inputs:
  data: {type: file}
steps:
  split:
    operator: split
    with: {data: "${inputs.data}", label: y, predict: number, normalize: none, holdout: 0, holdout_rows: last, validation: 0.2}
  train:
    operator: train
    with:
      data: ${steps.split.train}
      validation: ${steps.split.validation}
      validate_every: 2
      model: {class: "tied:Tied", code: code}
      model_parallel: {split: pipeline, shards: 2}
      optimizer: {name: adam, learning_rate: 0.01}
      clip_norm: 0.1
      batch: 8
      replicas: 1
      order: file
      epochs: 1
      workers: 2
      servers: 1
      partitions: 8
      checkpoint_keep: 8
  export:
    operator: export
    with: {model: "${steps.train.model}", name: tied}
