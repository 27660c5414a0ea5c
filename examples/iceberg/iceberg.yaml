# yaml-language-server: $schema=../../workflow/workflow.schema.json
# Trains on one snapshot of an Apache Iceberg table. See README.md.
apiVersion: weir/v1
kind: Workflow
name: iceberg
python: {requirements: requirements.txt}

inputs:
  catalog: {type: string, default: "http://localhost:8181", description: URI of the catalog.}
  table: {type: string, default: shop.customers}
  snapshot: {type: string, default: current, description: Id of the snapshot to read.}
  region: {type: string, default: us-east-1}
  endpoint: {type: string, default: "", description: URL of an S3 server other than Amazon's.}

x-environment: &environment
  PYICEBERG_CATALOG__DEFAULT__URI: ${inputs.catalog}
  PYICEBERG_CATALOG__DEFAULT__S3__REGION: ${inputs.region}
  PYICEBERG_CATALOG__DEFAULT__S3__ENDPOINT: ${inputs.endpoint}
  AWS_EC2_METADATA_DISABLED: "true" # Use only the team's keys, never the node's role.

steps:
  pin:
    operator: command
    secrets: [AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY]
    cache: false # Each run asks the catalog for the current snapshot.
    retries: 3
    resources: {memory: 512MiB}
    with:
      command: [python3, pin.py, "${inputs.table}", "${inputs.snapshot}"]
      environment: *environment

  export:
    operator: command
    secrets: [AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY]
    cache: true # A snapshot never changes, and its id is part of the cache key.
    retries: 3
    resources: {memory: 1GiB}
    with:
      command: [python3, export.py, "${inputs.table}", "${steps.pin.snapshot}"]
      environment: *environment
      files: {table: table.parquet}

  split:
    operator: split
    with: {data: "${steps.export.table}", label: churned, categories: [plan], ignore: [id]}

  train:
    operator: train
    with: {data: "${steps.split.train}", optimizer: {name: adagrad, learning_rate: 0.5}, batch: 32, epochs: 5}
