# Kills and pauses the processes of a model-parallel job with several replicas and two copies per partition.
#   weir drill run examples/drills/shards.yaml --local --seed 7
apiVersion: weir/v1
kind: Drill
workflow: ../digits/digits.yaml
with: {epochs: 150}
set:
  train.model_parallel: {split: pipeline, shards: 2}
  train.replicas: 3
  train.servers: 3
  train.copies: 2
nodes: 2
random: {faults: 10, kinds: [kill, kill, stop], roles: [ps, ps, worker], for: 300ms}
