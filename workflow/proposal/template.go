package proposal

import (
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"text/template"

	"github.com/goccy/go-yaml"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/internal/text/lazyregexp"
)

// splitTemplate generates the start of a workflow, up to and including the split step.
const splitTemplate = `{{define "split"}}inputs:
  data: {type: file, default: {{quote .Data}}}{{if .IsFile}} # Relative to this file.{{end}}

steps:
  # Validates every record and holds out 20% as the test set.
  split:
    operator: split
    with:
      data: ${inputs.data}
{{- if .Header}}
      header: {{names .Header}} # The file has no header line.
{{- end}}
{{- with .ReadSetting}}
      read: {{.}}
{{- end}}
{{- with .Retrieval}}
      positives: true # There is no label: each record is an item that a user chose.
      group: {{name .User}}
      group_split: within # Holds out a share of each user's records.
{{- else}}
      label: {{name .Label}}
{{- end}}
{{- if .Group}}
      group: {{name .Group}} # Keeps the records of an entity in one set, so that the test set has only new entities.
{{- end}}
{{- if .Deviation}}
      predict: number # Use class if the numbers are class IDs.
{{- else if .Declared}}
      predict: class # The label is categorical.
{{- else if .Numbered}}
      # The numeric labels are treated as classes. For regression, set 'predict: number'.
{{- end}}
{{- if .ClassNames}}
      classes: {{names .ClassNames}} # Merges labels that differ only in case. To keep them separate, use 'predict: class' instead.
{{- end}}
{{- if .Ignore}}
      ignore:
{{- range .Ignore}}
        - {{name .What}} # {{line .Why}}
{{- end}}
{{- end}}
{{- if .Categories}}
      categories: # Each distinct value gets a row in the embedding table.
{{- range .Categories}}
        - {{name .What}}{{if .Why}} # {{line .Why}}{{end}}
{{- end}}
{{- end}}
{{- if .AllMarkers}}
      # Missing in every column: the strings that recur among numbers, then the defaults, except any that is a category or class.
      missing_values: {{names .AllMarkers}}
{{- else if .MissingValues}}
      # missing_values: {{names .MissingValues}} # These strings occur, and are missing by default. Set it to replace all the defaults.
{{- end}}
{{- if .Features}}
      missing: mean # Imputes missing numbers{{if .Gaps}} (found in {{count .Gaps "column"}}){{else}}, in case a prediction request has any{{end}}.
{{- end}}
{{- if .Gaps}}
      missing_indicator: true # Adds features that mark the imputed values.
{{- end}}
{{- if and .Features .Normalize}}
      normalize: {{.Normalize}} # Clips extreme values, then scales each feature to mean 0 and standard deviation 1.
{{- end}}
{{- if .BadRecords}}
      bad_records: {{.BadRecords}} # Maximum number of invalid records to skip. The first error of each kind:
{{- range .Bad}}
      #   {{line .}}
{{- end}}
{{- end}}
      holdout: {{.Holdout}}
{{- if .Training.Patience}}
      validation: 0.1 # For early stopping.
{{- else if .Retrieval}}
      validation: 0.1 # Selects the best training step.
{{- end}}
{{- if .Order}}
      holdout_rows: last # The records are sorted by {{line .Order}}, so test on the most recent ones.
{{- end}}
{{end}}`

// descentTemplate generates the settings of a model that is trained by gradient descent.
const descentTemplate = `{{define "descent"}}
{{- if .Class}}
      model: {class: {{quote .Class}}}
{{- else if .Units}}
      model:
{{- if .Factors}}
        factors: {{.Factors}} # Embedding size of each categorical column.
{{- if .OneOutput}}
        pairs: false # No pairwise terms; the layers learn the interactions.
{{- end}}
{{- end}}
        layers:
{{- range .Units}}
          - {type: dense, units: {{.}}, activation: relu}
{{- end}}
{{- else if .Factors}}
      model: {factors: {{.Factors}}} # Embedding size of each user and item.
{{- end}}
{{- if .Optimizer}}
      optimizer: {{.Optimizer}}
{{- end}}
{{- if .Table}}
      table: {optimizer: {{.Table}}} # For the embedding table.
{{- end}}
      epochs: {{.Epochs}}
      batch: {{.Batch}} # Per replica.
      replicas: {{.Replicas}} # Data-parallel replicas. Like batch, this affects the result.
      clip_norm: 10 # Gradient clipping, so that outliers do not destabilize training.
      workers: 2 # Process counts affect only the speed, not the result.
{{- end}}`

