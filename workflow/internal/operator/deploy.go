package operator

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/serve/route"
	"github.com/weir-ml/weir/serve/traffic"
	"github.com/weir-ml/weir/workflow/internal/syntax"
)

// DeployConfig holds the settings of the deploy operator.
type DeployConfig struct {
	Model model.Exported `json:"model"`
	// Name is the name of the deployment; empty for the model's name.
	Name string `json:"name,omitempty"`
	// Replicas is the number of serving processes that keep the model loaded.
	Replicas Replicas `json:"replicas,omitzero"`
	// Shards is the number of processes among which each replica divides the embedding table; 0 for unchanged.
	Shards int `json:"shards,omitempty"`
	// Image is the container image of the processes; empty for unchanged. In a spec, the image is a field of the step
	// rather than one of its settings.
	Image string `json:"image,omitempty"`
	// Isolated gives the deployment dedicated processes.
	Isolated bool `json:"isolated,omitempty"`
	// Traffic is the fraction of the requests that goes to the new version as a candidate; 0 replaces the current
	// version.
	Traffic float64 `json:"traffic,omitempty"`
	// Shadow is the fraction of the requests that is mirrored to the candidate.
	Shadow float64         `json:"shadow,omitempty"`
	Canary *traffic.Canary `json:"canary,omitempty"`
	Test   *traffic.Test   `json:"test,omitempty"`
	// By names the input that is the routing key.
	By string `json:"by,omitempty"`
	// Log is the fraction of the requests that is stored in the request log.
	Log float64 `json:"log,omitempty"`
	// KeepColumns lists the request columns that the request log stores although the model does not read them.
	KeepColumns []string `json:"keep_columns,omitempty"`
	// Labels are the columns that feedback adds to logged requests, by name.
	Labels map[string]Label `json:"labels,omitempty"`
	// Metrics maps names to per-record formulas whose means are reported, and Slices lists the inputs by which they are
	// broken down.
	Metrics map[string]string `json:"metrics,omitempty"`
	Slices  []string          `json:"slices,omitempty"`
	// Drift replaces the drift settings of the deployment; nil keeps them.
	Drift *Drift `json:"drift,omitempty"`
	// Notify lists where the events of the deployment are sent.
	Notify []Subscription `json:"notify,omitempty"`
	// Follow redeploys whenever the alias of the model moves to another version.
	Follow bool `json:"follow,omitempty"`
	// Training is "<run>/<step>" if the checkpoints of that training job are deployed as they appear. The coordinators
	// set it.
	Training string `json:"training,omitempty"`
	// HoldOnSpike stops loading the checkpoints of Training before a segment with a loss spike. Spikes up to
	// AcceptedSegment do not count. The coordinators set AcceptedSegment.
	HoldOnSpike     bool   `json:"hold_on_spike,omitempty"`
	AcceptedSegment uint64 `json:"accepted_segment,omitempty"`
	// Memory is the memory of each process in bytes; 0 for as much as the models need.
	Memory int64 `json:"memory,omitempty"`
	// AwaitDecision keeps the step running until the candidate is promoted or rolled back.
	AwaitDecision bool `json:"await_decision,omitempty"`
	// ChangeInputs allows a version whose signature differs from that of the current version.
	ChangeInputs bool `json:"change_inputs,omitempty"`
	// BelowBaseline allows a version that the run has evaluated as no better than a constant prediction.
	BelowBaseline bool `json:"below_baseline,omitempty"`
	// Keep lists the settings that keep the deployment's current values, see UnnamedSettings. The coordinators set it.
	Keep []string `json:"keep,omitempty"`
}

// DropKeptMeasures removes the metrics and slices that were kept from the previous settings rather than specified, and
// reports whether there were any.
func (c *DeployConfig) DropKeptMeasures() bool {
	prevCount := len(c.Metrics) + len(c.Slices)
	if slices.Contains(c.Keep, "metrics") {
		c.Metrics = nil
	}
	if slices.Contains(c.Keep, "slices") {
		c.Slices = nil
	}
	c.Keep = slices.DeleteFunc(slices.Clone(c.Keep), func(name string) bool { return name == "metrics" || name == "slices" })
	return len(c.Metrics)+len(c.Slices) < prevCount
}

// Tried reports whether the version is deployed as the candidate of a rollout, instead of replacing the current
// version.
func (c *DeployConfig) Tried() bool {
	return c.Traffic > 0 || c.Shadow > 0 || c.Canary != nil || c.Test != nil
}

// Plan returns the policy that promotes or rolls back the candidate automatically.
func (c *DeployConfig) Plan() traffic.Plan { return traffic.Plan{Canary: c.Canary, Test: c.Test} }

