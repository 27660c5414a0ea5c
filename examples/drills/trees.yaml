# Kills parameter servers and workers of a job that trains trees. The trees must not change.
#   weir drill run examples/drills/trees.yaml --seed 7
apiVersion: weir/v1
kind: Drill
workflow: ../tips/trees.yaml
# Early stopping is delayed, because each fault waits until the job has recovered from the previous one.
set: {train.workers: 2, train.copies: 2, train.patience: 5000, train.model.trees.rounds: 5000}
random: {faults: 10}
