apiVersion: weir/v1
kind: Workflow
name: catalog
seed: 7
inputs:
  name: {type: string}
  data: {type: file, default: ../data/trips.csv}
steps:
  split:
    operator: split
    with:
      data: ${inputs.data}
      categories: [user, city]
      ignore: [age, distance, day, genres, seconds, click]
  train:
    operator: train
    with:
      data: ${steps.split.train}
      catalog: {by: user, repeats: true}
      model: {factors: 2}
      optimizer: {name: adam, rate: 0.05}
      batch: 8
      epochs: 3
      replicas: 1
      workers: 1
      servers: 1
    resources: {cpu: 0.25}
  export: {operator: export, with: {model: "${steps.train.model}", name: "${inputs.name}"}}
  deploy: {operator: deploy, with: {model: "${steps.export.model}", name: "${inputs.name}"}}
