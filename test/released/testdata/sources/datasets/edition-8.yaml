apiVersion: weir/v1
kind: Workflow
name: edition-8
seed: 7
inputs:
  day_0: {type: file, default: ../data/day_0}
steps:
  stated-format:
    operator: split
    with:
      data: ${inputs.day_0}
      read: {format: tsv}
      header: [label, x, kind]
      label: label
      categories: [kind]