const workflowTemplate = splitTemplate + descentTemplate +
	`# Trains a {{if .Retrieval}}retrieval model{{else if .Deviation}}regression model{{else}}classifier{{end}} on {{.Data}}
{{- if not .Deploy}}{{if not .CannotDeploy}} and deploys it if it beats a baseline{{end}}{{else if deref .Deploy}} and deploys it{{end}}.
#
#   weir submit workflow.yaml --watch
{{- range .Warnings}}
#
# Warning: {{line .}}
{{- end}}
apiVersion: weir/v1
kind: Workflow
name: {{quote .Name}}
seed: 1 # Deterministic: the same seed, data and settings produce the same model, even after failures.

{{template "split" .Proposal}}
{{- with .Leaderboard}}
{{- range .Lines}}
  # {{.}}
{{- end}}
{{- end}}
  train:
    operator: train
    with:
      data: ${steps.split.train}
{{- with .Retrieval}}
      validation: ${steps.split.validation}
      catalog: {by: {{quote .Item}}} # Add 'repeats: true' if users choose the same item again.
{{- end}}
{{- with .Training}}
      # {{line .Why}}
{{- if .Trees}}
{{- if not (index $.Settings "train.model")}}
      model:
        trees: {{flow .Trees}}
{{- end}}
{{- if .Patience}}
      validation: ${steps.split.validation}
      patience: {{.Patience}} # Stops after this many rounds without improvement, and keeps the best round.
{{- end}}
      workers: 1 # Process counts affect only the speed, not the result.
      servers: 1
{{- with $.WithoutTrees}}
    # Replaces the trees in a run that overrides a setting that they lack, as in --set train.epochs=5.
    x-without-trees:
{{- template "descent" $.Descent .}}
{{- end}}
{{- else}}
{{- template "descent" $.Descent .}}
      servers: 1
{{- end}}
{{- end}}

  evaluate:
    operator: evaluate
    with: {data: "${steps.split.test}", model: "${steps.train.model}"}
{{- if .Refits}}

  # Trains the evaluated model again, with the same settings, on every record{{if .Order}} including the latest{{end}}.
  refit:
    operator: train
    with: {refit: "${steps.train.model}", data: "${steps.split.all}"}
{{- end}}

  export:
    operator: export
    with: {model: "${steps.{{if .Refits}}refit{{else}}train{{end}}.model}", name: {{quote .Name}}}

{{- if not .Deploy}}{{$off := ""}}
{{if .CannotDeploy}}{{$off = "# "}}
  # Deploying requires the role operator. A member who has it can run 'weir deploy {{.Name}}', or enable this step:
{{- end}}
  {{$off}}deploy:
  {{$off}}  operator: deploy
  {{$off}}  when: {{.Bar.Condition}} # {{.Bar.Why}}
  {{$off}}  with: {model: "${steps.export.model}", name: {{quote .Name}}}
{{- else if deref .Deploy}}

  deploy:
    operator: deploy
    with: {model: "${steps.export.model}", name: {{quote (deref .Deploy)}}}
{{- end}}
`

var templates = sync.OnceValue(func() *template.Template {
	return template.Must(template.New("workflow").Funcs(template.FuncMap{
		"quote": strconv.Quote, "name": yamlName, "names": yamlNames, "line": oneLine, "count": humanize.Amount,
		"deref": func(text *string) string { return *text }, "flow": flowMapping,
	}).Parse(workflowTemplate))
})

