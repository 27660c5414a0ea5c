# yaml-language-server: $schema=../../workflow/workflow.schema.json
#
# Compares two network sizes by stratified three-fold cross-validation.
#
#   weir submit examples/digits/folds.yaml --watch
#   weir run show RUN    # the mean and standard deviation of each metric, for each size
apiVersion: weir/v1
kind: Workflow
name: digits-folds

inputs:
  data: {type: file, default: digits.csv.gz}

steps:
  cv:
    each: {units: [4, 32], fold: [1, 2, 3]}
    at_most: 2
    steps:
      split:
        operator: split
        with: {data: "${inputs.data}", label: label, normalize: together, stratify: true, folds: 3, fold: "${each.fold}"}
      train:
        operator: train
        with:
          data: ${steps.split.train}
          model: {layers: [{type: dense, units: "${each.units}"}]}
          optimizer: {name: adam, learning_rate: 0.01}
          epochs: 8
          workers: 1
          servers: 1
      evaluate:
        operator: evaluate
        with: {data: "${steps.split.test}", model: "${steps.train.model}"}
