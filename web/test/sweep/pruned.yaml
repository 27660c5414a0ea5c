apiVersion: weir/v1
kind: Workflow
name: pruned

steps:
  trial: # The loss is the value itself, so the second trial is pruned.
    each: { loss: [2, 3, 1] }
    at_most: 1
    search: { prune: { metric: lowest loss } }
    best: lowest loss
    operator: command
    with: { command: [sh, -c, 'echo "{\"loss\": ${each.loss}}" | tee $WEIR_METRICS > $WEIR_OUTPUTS'] }
