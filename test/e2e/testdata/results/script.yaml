apiVersion: weir/v1
kind: Workflow
name: script
inputs:
  size: {type: integer, default: 3}
  mistake: {type: string, default: none}
steps:
  fit:
    operator: command
    restarts: 0
    with:
      command: [python3, script.py, "${inputs.size}"]
      reproducible: true
      environment: {WEIR_CHECKPOINT_EVERY: "10", MISTAKE: "${inputs.mistake}"}
      files: {best: best.pt, out: out}
outputs: {model: "${steps.fit.best}"}
