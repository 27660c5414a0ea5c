# Requests few resources, and consumes as much as it can until it is canceled.
apiVersion: weir/v1
kind: Workflow
name: hog

inputs:
  script: {type: string}

steps:
  hog:
    operator: command
    with: {command: [sh, -c, "${inputs.script}"]}
    resources: {cpu: 0.1, memory: 256MiB}
