# Three steps of examples/pipeline-lm. The parameters and gradients of the whole model take 1,026 MiB, and PyTorch and
# Transformers about 400 more.
apiVersion: weir/v1
kind: Workflow
name: pretrained
seed: 1
inputs:
  data: {type: file, default: orders.csv}
  pretrained: {type: string}
steps:
  split:
    operator: split
    with: {data: "${inputs.data}", text: [prompt, answer], holdout: 0.2, validation: 0.2, holdout_rows: last}
  train:
    operator: train
    resources: {cpu: 0.5, memory: 1020MiB, servers: {cpu: 0.5, memory: 3500MiB}}
    with:
      data: ${steps.split.train}
      validation: ${steps.split.validation}
      validate_every: 2
      model: {class: "model:LanguageModel", arguments: {pretrained: "${inputs.pretrained}"}}
      model_parallel: {split: pipeline, shards: 4, micro_batches: 1}
      optimizer: {name: sgd, learning_rate: 0.02} # It has no state to checkpoint.
      clip_norm: 1
      batch: 2
      epochs: 1
      replicas: 1
      workers: 4
      servers: 2
      copies: 2
  export:
    operator: export
    with: {model: "${steps.train.model}", name: orders}
