# yaml-language-server: $schema=../../workflow/workflow.schema.json
#
# Retrains a model that predicts returned orders every night, and releases it once a user approves. See README.md.
apiVersion: weir/v1
kind: Workflow
name: nightly

start: [{cron: "0 3 * * *", zone: Europe/Berlin}]
catch_up: latest # After an outage, train only on the newest interval.
deadline: 20h # Includes the wait for approval, so that a run never delays the next night's.
notify:
  - {to: ml-team, events: [failure, approval, success]}

steps:
  ingest: # Stands in for a query to a warehouse: synthetic orders that depend only on the interval.
    operator: command
    cache: true
    with:
      code: none
      files: {orders: orders.csv}
      command:
        - python3
        - -c
        - |
          import csv, math, random, sys
          from datetime import datetime, timezone

          start, end = (datetime.fromisoformat(t.replace("Z", "+00:00")).timestamp() for t in sys.argv[1:])
          rng, seen = random.Random(start), {}
          with open("orders.csv", "w", newline="") as file:
              rows = csv.writer(file)
              rows.writerow(["id", "at", "customer", "category", "amount", "returned"])
              for n, at in enumerate(sorted(rng.randrange(int(start), int(end)) for _ in range(4000))):
                  customer, category = rng.randrange(1500), rng.choice(["books", "clothes", "shoes", "toys"])
                  amount = round(rng.lognormvariate(3.5, 0.6), 2)
                  risk = -3 + 1.5 * (category in ("clothes", "shoes")) + 0.5 * seen.get(customer, 0) + amount / 80
                  seen[customer] = seen.get(customer, 0) + 1
                  time = datetime.fromtimestamp(at, timezone.utc).isoformat()
                  rows.writerow([n, time, customer, category, amount, int(rng.random() < 1 / (1 + math.exp(-risk)))])
        - ${run.interval_start}
        - ${run.interval_end}

  check: # Bad data fails the run here, and the notification names the line and the value.
    operator: check
    with:
      data: ${steps.ingest.orders}
      expect: [count() >= 1000, unique(id), amount in 0..10000, "returned in [0, 1]"]

  features: # Each window ends before the order, so no feature uses the future.
    operator: sql
    after: [check]
    with:
      tables: {orders: "${steps.ingest.orders}"}
      parameters: {start: "${run.interval_start}", end: "${run.interval_end}"}
      query: |
        SELECT category, amount, returned,
               count(*) OVER earlier AS earlier_orders,
               coalesce(sum(amount) OVER earlier, 0.0) AS earlier_amount
        FROM orders
        WHERE at >= :start AND at < :end
        WINDOW earlier AS (PARTITION BY customer ORDER BY at, id ROWS BETWEEN UNBOUNDED PRECEDING AND 1 PRECEDING)
        ORDER BY at, id

  split: # The search uses the validation set, and the comparison the latest orders.
    operator: split
    with: {data: "${steps.features.table}", label: returned, categories: [category], validation: 0.15, holdout_rows: last}

  search:
    each: {learning_rate: log(0.02..0.5), leaves: 4..16}
    search: {sampler: tpe, samples: 12}
    at_most: 2
    best: lowest evaluate.log_loss
    steps:
      train:
        operator: train
        with:
          data: ${steps.split.train}
          model: {trees: {rounds: 40, leaves: "${each.leaves}", learning_rate: "${each.learning_rate}"}}
          workers: 1
          servers: 1
      evaluate:
        operator: evaluate
        with: {data: "${steps.split.validation}", model: "${steps.train.model}"}

  compare: # Passes unless the model may be worse than the champion by more than 0.03, and on the first night.
    operator: compare
    with:
      data: ${steps.split.test}
      model: ${steps.search.best.train.model}
      against: returns@champion or none
      tolerance: 0.03

  review: # If it is skipped or rejected, no later step runs.
    operator: approve
    when: steps.compare.better and not run.backfill
    timeout: 12h
    with:
      message: Release the model of ${run.date}? Its ${steps.compare.metric} is ${steps.compare.score} on ${steps.compare.records} orders.

  export:
    operator: export
    after: [review]
    with: {model: "${steps.search.best.train.model}", name: returns}

  canary: # Fails if the candidate is rolled back. The first version has nothing to replace, and serves at once.
    operator: deploy
    timeout: 2h
    with:
      model: ${steps.export.model}
      canary: {steps: [0.2, 0.5], pause: 2s, requests: 10, max_latency_ratio: 0, latency: 1s}
      await_decision: true

  promote:
    operator: alias
    after: [canary]
    with: {model: "${steps.export.model}", alias: champion}