// Share returns the fraction of the requests that the candidate receives at the start of a rollout.
func (c *DeployConfig) Share() float64 {
	switch {
	case c.Shadow > 0:
		return c.Shadow
	case c.Canary != nil:
		return c.Canary.Steps[0]
	case c.Test != nil:
		return c.Test.Share
	}
	return c.Traffic
}

var _ = register(Operator{
	Name: "deploy", position: 5,
	Traits:  Traits{Deploys: true, Predicts: true, SideEffects: true},
	Summary: []string{"endpoint {endpoint}"},
	Doc: "Serve a registered model version. A new version either replaces the current version without failing any request, " +
		"or runs next to it as the candidate of a rollout (canary, A/B test or shadow).",
	Settings: withHints(map[string]string{
		"min_replicas": "; write a range such as 'replicas: 1..4'", "max_replicas": "; write a range such as 'replicas: 1..4'",
		"strategy": "; write 'canary: {}' for a gradual rollout",
	},
		Setting{Name: "model", Required: true, Type: Type{Kind: Model}, Doc: "Model version to serve. A trained model that is not registered yet is exported first, under the name of the deployment or of the workflow."},
		Setting{Name: "name", Type: Type{Kind: Text, Pattern: modelPattern, Form: modelDescription}, Doc: "Name of the deployment. Default: the name of the model."},
		Setting{Name: "replicas", Early: true, Type: Type{Kind: Span}, Doc: "Number of processes that keep the model loaded. A range such as 1..8 enables autoscaling. With 0 (scale to zero), the model is loaded when a request arrives. Default: unchanged, or 1 for a new deployment."},
		Setting{Name: "shards", Type: Type{Kind: Integer, Range: Between(1, route.MaxShards)}, Doc: "Number of processes among which each replica divides the embedding table. More than 1 gives the deployment replicas × shards dedicated processes. The number grows if no node has the memory for a shard. Default: unchanged, or 1 for a new deployment."},
		Setting{Name: "isolated", Early: true, Type: Type{Kind: Boolean}, Doc: "Run the deployment in dedicated processes. By default, models share processes unless the step sets 'resources'."},
		Setting{Name: "memory", Early: true, Type: Type{Kind: Size, Range: AtLeast(16 << 20)}, Doc: "Memory for each process, such as 2GiB. Setting it gives the deployment dedicated processes. Default: as much as its models need."},
		Setting{Name: "traffic", Type: Type{Kind: Number, Range: openInterval(0, 1)}, Doc: "Fraction of the requests to send to the candidate until it is promoted or rolled back manually."},
		Setting{Name: "canary", Optional: true, Type: canaryType, Doc: "Canary rollout: send the candidate an increasing fraction of the requests, and roll back automatically if it fails or is slow. Write 'canary: {}' for the default stages. Prediction quality is checked only if 'metric', 'calibration' or 'log_loss' is set."},
		Setting{Name: "test", Optional: true, Type: testType, Doc: "A/B test: compare the candidate with the current version by feedback, the outcomes (such as clicks) that clients report for their predictions."},
		Setting{Name: "shadow", Type: Type{Kind: Share, Range: Between(0, 1)}, Doc: "Shadow rollout: mirror all requests, or this fraction of them, to the candidate. Its predictions are compared with those of the current version and are not returned to clients."},
		Setting{Name: "by", Type: Type{Kind: Text}, Doc: "Input to use as the routing key, such as user. Requests with the same key go to the same version. The Weir-Key request header takes precedence. Without a key, each request is routed independently."},
		Setting{Name: "log", Type: Type{Kind: Share, Range: Between(0, 1)}, Doc: "Fraction of the requests to store with their predictions in the request log, for training or inspection. Default: unchanged, or 0 for a new deployment."},
		Setting{Name: "keep_columns", Alias: "keep", Type: Type{Kind: List, Items: &Type{Kind: Text, Pattern: `^[^\r\n]{1,48}$`, Form: "a column name of at most 48 characters"}, AtMost: 10}, Doc: "Columns of a request, such as an order ID, that the request log stores although the model does not read them. An empty list removes all. Default: unchanged."},
		labelsSetting,
		Setting{Name: "metrics", Type: Type{Kind: Map, Items: &Type{Kind: Text}, AtMost: 20}, Doc: "Per-record formulas whose means are reported. For example, {expensive: price > 100000, age: age} reports the fraction of expensive records and the mean age. Formulas can read the inputs, weir_prediction, and weir_probability_CLASS for each class; see docs/reference/expressions.md. An empty mapping removes all metrics. Default: unchanged."},
		Setting{Name: "slices", Type: Type{Kind: List, Items: &Type{Kind: Text}, AtMost: 5}, Doc: "Inputs, such as city, by which to break down the statistics. The record count, mean prediction and metrics are reported for each of the 20 most frequent values. An empty list removes all slices. Default: unchanged."},
		driftSetting,
		deployNotifySetting,
		Setting{Name: "follow", Early: true, Type: Type{Kind: Boolean}, Doc: "Redeploy with the same settings whenever the alias that 'model' references moves to another version. With digits@latest, every new version is deployed. If 'canary' is set, each new version goes through a canary rollout."},
		Setting{Name: "await_decision", Type: Type{Kind: Boolean}, Doc: "Keep the step running until the candidate is promoted, and fail the step if the candidate is rolled back. By default, the step finishes when the rollout starts."},
		Setting{Name: "below_baseline", Since: edition.LearnedRecords, Type: Type{Kind: Boolean}, Doc: "Allow a version that the evaluate steps of this run have found to be no better than a constant prediction. By default the step fails instead of replacing the current version with it."},
		Setting{Name: "change_inputs", Type: Type{Kind: Boolean}, Doc: "Allow a version with new or changed inputs, or with other classes. By default the step fails in that case, because existing clients would get wrong predictions. Dropping an input does not need it."},
	),
	Outputs: []Output{
		{Name: "name", Kind: Text, Doc: "Name of the deployment."},
		{Name: "endpoint", Kind: Text, Doc: "URL of the prediction endpoint."},
		{Name: "version", Kind: Integer, Doc: "Model version that is served."},
	},
	Gang: []Place{{weirv1.Role_ROLE_SERVE, "replicas"}}, Outlives: true, rule: deployRule, warn: warnOfMetrics,
})

