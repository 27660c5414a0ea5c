apiVersion: weir/v1
kind: Workflow
name: frameworks
inputs:
  framework: {type: string}
steps:
  fit:
    operator: command
    restarts: 0
    resources: {cpu: 0.5}
    with:
      command: [python3, frameworks.py, "${inputs.framework}"]
      reproducible: true
      environment: {WEIR_CHECKPOINT_EVERY: "10"}
      files: {files: .}
