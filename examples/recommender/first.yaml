# Trains the first ranker on past impressions. run.py writes the data and submits this workflow.
apiVersion: weir/v1
kind: Workflow
name: first-ranker
seed: 1

inputs:
  impressions: {type: file}

steps:
  split:
    operator: split
    with: {data: "${inputs.impressions}", label: click, classes: ["0", "1"], categories: [user, item]}

  train:
    operator: train
    with:
      data: ${steps.split.train}
      model: {factors: 8}
      optimizer: {name: adagrad, learning_rate: 0.2}
      epochs: 2
      batch: 128
    resources: {cpu: 0.1, memory: 256MiB}

  export:
    operator: export
    with: {model: "${steps.train.model}", name: ranker}
