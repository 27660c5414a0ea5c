# Servers and workers die, at moments that the seed draws. With two copies of each partition nothing may be lost.
#   weir drill run examples/drills/kills.yaml --seed 7
apiVersion: weir/v1
kind: Drill
workflow: ../digits/digits.yaml # Yours.
with: {epochs: 600} # Long enough for all faults: the next one waits until the training has recovered.
set: {train.copies: 2}
random: {faults: 10}
