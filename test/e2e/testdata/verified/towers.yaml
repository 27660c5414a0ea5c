apiVersion: weir/v1
kind: Workflow
name: towers
inputs:
  data: {type: file}
steps:
  split:
    operator: split
    with: {data: "${inputs.data}", categories: [user, item], ignore: [a, b, y], holdout: 0.1}
  train:
    operator: train
    with:
      data: ${steps.split.train}
      catalog: {by: item}
      model: {class: "nets:Towers"}
      optimizer: {name: sgd, learning_rate: 0.01}
      replicas: 1
      servers: 1
      batch: 64
      epochs: 1
  evaluate: {operator: evaluate, with: {data: "${steps.split.test}", model: "${steps.train.model}"}}
  export: {operator: export, with: {model: "${steps.train.model}", name: towers}}
