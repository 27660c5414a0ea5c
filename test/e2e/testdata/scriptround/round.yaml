# One round of TestPythonLongLivedClusterStaysLevel. Each round has its own name, and thus its own weights.
apiVersion: weir/v1
kind: Workflow
name: script-round

inputs:
  name: {type: string}

steps:
  train:
    operator: command
    with:
      command: [python3, train.py, "${inputs.name}"]
      reproducible: true
      environment: {WEIR_CHECKPOINT_EVERY: "4"}
      files: {files: .}

  export:
    operator: export
    with: {model: "${steps.train.files}", path: model.pt, class: "net:Net", name: "${inputs.name}"}
