# Checks that ddp.py ends with the same weights when its ranks and agents are killed or paused:
#
#   weir drill run examples/drills/ddp.yaml --local
apiVersion: weir/v1
kind: Drill
workflow: ../ddp/ddp.yaml
with: {processes: 3, steps: 1500}
set: {train.resources.cpu: 0.25}
nodes: 2

faults:
  - {at: command/0@saving:2}
  - {at: command/1@4, kind: stop, for: 2s}
random: {faults: 2, kinds: [kill, stop], roles: [command, agent]}
