apiVersion: weir/v1
kind: Workflow
name: debugged
inputs:
  data: {type: file}
steps:
  first:
    operator: command
    with:
      command: [sh, -c, "mkdir out && echo handed > out/a"]
      files: {out: out}
  second:
    operator: command
    secrets: [DEBUG_PASSWORD]
    restarts: 0
    with:
      command: [sh, fail.sh, "${inputs.data}", "${steps.first.out}"]
      environment: {GREETING: hello}
      value_files: {value.txt: value}
      processes: 1
  third:
    operator: command
    after: [second]
    with: {command: ["true"]}
