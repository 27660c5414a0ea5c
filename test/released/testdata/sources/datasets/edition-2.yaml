apiVersion: weir/v1
kind: Workflow
name: edition-2
seed: 7
inputs:
  loose: {type: file, default: ../data/loose.csv}
  no_header: {type: file, default: ../data/no-header.csv}
  trips: {type: file, default: ../data/trips.csv}
  wide: {type: file, default: ../data/wide.libsvm}
  windows_1252: {type: file, default: ../data/windows-1252.csv}
steps:
  validation:
    operator: split
    with:
      data: ${inputs.trips}
      label: click
      ignore: [city, day, genres, user]
      missing: mean
      validation: 0.2
  last-validation:
    operator: split
    with:
      data: ${inputs.trips}
      label: click
      ignore: [city, day, genres, user]
      missing: mean
      validation: 0.2
      hold_out: last
  loose-text:
    operator: split
    with:
      data: ${inputs.loose}
      label: label
      categories: [product]
  encoding:
    operator: split
    with:
      data: ${inputs.windows_1252}
      label: label
      categories: [city]
  zones:
    operator: split
    with:
      data: ${inputs.no_header}
      header: [x, at, label]
      label: label
      categories: [hour(at), day(at)]
      zone: Europe/Berlin
      missing_values: ["-999"]
      missing: mean
      bad_records: 4
  wide-indexes:
    operator: split
    with:
      data: ${inputs.wide}
      label: label
      categories: [each(features)]
