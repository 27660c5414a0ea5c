# The last step fails until its MODE setting is changed.
apiVersion: weir/v1
kind: Workflow
name: setting

steps:
  prepare:
    operator: command
    with: {command: [sh, -c, 'echo "{\"table\": \"users\"}" > "$WEIR_OUTPUTS"']}

  load:
    operator: command
    with:
      command: [sh, -c, 'echo "loading $1"; test "$MODE" = good || { echo "no such mode: $MODE" >&2; exit 7; }', sh, "${steps.prepare.table}"]
      environment: {MODE: bad} # load.environment.MODE
