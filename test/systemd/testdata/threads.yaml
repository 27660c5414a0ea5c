apiVersion: weir/v1
kind: Workflow
name: threads
steps:
  s:
    operator: command
    with:
      code: none
      command:
        - python3
        - -uc
        - |
          import threading
          threading.stack_size(65536)
          never = threading.Event()
          try:
              for _ in range(1000):
                  threading.Thread(target=never.wait, daemon=True).start()
          except RuntimeError:
              print("refused after", threading.active_count(), "threads")
          never.wait()
