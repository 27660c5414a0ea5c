# Both copies of each partition die at once. Then the training goes back to its last checkpoint, and ends in the same model.
apiVersion: weir/v1
kind: Drill
workflow: ../digits/digits.yaml
with: {epochs: 200}
set: {train.copies: 2, train.checkpoint_every: 100}
faults:
  - {at: "ps/0@published:1000"} # Faults of one version fall together.
  - {at: "ps/1@published:1000"}
