import sys

import mlflow

mlflow.set_experiment("fraud")
with mlflow.start_run(run_name=sys.argv[1]):
    mlflow.log_metric("auc", 0.8)
    mlflow.log_text("text", "notes.txt")
print([run.info.run_name for run in mlflow.search_runs(search_all_experiments=True, output_format="list")])
