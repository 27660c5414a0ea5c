"""Compare reports with scikit-learn's results. Standard input is a JSON list of records with their reports."""

import json
import sys

import numpy as np
from sklearn import metrics
from sklearn.calibration import calibration_curve


def check(name, got, want):
    np.testing.assert_allclose(got, want, rtol=1e-10, atol=1e-12, err_msg=name)


def column(rows, key):
    return np.array([row[key] for row in rows])


def ndcg(y, scores, w, groups, k=10):
    members = [groups == g for g in np.unique(groups) if y[groups == g].any()]
    return np.average([metrics.ndcg_score([y[m]], [scores[m]], k=k) for m in members], weights=[w[m].mean() for m in members])


def metrics_of(task, y, p, w, groups, loss):
    want = {} if task == "multiclass" else {"ndcg": ndcg(y, p[:, -1], w, groups)}
    if task == "regression":
        functions = {"rmse": metrics.root_mean_squared_error, "mae": metrics.mean_absolute_error, "r2": metrics.r2_score}
        if loss["Metric"] == "pinball_loss":
            want["pinball_loss"] = metrics.mean_pinball_loss(y, p[:, 0], sample_weight=w, alpha=loss["Quantile"])
        elif loss["Metric"] == "poisson_deviance":
            functions["poisson_deviance"] = metrics.mean_poisson_deviance
        elif loss["Metric"] == "tweedie_deviance":
            want["tweedie_deviance"] = metrics.mean_tweedie_deviance(y, p[:, 0], sample_weight=w, power=loss["VariancePower"])
        return want | {name: f(y, p[:, 0], sample_weight=w) for name, f in functions.items()}
    scores = p if task == "multiclass" else p[:, 1]
    want["auc"] = metrics.roc_auc_score(y, scores, sample_weight=w, multi_class="ovr")
    want["average_precision"] = metrics.average_precision_score(y, scores, sample_weight=w)
    if task != "ranking":
        want["accuracy"] = metrics.accuracy_score(y, p.argmax(1), sample_weight=w)
        want["log_loss"] = metrics.log_loss(y, p, sample_weight=w)
        average = "binary" if task == "binary" else "macro"
        ratios = metrics.precision_recall_fscore_support(y, p.argmax(1), sample_weight=w, average=average, zero_division=0)
        want |= dict(zip(["precision", "recall", "f1"], ratios[:3], strict=True))
    return want


def check_metrics(got, want):
    assert got.keys() == want.keys(), (got, want)
    for name in want:
        check(name, got[name], want[name])


def check_curves(curves, y, scores, w):
    check("auc", curves["auc"], metrics.roc_auc_score(y, scores, sample_weight=w))
    check("average precision", curves["average_precision"], metrics.average_precision_score(y, scores, sample_weight=w))
    false_positives, recall, thresholds = (a[1:] for a in metrics.roc_curve(y, scores, sample_weight=w, drop_intermediate=False))
    precision = metrics.precision_recall_curve(y, scores, sample_weight=w)[0][-2::-1]
    points = curves["points"]
    kept = np.isin(thresholds, column(points, "threshold"))
    assert kept[0]
    assert kept[-1]
    assert kept.all() or 100 < len(points) <= 200 < len(kept)
    for name, want in {"false_positive_rate": false_positives, "recall": recall, "precision": precision}.items():
        check(name, column(points, name), want[kept])


def check_calibration(bins, y, scores, w):
    if (w == 1).all() and len(np.unique(scores)) == len(scores):
        observed, predicted = calibration_curve(y, scores, n_bins=20, strategy="quantile")
    else:  # scikit-learn has no weights here, and its bins can end within equal scores.
        members = np.split(np.argsort(scores, kind="stable"), np.cumsum(column(bins, "records"))[:-1])
        observed, predicted = ([np.average(x[m], weights=w[m]) for m in members] for x in (y, scores))
    check("observed", column(bins, "observed"), observed)
    check("predicted", column(bins, "predicted"), predicted)


def check_residuals(got, residuals, w):
    check("mean", got["mean"], np.average(residuals, weights=w))
    check("deviation", got["deviation"], np.sqrt(np.cov(residuals, aweights=w, ddof=0)))
    want = np.quantile(residuals, column(got["quantiles"], "level"), weights=w, method="inverted_cdf")
    check("quantiles", column(got["quantiles"], "value"), want)
    check("histogram", column(got["histogram"], "count").sum(), w.sum())


def check_thresholds(got, y, scores, w):
    precision, recall, _ = metrics.precision_recall_curve(y, scores, sample_weight=w)
    check("best f1", metrics.f1_score(y, scores >= got["f1"], sample_weight=w), np.max(2 * precision * recall / (precision + recall)))
    check("best recall", metrics.recall_score(y, scores >= got["precision >= 0.7"], sample_weight=w), recall[precision >= 0.7].max())
    check("best precision", metrics.precision_score(y, scores >= got["recall >= 0.9"], sample_weight=w), precision[recall >= 0.9].max())


def check_case(case):
    y, p, w, groups = (np.array(case[key]) for key in ("Labels", "Predictions", "Weights", "Groups"))
    report, task = case["Report"], case["Report"]["task"]
    y = y if task == "regression" else y.astype(int)
    constant = [np.average(y, weights=w)] if task == "regression" else np.bincount(y, w) / w.sum()
    loss = case["Loss"]
    if loss["Metric"] == "pinball_loss":
        constant = [
            min(np.unique(y), key=lambda c: metrics.mean_pinball_loss(y, np.full(len(y), c), sample_weight=w, alpha=loss["Quantile"]))
        ]
    check_metrics(report["metrics"], metrics_of(task, y, p, w, groups, loss))
    check_metrics(report["baseline"]["metrics"], metrics_of(task, y, np.tile(constant, (len(y), 1)), w, groups, loss))
    assert case["NDCG"] or task == "multiclass"
    for k, got in case["NDCG"].items():
        check(f"ndcg@{k}", got, ndcg(y, p[:, -1], w, groups, int(k)))
    if task == "regression":
        check_residuals(report["residuals"], y - p[:, 0], w)
        check("worst", column(report["worst"], "record"), np.argsort(-abs(y - p[:, 0]), kind="stable")[:20])
        return
    assert len(report["curves"]) == (p.shape[1] if task == "multiclass" else 1)
    for curves in report["curves"]:
        c = int(curves["class"])
        check_curves(curves, y == c, p[:, c], w)
        if task != "ranking":
            check_calibration(curves["calibration"], y == c, p[:, c], w)
    if task != "ranking":
        check("confusion", report["confusion"]["counts"], metrics.confusion_matrix(y, p.argmax(1), sample_weight=w))
        want = metrics.precision_recall_fscore_support(y, p.argmax(1), sample_weight=w, zero_division=0)
        check("classes", [column(report["classes"], key) for key in ("precision", "recall", "f1", "support")], want)
    if task == "binary":
        check_thresholds(case["Thresholds"], y, p[:, 1], w)


for case in json.load(sys.stdin):
    print(case["Name"], flush=True)
    check_case(case)
