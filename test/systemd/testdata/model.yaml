apiVersion: weir/v1
kind: Workflow
name: line
inputs:
  data: {type: file}
steps:
  split:
    operator: split
    with: {data: "${inputs.data}", label: price, predict: number}
  train:
    operator: train
    with:
      data: ${steps.split.train}
      model: {layers: [{type: dense, units: 2}]}
      optimizer: {name: sgd, learning_rate: 0.01}
      epochs: 1
      workers: 1
      servers: 1
  export:
    operator: export
    with: {model: "${steps.train.model}", name: line}
  deploy:
    operator: deploy
    with: {model: "${steps.export.model}"}
