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
      ignore: [weir_time, weir_version, weir_answer, weir_prediction, weir_probability_0, weir_probability_1]

  train:
    operator: train
    with:
      data: ${steps.split.train}
      from: ranker@1
      optimizer_state: false
      model: {factors: 8}
      optimizer: {name: adagrad, learning_rate: 0.2}
      batch: 128
    resources: {cpu: 0.1, memory: 256MiB}
