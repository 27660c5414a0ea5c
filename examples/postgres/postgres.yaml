# yaml-language-server: $schema=../../workflow/workflow.schema.json
# Trains on the result of a PostgreSQL query, and writes predictions back to the database. See README.md.
apiVersion: weir/v1
kind: Workflow
name: postgres
python: {requirements: requirements.txt}

inputs:
  database: {type: string, default: "postgresql://weir@localhost/shop", description: Connection URL without the password.}

steps:
  export:
    operator: command
    secrets: [PGPASSWORD]
    cache: false # The cache key cannot cover the content of a database.
    retries: 3
    resources: {memory: 512MiB}
    with:
      command: [python3, export.py, "${inputs.database}", query.sql]
      files: {table: table.parquet}

  split:
    operator: split
    with: {data: "${steps.export.table}", label: churned, categories: [plan], ignore: [id, note, signed_up]}

  train:
    operator: train
    with: {data: "${steps.split.train}", optimizer: {name: adagrad, learning_rate: 0.5}, batch: 32, epochs: 5}

  predict:
    operator: predict
    with: {data: "${steps.export.table}", model: "${steps.train.model}", columns: [id], to: predictions.parquet}

  load:
    operator: command
    secrets: [PGPASSWORD]
    retries: 3 # Every attempt replaces the rows of this run.
    resources: {memory: 512MiB}
    with:
      command: [python3, load.py, "${inputs.database}", "${run.id}", "${steps.export.table}", "${steps.predict.table}"]
