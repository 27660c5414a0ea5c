# The store refuses parts of checkpoints for a while, and loses one. Training goes on, and goes back to a checkpoint that is whole.
apiVersion: weir/v1
kind: Drill
workflow: ../digits/digits.yaml
with: {epochs: 800}
set: {train.copies: 1}
faults:
  - {at: "ps/0@chunk-written:200", kind: refuse, for: 2s}
  - {at: "ps/1@chunk-written:5000", kind: lose}
  - {at: "ps/1@published:5400"}
