# yaml-language-server: $schema=../../workflow/workflow.schema.json
#
# Predicts flight delays with gradient-boosted trees. The model is the same for any number of workers.
#
#   examples/flights/fetch.sh
#   weir submit examples/flights/trees.yaml --watch
#   weir submit examples/flights/trees.yaml --set train.workers=2 --watch
apiVersion: weir/v1
kind: Workflow
name: flights-trees
seed: 1

inputs:
  data: {type: file, default: flights-3m.parquet} # Downloaded by fetch.sh.

steps:
  split:
    operator: split
    with:
      data: ${inputs.data}
      label: delay
      threshold: 15 # The classes are "< 15" and ">= 15" minutes.
      categories: [origin, destination, hour(date), weekday(date)] # Trees find the interactions themselves.
      # The rows are sorted by time and the model predicts future flights, so test on the last 10%.
      holdout: 0.1
      holdout_rows: last

  train:
    operator: train
    with:
      data: ${steps.split.train}
      model:
        trees: {rounds: 100, leaves: 31, learning_rate: 0.1, min_leaf_rows: 20, feature_fraction: 1, row_fraction: 1}

  evaluate:
    operator: evaluate
    with: {data: "${steps.split.test}", model: "${steps.train.model}"}

  export:
    operator: export
    with: {model: "${steps.train.model}", name: flights-trees}
