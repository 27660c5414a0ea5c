apiVersion: weir/v1
kind: Workflow
name: pipeline
seed: 1
inputs:
  data: {type: file}
  test: {type: file}
steps:
  split:
    operator: split
    with: {data: "${inputs.data}", test: "${inputs.test}", text: [text]}
  train:
    operator: train
    with:
      data: ${steps.split.train}
      model: {class: "net:Transformer", code: code}
      model_parallel: {split: pipeline, shards: 4, micro_batches: 4}
      optimizer: {name: adam, learning_rate: 0.001, weight_decay: 0.1}
      batch: 8
      replicas: 1
      order: file
      epochs: 1
      workers: 4
      servers: 2
      copies: 2
  evaluate:
    operator: evaluate
    with: {data: "${steps.split.test}", model: "${steps.train.model}"}
  export:
    operator: export
    with: {model: "${steps.train.model}", name: pipeline}
