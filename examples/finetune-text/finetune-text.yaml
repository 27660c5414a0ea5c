# yaml-language-server: $schema=../../workflow/workflow.schema.json
#
# Fine-tunes all-MiniLM-L6-v2 with LoRA to route support tickets, and serves it: text in, label out.
#
#   weir submit examples/finetune-text/finetune-text.yaml --watch
#   weir predict tickets "Hello, my parcel never came."
apiVersion: weir/v1
kind: Workflow
name: finetune-text
seed: 1
python: {requirements: requirements.txt} # Add preinstalled: [torch] to use the nodes' PyTorch.

inputs:
  tickets: {type: integer, default: 600, description: Number of tickets to generate.}

steps:
  tickets: # Generates synthetic data.
    operator: command
    cache: true
    with:
      command: [python3, tickets.py, "${inputs.tickets}", tickets.csv]
      files: {table: tickets.csv}

  split:
    operator: split
    with: {data: "${steps.tickets.table}", label: topic, text: [message]}

  train:
    operator: train
    with:
      data: ${steps.split.train}
      model: {class: "model:Classifier", arguments: {pretrained: sentence-transformers/all-MiniLM-L6-v2}}
      optimizer: {name: adam, learning_rate: 0.002}
      batch: 16
      replicas: 2
      epochs: 2

  evaluate:
    operator: evaluate
    with: {data: "${steps.split.test}", model: "${steps.train.model}"}

  deploy:
    operator: deploy
    when: steps.evaluate.accuracy > 0.9
    with: {model: "${steps.train.model}", name: tickets}
