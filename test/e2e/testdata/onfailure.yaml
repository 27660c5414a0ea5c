# Steps that fail, time out or are skipped, and steps that must run regardless.
apiVersion: weir/v1
kind: Workflow
name: night
on_failure: continue
steps:
  load: {operator: command, with: {command: [sh, -c, "echo rows > rows.txt; echo 'loss: too high' >&2; exit 1"]}}
  report: {operator: command, after: [load], with: {command: [echo, "this must not run"]}}
  cleanup: {operator: command, when: always, after: [load], with: {command: [echo, "the table is dropped"]}}
  hang:
    operator: command
    timeout: 20s # The shell must install its trap before this expires, even on a busy machine.
    grace: 1m
    with: {command: [sh, -c, "trap 'sleep 0.1; echo saved; exit 0' TERM; echo hanging; while :; do sleep 0.1; done"]}
  score: {operator: command, with: {command: [sh, -c, "ls; echo '{\"accuracy\": 0.9, \"loss\": NaN}' > \"$WEIR_OUTPUTS\""]}}
  good: {operator: command, when: steps.score.accuracy >= 0.8, with: {command: [echo, good]}}
  bad: {operator: command, when: steps.score.accuracy < 0.8, with: {command: [echo, bad]}}
  notify: {operator: command, after: [good, bad], with: {command: [echo, "one branch is enough"]}}
