# Fine-tunes DistilGPT2 with the Hugging Face Trainer as a gang. Kill one of its processes: the digest stays the same.
apiVersion: weir/v1
kind: Workflow
name: finetune-gpt

inputs:
  processes: {type: integer, default: 2}
  steps: {type: integer, default: 30}

steps:
  train:
    operator: command
    python: {requirements: requirements.txt} # Add preinstalled: [torch] to use the nodes' PyTorch.
    resources: {cpu: 1, memory: 2GiB} # Add gpus: 1 for one GPU per process.
    with:
      command: [python3, finetune.py, --steps, "${inputs.steps}"]
      processes: ${inputs.processes}
      checkpoints: shared
      files: {model: model}

outputs:
  sample: ${steps.train.sample}
  digest: ${steps.train.digest}
