# yaml-language-server: $schema=../../workflow/workflow.schema.json
#
# Predicts whether a passenger tips, with gradient-boosted trees and early stopping.
#
#   weir submit examples/tips/trees.yaml --watch
#   weir model show tip-trees
#   weir predict tip-trees "12.1,24.78,Z12,card,2025-05-02 17:58"
apiVersion: weir/v1
kind: Workflow
name: tip-trees

inputs:
  rides: {type: file, default: rides.csv.gz}

steps:
  known:
    operator: transform
    with: {data: "${inputs.rides}", where: not missing(tip), to: rides.parquet}

  split:
    operator: split
    with:
      data: ${steps.known.table}
      label: tip
      threshold: 0.01 # The classes are no tip and any tip.
      categories: [zone, payment, hour(at)]
      ignore: [id]
      missing: keep # Trees learn on which side of each split missing numbers belong.
      validation: 0.1

  train:
    operator: train
    with:
      data: ${steps.split.train}
      validation: ${steps.split.validation} # Training stops after 50 rounds without improvement.
      model: {trees: {}}

  evaluate:
    operator: evaluate
    with: {data: "${steps.split.test}", model: "${steps.train.model}"}

  export:
    operator: export
    with: {model: "${steps.train.model}", name: tip-trees}

  deploy:
    operator: deploy
    with: {model: "${steps.export.model}", name: tip-trees}
