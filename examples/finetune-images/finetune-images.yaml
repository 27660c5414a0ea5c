# yaml-language-server: $schema=../../workflow/workflow.schema.json
#
# Fine-tunes ResNet-18 on a directory of images, and serves it: image in, label out.
#
#   weir submit examples/finetune-images/finetune-images.yaml --watch
#   python3 examples/finetune-images/shapes.py 3 /tmp/shapes && weir predict shapes /tmp/shapes/*/*.jpg
#
# To use your own images, declare an input of type file for their directory, and pass it to split.
apiVersion: weir/v1
kind: Workflow
name: finetune-images
seed: 1
python: {requirements: requirements.txt} # Add preinstalled: [torch] to use the nodes' PyTorch.

inputs:
  images: {type: integer, default: 500, description: Number of images to generate.}

steps:
  draw: # Generates synthetic data, such as shapes/circle/7.jpg.
    operator: command
    cache: true
    with:
      command: [python3, shapes.py, "${inputs.images}", shapes]
      files: {images: shapes}

  split:
    operator: split
    with: {data: "${steps.draw.images}", label: shape}

  train:
    operator: train
    with:
      data: ${steps.split.train}
      model: {class: "model:Classifier", arguments: {pretrained: microsoft/resnet-18}}
      optimizer: {name: adam, learning_rate: 0.001}
      batch: 16
      replicas: 2
      epochs: 2

  evaluate:
    operator: evaluate
    with: {data: "${steps.split.test}", model: "${steps.train.model}"}

  deploy:
    operator: deploy
    when: steps.evaluate.accuracy > 0.9
    with: {model: "${steps.train.model}", name: shapes}
