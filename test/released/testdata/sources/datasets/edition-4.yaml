apiVersion: weir/v1
kind: Workflow
name: edition-4
seed: 7
inputs:
  trips: {type: file, default: ../data/trips.csv}
steps:
  elapsed:
    operator: split
    with:
      data: ${inputs.trips}
      label: click
      categories: [elapsed(day)]
      ignore: [city, genres, user]
      missing: mean
