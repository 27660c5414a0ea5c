# Five training steps on 50 records.
apiVersion: weir/v1
kind: Workflow
name: large
inputs:
  data: {type: file}
steps:
  split: {operator: split, with: {data: "${inputs.data}", label: label, holdout: 0.2}}
  train:
    operator: train
    resources: {cpu: 0.25, memory: 3GiB}
    with:
      data: ${steps.split.train}
      model: {class: "net:Large"}
      optimizer: {name: sgd, learning_rate: 0.001}
      batch: 4
      epochs: 1
      replicas: 2
      workers: 2
      servers: 1
