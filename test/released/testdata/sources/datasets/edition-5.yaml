apiVersion: weir/v1
kind: Workflow
name: edition-5
seed: 7
inputs:
  notes: {type: file, default: ../data/notes.csv}
  trips: {type: file, default: ../data/trips.csv}
steps:
  refit:
    operator: split
    with:
      data: ${inputs.trips}
      label: click
      ignore: [city, day, genres, user]
      missing: mean
      all: true
      validation: 0.2
      downsample: {"0": 0.4}
  unlabeled:
    operator: split
    with:
      data: ${inputs.notes}
      text: [message]
      unlabeled: true