// The defaults of rollouts are applied by package traffic, so a setting that a step omits is also omitted from its
// JSON.
var canaryType, testType = rolloutTypes(traffic.DefaultCanary(), traffic.DefaultTest())

func rolloutTypes(c traffic.Canary, t traffic.Test) (canary, test Type) {
	metric := func(doc string) Setting { return Setting{Name: "metric", Type: Type{Kind: Text}, Doc: doc} }
	goal := Setting{
		Name: "goal", Type: OneOf(traffic.GoalHigher, traffic.GoalLower),
		Doc: "Whether higher or lower values of the metric are better. Default: " + traffic.GoalHigher + ".",
	}
	window := func(defaultValue traffic.Milliseconds, labels string) Setting {
		return Setting{
			Name: "window", Type: Type{Kind: Duration, Range: AtLeast(1)},
			Doc: "Attribution window: how long feedback for a routing key is counted after the first prediction for that key" + labels + ". " +
				"Default: " + shortDuration(defaultValue) + ".",
		}
	}
	fraction := Type{Kind: Number, Range: Range{High: 1, HasLow: true, HasHigh: true, AboveLow: true}}
	canary = ObjectOf(
		Setting{Name: "steps", Type: Type{Kind: List, Items: &fraction, AtLeast: 1, AtMost: 100}, Doc: fmt.Sprintf("Fraction of the requests that the candidate receives in each stage. After the last stage, it is promoted. Default: %s.", strings.ReplaceAll(fmt.Sprint(c.Steps), " ", ", "))},
		Setting{Name: "pause", Type: Type{Kind: Duration, Range: AtLeast(0)}, Doc: "Minimum duration of each stage. Default: " + shortDuration(c.Pause) + "."},
		Setting{Name: "requests", Type: Type{Kind: Integer, Range: Between(1, 1<<31)}, Doc: fmt.Sprintf("Minimum number of requests that the candidate must serve in each stage. Default: %d.", c.Requests)},
		Setting{Name: "errors", Type: Type{Kind: Number, Range: Range{High: 1, HasLow: true, HasHigh: true, BelowHigh: true}}, Doc: fmt.Sprintf("Maximum amount by which the candidate's error rate can exceed that of the current version. Default: %g.", c.Errors)},
		Setting{Name: "slower", Alias: "max_latency_ratio", Type: Type{Kind: Number, Range: Between(0, 1000)}, Doc: fmt.Sprintf("Maximum ratio of the candidate's latency to that of the current version, at p50 and at p99. 0 disables the check. Default: %g.", c.Slower)},
		Setting{Name: "latency", Type: Type{Kind: Duration, Range: AtLeast(0)}, Doc: "Maximum p99 latency, such as 50ms. Default: no limit."},
		metric("Feedback metric, such as clicked, whose mean must not regress. Default: none."),
		goal,
		Setting{Name: "worse", Alias: "max_regression", Type: Type{Kind: Number, Range: AtLeast(0)}, Doc: "Maximum amount by which the candidate's mean of the metric can be worse than that of the current version. Default: 0."},
		Setting{
			Name: "calibration", Unlisted: true, Since: edition.CalibrationLimits, Type: Type{Kind: Number, Range: openInterval(0, 1)},
			Doc: "Maximum distance from 1 of the candidate's calibration, which is its mean probability divided by the observed rate: 0.1 allows " +
				"0.9 to 1.1. It needs two classes, and true labels of both as feedback. Default: no limit.",
		},
		Setting{
			Name: "log_loss", Unlisted: true, Since: edition.CalibrationLimits, Type: Type{Kind: Number, Range: greaterThan(0)},
			Doc: "Maximum amount by which the candidate's log loss can exceed that of the current version. It needs the same feedback as " +
				"'calibration'. Default: no limit.",
		},
		window(c.Window, ", and a true label after its request"),
	)
	test = ObjectOf(
		metric("Feedback metric to compare, such as clicked. Default: feedback that is sent without a metric name."),
		goal,
		Setting{Name: "share", Type: Type{Kind: Number, Range: openInterval(0, 1)}, Doc: fmt.Sprintf("Fraction of the routing keys that are routed to the candidate. Default: %g, which reaches a result fastest.", t.Share)},
		window(t.Window, ""),
		Setting{Name: "otherwise", Type: Type{Kind: Number}, Doc: "Value of the metric for a routing key that receives no feedback. Default: 0."},
		Setting{Name: "margin", Type: Type{Kind: Number, Range: AtLeast(0)}, Doc: "Equivalence margin: the largest difference at which the versions count as equal. Default: 0, which disables the equivalence test."},
		Setting{Name: "confidence", Type: Type{Kind: Number, Range: Between(0.5, 0.9999)}, Doc: fmt.Sprintf("Confidence level required for a verdict. Default: %g.", t.Confidence)},
		Setting{Name: "promote", Type: OneOf(traffic.PromoteNever, traffic.PromoteBetter, traffic.PromoteEqual), Doc: "When to promote the candidate automatically: 'better' promotes it if it is better, and 'equal' also promotes it if the difference is within 'margin'. In both cases, a worse candidate is rolled back automatically. Default: never."},
	)
	return canary, test
}

