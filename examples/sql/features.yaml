# yaml-language-server: $schema=../../workflow/workflow.schema.json
#
# Computes features with DuckDB from the rides of the tips example, and trains trees on them. It needs Python 3.11 and uv.
#
#   weir submit examples/sql/features.yaml --watch
#   weir run fetch last features.table features.parquet
apiVersion: weir/v1
kind: Workflow
name: sql-features

inputs:
  rides: {type: file, default: ../tips/rides.csv.gz}
  zones: {type: file, default: ../tips/zones.csv}

steps:
  features: # The window ends before each ride, so no feature uses its tip or a later one.
    operator: sql
    with:
      engine: duckdb
      tables: {rides: "${inputs.rides}", zones: "${inputs.zones}"}
      query: |
        SELECT tip > 0 AS tipped, price, payment, borough, hour("at") AS hour,
               count(*) OVER week AS zone_rides_7d,
               median(tip) OVER week AS zone_median_tip_7d
        FROM rides LEFT JOIN zones USING (zone)
        WHERE tip IS NOT NULL
        WINDOW week AS (PARTITION BY zone ORDER BY "at" RANGE BETWEEN INTERVAL 7 DAYS PRECEDING AND CURRENT ROW EXCLUDE GROUP)
        ORDER BY "at", id

  split:
    operator: split
    with: {data: "${steps.features.table}", label: tipped, categories: [payment, borough], missing: keep, holdout_rows: last}

  train:
    operator: train
    with: {data: "${steps.split.train}", model: {trees: {rounds: 50}}}

  evaluate:
    operator: evaluate
    with: {data: "${steps.split.test}", model: "${steps.train.model}"}
