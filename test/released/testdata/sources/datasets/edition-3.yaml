apiVersion: weir/v1
kind: Workflow
name: edition-3
seed: 7
inputs:
  clock: {type: file, default: ../data/clock.xlsx}
  lists: {type: file, default: ../data/lists.jsonl}
  notes: {type: file, default: ../data/notes.csv}
  partitions: {type: file, default: ../data/partitions}
  report: {type: file, default: ../data/report.csv}
  spark: {type: file, default: ../data/spark}
  trips: {type: file, default: ../data/trips.csv}
steps:
  stratified:
    operator: split
    with:
      data: ${inputs.trips}
      label: click
      ignore: [city, day, genres, user]
      missing: mean
      stratify: true
      validation: 0.2
      normalize: robust
  stratified-number:
    operator: split
    with:
      data: ${inputs.trips}
      label: seconds
      predict: number
      ignore: [city, day, genres, user]
      missing: mean
      stratify: true
  folds:
    operator: split
    with:
      data: ${inputs.trips}
      label: click
      ignore: [city, day, genres, user]
      missing: mean
      folds: 3
      fold: 2
  groups:
    operator: split
    with:
      data: ${inputs.trips}
      label: click
      ignore: [city, day, genres]
      missing: mean
      group: user
      holdout: 0.3
      weight: seconds
  within-groups:
    operator: split
    with:
      data: ${inputs.trips}
      label: click
      ignore: [city, day, genres]
      missing: mean
      group: user
      group_split: within
      holdout_rows: last
      holdout: 0.3
  downsampled:
    operator: split
    with:
      data: ${inputs.trips}
      label: click
      ignore: [city, day, genres, user]
      missing: mean
      downsample: {"0": 0.4}
      validation: 0.2
  downsampled-strata:
    operator: split
    with:
      data: ${inputs.trips}
      label: click
      ignore: [city, day, genres, user]
      missing: mean
      downsample: {"0": 0.4}
      stratify: true
      weight: "click == 1 ? 5 : 1"
  several-labels:
    operator: split
    with:
      data: ${inputs.trips}
      label: [click, seconds]
      predict: {seconds: number}
      ignore: [city, day, genres, user]
      missing: mean
  kept-missing:
    operator: split
    with:
      data: ${inputs.trips}
      label: click
      categories: [exact(city)]
      ignore: [day, genres, user]
      missing: keep
  pooling:
    operator: split
    with:
      data: ${inputs.lists}
      label: label
      categories: [item, sum(each(tags)), "mean(each(history), ratings) as item", words(note)]
  raw-text:
    operator: split
    with:
      data: ${inputs.notes}
      label: label
      text: [message]
  sniffed:
    operator: split
    with:
      data: ${inputs.report}
      label: label
      categories: [shop]
  partitions:
    operator: split
    with:
      data: ${inputs.partitions}
      label: label
      categories: [date]
      missing: mean
  excel:
    operator: split
    with:
      data: ${inputs.clock}
      label: label
      categories: [clock]
  parquet-names:
    operator: split
    with:
      data: ${inputs.spark}
      label: label
      holdout: 0.5
      holdout_rows: last
      normalize: none
