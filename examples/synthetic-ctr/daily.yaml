# yaml-language-server: $schema=../../workflow/workflow.schema.json
#
# A nightly training loop for click logs. Each night continues the champion with the records that it has not learned, and
# releases the result if it passes a comparison and a canary. docs/guides/retraining.md walks through it.
#
#   cd examples/synthetic-ctr
#   mkdir -p logs/day=2026-03-01
#   weir data synth logs/day=2026-03-01/part-0.csv --records 100000
#   weir submit daily.yaml --watch
#   weir schedule add daily.yaml
apiVersion: weir/v1
kind: Workflow
name: daily-clicks
seed: 1
start: [{cron: "0 3 * * *"}]
# notify: [{to: oncall}] # A night that cannot decide fails, so someone must hear of it.

inputs:
  # A directory with a partition day=YYYY-MM-DD for each day. Partitions may be added, compacted, corrected and deleted.
  logs: {type: file, default: logs}

steps:
  split:
    operator: split
    with:
      data: ${inputs.logs}
      label: click
      categories: [user, item, hour, place]
      ignore: [day]
      holdout: 0.1
      downsample: {"0": 0.25} # Train on a quarter of the records without a click. Weights keep the model calibrated.

  train:
    operator: train
    with:
      data: ${steps.split.train}
      from: clicks@champion or none
      model: {factors: 8} # Must be the same every night.
      optimizer: {name: adagrad, learning_rate: 0.1}
      epochs: 1
      batch: 64
    resources: {cpu: 0.25, memory: 256MiB}

  evaluate:
    operator: evaluate
    with: {data: "${steps.split.test}", model: "${steps.train.model}"}

  compare:
    operator: compare
    with:
      data: ${steps.split.test}
      model: ${steps.train.model}
      against: clicks@champion or none
      tolerance: 0.005 # A fresher model wins unless its log loss may be worse by this much.
      calibration: 0.1

  export:
    operator: export
    when: steps.compare.better
    with: {model: "${steps.train.model}", name: clicks}

  deploy:
    operator: deploy
    with:
      model: ${steps.export.model}
      canary: {steps: [0.1, 0.5], pause: 1h, window: 30m, calibration: 0.1}
      await_decision: true

  # The champion is the version that serves, so the next night never continues one that the canary has rejected.
  crown:
    operator: alias
    after: [deploy]
    with: {model: "${steps.export.model}", alias: champion}
