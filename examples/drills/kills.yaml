# Kills parameter servers and workers at seeded random points. With two copies per partition, no update may be lost.
#   weir drill run examples/drills/kills.yaml --seed 7
apiVersion: weir/v1
kind: Drill
workflow: ../digits/digits.yaml # Replace with your workflow, and "with" below with its inputs.
with: {epochs: 600} # Long enough for all faults: each waits until the job has recovered from the previous one.
set: {train.copies: 2}
random: {faults: 10}
