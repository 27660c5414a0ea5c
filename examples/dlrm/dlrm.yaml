# yaml-language-server: $schema=../../workflow/workflow.schema.json
#
# Trains the DLRM in model.py on generated click logs, and serves it. See README.md.
#
#   weir submit examples/dlrm/dlrm.yaml --watch
apiVersion: weir/v1
kind: Workflow
name: dlrm
seed: 1

inputs:
  records: {type: integer, default: 300000, description: Number of records to generate.}

steps:
  logs: # Generates synthetic data.
    operator: command
    cache: true
    with:
      command: [python3, logs.py, "${inputs.records}", clicks.tsv]
      files: {clicks: clicks.tsv}

  split:
    operator: split
    with:
      data: ${steps.logs.clicks}
      label: click
      categories: [C1, C2, C3, C4, C5, C6, C7, C8, C9, C10, C11, C12, C13, C14, C15, C16, C17, C18, C19, C20, C21, C22, C23, C24, C25, C26]
      missing: 0
      normalize: none # The module takes the logarithm of each count.

  linear: # The baseline, which has one weight per value.
    operator: train
    with:
      data: ${steps.split.train}
      optimizer: {name: adagrad, learning_rate: 0.001}
      table: {optimizer: {name: adagrad, learning_rate: 0.05}}
      epochs: 1

  train:
    operator: train
    with:
      data: ${steps.split.train}
      model: {class: "model:DLRM"}
      optimizer: {name: adam, learning_rate: 0.003}
      table: {optimizer: {name: adagrad, learning_rate: 0.05}}
      batch: 256
      replicas: 2
      epochs: 1

  evaluate:
    operator: evaluate
    with: {data: "${steps.split.test}", model: "${steps.train.model}"}

  compare:
    operator: compare
    with: {data: "${steps.split.test}", model: "${steps.train.model}", against: "${steps.linear.model}", metric: log_loss}

  export:
    operator: export
    when: steps.compare.better
    with: {model: "${steps.train.model}", name: dlrm}

  deploy:
    operator: deploy
    with: {model: "${steps.export.model}", name: dlrm}
