# Tune an unchanged Trainer script, and deploy its best trial. The nodes' Python needs torch, transformers and accelerate.
#
#   weir submit examples/trainer-sweep/trainer-sweep.yaml --watch
#   weir predict tickets "My parcel never came"
apiVersion: weir/v1
kind: Workflow
name: trainer-sweep
steps:
  trial:
    each: [0.000001, 0.0001]
    best: highest eval_accuracy
    operator: command
    resources: {memory: 2GiB}
    with:
      command: [python3, train.py, --learning-rate, "${each}"]
      reproducible: true
      files: {model: final}
  export:
    when: steps.trial.best.eval_accuracy > 0.8
    operator: export
    with: {model: "${steps.trial.best.model}", name: tickets}
  deploy:
    operator: deploy
    with: {model: "${steps.export.model}", memory: 1536MiB}
