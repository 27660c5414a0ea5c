# Trains the retriever on past clicks, and the first ranker on past impressions.
# run.py writes the data and submits this workflow.
apiVersion: weir/v1
kind: Workflow
name: first-models
seed: 1

inputs:
  impressions: {type: file}
  clicks: {type: file}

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

  split-clicks:
    operator: split
    with: {data: "${inputs.clicks}", categories: [user, item]}

  train-retriever:
    operator: train
    with:
      data: ${steps.split-clicks.train}
      catalog: {by: item, repeats: true}
      model: {factors: 4}
      optimizer: {name: adagrad, learning_rate: 0.003}
      table: {optimizer: {name: adagrad, learning_rate: 0.3, l2: 0.0003}}
      epochs: 4
      batch: 256
    resources: {cpu: 0.1, memory: 256MiB}

  export-retriever:
    operator: export
    with: {model: "${steps.train-retriever.model}", name: retriever}
