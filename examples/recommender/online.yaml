# Continues the first ranker on the records that the deployment labels, until 'weir run end'.
apiVersion: weir/v1
kind: Workflow
name: online-ranker
seed: 1

steps:
  split:
    operator: split
    with:
      data: deployment:ranker
      follow: true
      label: click
      classes: ["0", "1"]
      categories: [user, item]

  train:
    operator: train
    with:
      data: ${steps.split.train}
      from: ranker@1
      optimizer_state: false
      model: {factors: 8}
      optimizer: {name: adagrad, learning_rate: 0.2}
      replicas: 2
      batch: 64
    resources: {cpu: 0.1, memory: 256MiB}