// ReadSetting returns the value of the setting read, or "" if no option is set.
func (p *Proposal) ReadSetting() (string, error) {
	if p.Read == (dataloader.ReadOptions{}) {
		return "", nil
	}
	text, err := json.Marshal(p.Read)
	return string(text), err
}

// Holdout returns the fraction of the records that forms the test set.
func (p *Proposal) Holdout() float64 { return holdout }

// OneOutput reports whether the model has a single output, to which pairwise terms could be added.
func (p *Proposal) OneOutput() bool { return p.Deviation > 0 || p.Classes == 2 }

// String formats the optimizer as YAML.
func (o *Optimizer) String() string {
	text := fmt.Sprintf("{name: %s, learning_rate: %s", o.Name, humanize.ThreeDigits(o.Rate))
	if o.WeightDecay > 0 {
		text += ", weight_decay: " + humanize.ThreeDigits(o.WeightDecay)
	}
	if o.L2 > 0 {
		text += ", l2: " + humanize.ThreeDigits(o.L2)
	}
	if o.IsConstant {
		return text + "}"
	}
	return text + ", schedule: {name: cosine}}" // The learning rate decays to 0 by the end of training.
}

// Split returns the start of a workflow, up to and including the split step.
func (p *Proposal) Split() string { return renderTemplate("split", p) }

// Workflow returns the YAML of a complete workflow.
func (p *Proposal) Workflow(name string) string {
	return renderTemplate("workflow", workflowData{p, Overrides{Name: name}})
}

// workflowData is the input of workflowTemplate.
type workflowData struct {
	*Proposal
	Overrides
}

// Refits reports whether the workflow deploys a model that is trained on all records. A user's module may be too costly
// to train twice, and a retrieval model is tuned to its validation set.
func (d workflowData) Refits() bool {
	return d.canRefit && d.Class == "" && d.Retrieval == nil && (d.Deploy == nil || *d.Deploy != "")
}

// Descent returns the input of descentTemplate.
func (d workflowData) Descent(t Training) any {
	return struct {
		Training
		Class     string
		OneOutput bool
	}{t, d.Class, d.OneOutput()}
}

func renderTemplate(name string, data any) string {
	var text strings.Builder
	if err := templates().ExecuteTemplate(&text, name, data); err != nil {
		panic(fmt.Sprintf("proposal: template %s: %v", name, err)) // The templates work for every Proposal.
	}
	return text.String()
}

// flowMapping formats a struct of numbers as YAML on one line.
func flowMapping(v any) (string, error) {
	text, err := json.Marshal(v)
	return strings.NewReplacer(`"`, "", ":", ": ", ",", ", ").Replace(string(text)), err
}

// oneLine makes a string safe for a YAML comment. Column names can contain line breaks.
func oneLine(text string) string { return strings.Join(strings.Fields(text), " ") }

// yamlName formats a column name as a YAML scalar, quoted unless it parses to itself both as a list item and as a
// value. It escapes "${", which would start a reference.
func yamlName(text string) string {
	text = strings.ReplaceAll(text, "${", "$${")
	var read struct {
		List  []any
		Value any
	}
	err := yaml.Unmarshal([]byte("list:\n  - "+text+" # x\nvalue: "+text+" # x\n"), &read)
	if err == nil && len(read.List) == 1 && read.List[0] == any(text) && read.Value == any(text) {
		return text
	}
	return strconv.Quote(text)
}

// plainName matches strings that need no quotes in a flow sequence, except for keywords such as null.
var plainName = lazyregexp.New(`^[\pL_][\pL\pN_ ./-]*$`)

// yamlNames formats column names as a flow sequence.
func yamlNames(values []string) string {
	names := make([]string, len(values))
	for i, text := range values {
		names[i] = yamlName(text)
		if !plainName().MatchString(text) {
			names[i] = strconv.Quote(text)
		}
	}
	return "[" + strings.Join(names, ", ") + "]"
}
