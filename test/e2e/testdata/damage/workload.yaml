apiVersion: weir/v1
kind: Workflow
name: workload
inputs: {data: {type: file, default: points@1}}
steps:
  split: {operator: split, with: {data: "${inputs.data}", label: y, predict: number}}
  train:
    operator: train
    with: {data: "${steps.split.train}", optimizer: {name: sgd, learning_rate: 0.5}, epochs: 1, batch: 8192, replicas: 1, checkpoint_every: 50}
  evaluate: {operator: evaluate, with: {data: "${steps.split.test}", model: "${steps.train.model}"}}
  export: {operator: export, with: {model: "${steps.train.model}", name: line}}
  copy:
    operator: command
    retries: 0
    with:
      command: [sh, -c, 'cksum <"$0" | tee sum "$WEIR_CHECKPOINTS/state"; printf "{\"sum\": \"%s\"}" "$(cat sum)" >"$WEIR_OUTPUTS"', "${inputs.data}"]
      files: {file: sum}
outputs:
  digest: ${steps.train.digest}
  rmse: ${steps.evaluate.rmse}
  sum: ${steps.copy.sum}
