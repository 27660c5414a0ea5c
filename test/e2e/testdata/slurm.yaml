apiVersion: weir/v1
kind: Workflow
name: words
steps:
  first:
    operator: command
    restarts: 2
    with:
      # It saves a checkpoint and kills itself, and then resumes from the checkpoint.
      command:
        - sh
        - -c
        - |
          if [ -e "$WEIR_CHECKPOINTS/done" ]; then
            echo "resuming from $(cat "$WEIR_CHECKPOINTS/done")"
            echo hello > word
            exit
          fi
          echo 1 > "$WEIR_CHECKPOINTS/.done" && mv "$WEIR_CHECKPOINTS/.done" "$WEIR_CHECKPOINTS/done"
          kill -9 $$
      files: {word: word}
  second:
    operator: command
    with:
      command: [sh, -c, 'printf ''{"word": "%s"}'' "$(cat "$0")" > "$WEIR_OUTPUTS"', "${steps.first.word}"]