// shortDuration formats a duration without trailing zero units: 10m instead of 10m0s.
func shortDuration(m traffic.Milliseconds) string {
	text := m.Duration().String()
	if strings.HasSuffix(text, "m0s") {
		text = strings.TrimSuffix(text, "0s")
	}
	if strings.HasSuffix(text, "h0m") {
		text = strings.TrimSuffix(text, "0m")
	}
	return text
}

// rolloutSettings are the mutually exclusive settings that select a rollout strategy.
var rolloutSettings = []string{"traffic", "canary", "test", "shadow"}

// deployRule validates the settings of deploy.
func deployRule(config map[string]any, with *syntax.Node) (setting, problem string) {
	if setting, problem = measureRule(config); problem != "" {
		return setting, problem
	}
	for _, column := range listOf(config["keep_columns"]) {
		if name, _ := column.(string); strings.HasPrefix(name, "weir_") {
			return "keep_columns", fmt.Sprintf("keep: %q starts with weir_, which is reserved for the log's own columns; rename the column", name)
		}
	}
	if exported, ok := config["model"].(map[string]any); ok && exported["runtime"] != nil && config["shards"] != nil && fmt.Sprint(config["shards"]) != "1" {
		return "shards", "shards: an imported model cannot be sharded; remove the setting"
	}
	problem = feedbackLabelsRule(config)
	if problem != "" {
		return "labels", problem
	}
	return rolloutRule(config, with)
}

// rolloutRule rejects conflicting rollout settings. Values that come from another step are validated when the
// deployment is created.
func rolloutRule(config map[string]any, with *syntax.Node) (setting, problem string) {
	if name, isName := ParseName(with.Get("model").StringValue()); config["follow"] == true && (!isName || name.Number() > 0) {
		return "follow", "'follow' requires a model referenced by an alias, such as digits@latest or digits@champion"
	}
	var used []string
	for _, name := range rolloutSettings {
		if value := config[name]; value != nil && value != 0.0 {
			used = append(used, name)
		}
	}
	switch {
	case len(used) > 1:
		return used[1], fmt.Sprintf("'%s' and '%s' are different rollout strategies; choose one", used[0], used[1])
	case len(used) == 0 && config["by"] != nil:
		return "by", "'by' sets the routing key of a rollout, so it requires 'traffic', 'canary' or 'test'"
	case len(used) == 0 && config["await_decision"] == true:
		return "await_decision", "'await_decision' applies only to a rollout, so it requires 'traffic', 'canary', 'test' or 'shadow'"
	}
	var c DeployConfig
	if json.Unmarshal([]byte(syntax.EncodeJSON(map[string]any{"canary": config["canary"], "test": config["test"]})), &c) != nil {
		return "", ""
	}
	if err := c.Plan().Validate(); err != nil {
		name, _, _ := strings.Cut(err.Error(), " ")
		return strings.TrimSuffix(name, ":"), err.Error()
	}
	return "", ""
}
