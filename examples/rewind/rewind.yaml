# One of 2,000 synthetic rides has the duration -1, so training fails at step 122. A fork finishes the job without that record.
#
#   weir submit examples/rewind/rewind.yaml --watch     # fails, and names the record and the fork that skips it
#   weir run records                                    # ranks the records of the failed step
#   weir run fork 1 --at 121 --skip-records 1080 --publish --watch
#
# See docs/guides/rewind.md.
apiVersion: weir/v1
kind: Workflow
name: rewind
seed: 1
inputs:
  data: {type: file, default: rides.csv}
steps:
  split:
    operator: split
    with: {data: "${inputs.data}", label: fare, predict: number, normalize: none}
  train:
    operator: train
    with:
      data: ${steps.split.train}
      model: {class: "model:Fare"}
      optimizer: {name: adam, learning_rate: 0.05}
      replicas: 2
      batch: 4
      epochs: 3
      checkpoint_every: 20
  evaluate:
    operator: evaluate
    with: {data: "${steps.split.test}", model: "${steps.train.model}"}
  export:
    operator: export
    with: {model: "${steps.train.model}", name: fares}
