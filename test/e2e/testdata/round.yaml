# One round of TestLongLivedClusterStaysLevel. Each round has its own name and learning rate, and thus its own model and files.
apiVersion: weir/v1
kind: Workflow
name: round

inputs:
  data: {type: file, default: ../../../examples/digits/digits.csv.gz}
  name: {type: string}
  learning_rate: {type: number}

steps:
  # Leaves a temporary file and a process behind, which the agent must clean up.
  untidy:
    operator: command
    with:
      command: [sh, -c, 'mktemp; echo "$0" > name.txt; sleep 3600 > /dev/null 2>&1 &', "${inputs.name}"]
      files: {name: name.txt}
    resources: {cpu: 0.1, memory: 64MiB}

  split:
    operator: split
    with: {data: "${inputs.data}", label: label}

  train:
    operator: train
    with:
      data: ${steps.split.train}
      optimizer: {name: sgd, learning_rate: "${inputs.learning_rate}"}
      epochs: 4
      batch: 32
      replicas: 2
      partitions: 2
      workers: 2
      servers: 2
      checkpoint_every: 20
    resources: {cpu: 0.1, memory: 256MiB}
    restarts: 20

  export:
    operator: export
    with: {model: "${steps.train.model}", name: "${inputs.name}"}
