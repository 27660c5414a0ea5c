# Everything that can happen to a training, for as long as --time says.
#   weir drill run examples/drills/soak.yaml --local --seed 1 --time 3m
apiVersion: weir/v1
kind: Drill
workflow: ../digits/digits.yaml
with: {epochs: 400}
set: {train.copies: 2, train.servers: 3, train.restarts: 1000}
nodes: 2
random:
  faults: 20
  kinds: [kill, stop, delay, partition, slow, loss]
  roles: [ps, ps, worker, worker, coordinator, agent]
  for: 2s
expect: {next_step: 5s} # A leader or a node may die together with a process, and its successor takes one to two seconds.
