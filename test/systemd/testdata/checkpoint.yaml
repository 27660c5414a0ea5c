apiVersion: weir/v1
kind: Workflow
name: checkpoint
steps:
  s:
    operator: command
    restarts: 3
    grace: 60s
    with:
      code: none
      command:
        - python3
        - -uc
        - |
          import signal, subprocess, time
          signals = []
          signal.signal(signal.SIGTERM, lambda *_: signals.append(1))
          print("waiting")
          while not signals:
              time.sleep(0.1)
          print("saved with status", subprocess.call(["sleep", "6"]), "after", len(signals), "SIGTERM")
          raise SystemExit(143)
