apiVersion: weir/v1
kind: Workflow
name: edition-1
seed: 7
inputs:
  days: {type: file, default: ../data/days}
  dirty: {type: file, default: ../data/dirty.csv}
  int96: {type: file, default: ../data/int96.parquet}
  later: {type: file, default: ../data/later.csv}
  lists: {type: file, default: ../data/lists.jsonl}
  sparse: {type: file, default: ../data/sparse.libsvm}
  trips: {type: file, default: ../data/trips.csv}
  types: {type: file, default: ../data/types.parquet}
steps:
  spellings:
    operator: split
    with:
      data: ${inputs.trips}
      label: click
      categories: [city, hour(day), weekday(day), each(genres), "bin(distance, 100)", city * month(day), "hash(user, 4)", log(seconds)]
      missing: mean
      missing_indicator: true
      holdout: 0.25
  file-order:
    operator: split
    with:
      data: ${inputs.days}
      label: price
      predict: number
      hold_out: last
      holdout: 0.25
  test-files:
    operator: split
    with:
      data: ${inputs.days}
      label: price
      threshold: 4
      test: ${inputs.later}
      normalize: together
  markers:
    operator: split
    with:
      data: ${inputs.dirty}
      label: label
      categories: [product]
      missing: mean
      bad_records: 20
      normalize: none
  parquet:
    operator: split
    with:
      data: ${inputs.types}
      label: label
      categories: [half, id, code, hour(at), each(tags)]
  int96:
    operator: split
    with:
      data: ${inputs.int96}
      label: label
      categories: [at]
  libsvm:
    operator: split
    with:
      data: ${inputs.sparse}
      label: label
  lists:
    operator: split
    with:
      data: ${inputs.lists}
      label: label
      categories: [each(tags), note]
      ignore: [item, history, ratings]
