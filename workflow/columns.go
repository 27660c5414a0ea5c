package workflow

import (
	"encoding/json"
	"path"
	"slices"
	"strings"

	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/model"
)

// CheckColumns reports references to columns that a table does not have. columns returns the column names of a file, or
// nil if they are unknown; the step then checks them at run time. The error is of type Problems.
func (w *Workflow) CheckColumns(columns func(file string) []string) error {
	p := newReporter(w.document.file, w.document.source)
	for _, step := range w.steps {
		reportUnknownColumns(p, step, w.document.root.atPath([]string{"steps", step.Name, "with"}), columns)
	}
	return p.err()
}

// hasFixedColumns reports whether the format of a file declares the columns of all its records in one place.
func hasFixedColumns(file string) bool {
	name := strings.ToLower(file)
	for _, ending := range []string{".gz", ".zst", ".bz2"} {
		name = strings.TrimSuffix(name, ending)
	}
	return slices.Contains([]string{".csv", ".tsv", ".parquet"}, path.Ext(name))
}

// Warnings returns the constructs that are valid but probably mistakes.
func (w *Workflow) Warnings() []Problem {
	p := newReporter(w.document.file, w.document.source)
	for _, f := range w.document.root.get("inputs").fieldsOrNil() {
		if !w.document.root.mentions("inputs." + f.name) {
			p.report(f.at, "input %s is never used, so its value has no effect; reference it as ${inputs.%s}", f.name, f.name)
		}
	}
	for _, step := range allSteps(w.document.root) {
		checkBest(step, p)
		reportWarnings(step, p)
	}
	w.checkHandlers(p)
	checkSpelling(w.document.root, p)
	found, _ := p.err().(Problems)
	return found
}

// UnusedGPUs is the warning for a train step that reserves GPUs.
const UnusedGPUs = "resources.gpus: the train operator uses only CPUs, so the GPUs are reserved but unused; " +
	"remove 'gpus', or train in a command step (docs/guides/distributed-scripts.md)"

// warnOfGPUs warns if a train step reserves GPUs. Only a model plugin can use them.
func warnOfGPUs(step field, p *reporter) {
	gpus := step.value.get("resources").get("gpus")
	if gpus != nil && gpus.form == formInteger && gpus.text != "0" && step.value.get("with").get("model").get("command") == nil {
		p.report(gpus.at, "%s", UnusedGPUs)
	}
}

// checkBest warns if the "best" of a loop would select the worst run.
func checkBest(step field, p *reporter) {
	best := step.value.get("best")
	if best == nil {
		return
	}
	order, output, _ := strings.Cut(best.text, " ")
	metric := output[strings.LastIndex(output, ".")+1:]
	if inner := step.value.get("steps").get(strings.TrimSuffix(output, ".score")); metric == "score" && operatorOf(inner).BuiltInLoop() {
		metric = scoreOf(inner.get("with"))
	}
	switch {
	case order == highest && slices.Contains([]string{"log_loss", "rmse", "loss", "calibration_error"}, metric):
		p.report(best.at, "'best' would select the worst run, because lower %s is better; write 'best: %s %s'", metric, lowest, output)
	case order == lowest && slices.Contains([]string{"accuracy", "auc", "group_auc"}, metric):
		p.report(best.at, "'best' would select the worst run, because higher %s is better; write 'best: %s %s'", metric, highest, output)
	}
}

// scoreOf returns the metric behind the output "score" of a train step, as far as its settings determine it.
func scoreOf(training *node) string {
	if score := training.get("score"); score != nil {
		return score.text
	}
	if loss := training.get("model").get("loss"); loss != nil && model.LossNamed(loss.text).RanksOnly() {
		return "auc"
	}
	return "log_loss" // or rmse; lower is better for both
}

// fieldsOrNil returns the fields of a mapping. n may be nil.
func (n *node) fieldsOrNil() []field {
	if n == nil {
		return nil
	}
	return n.fields
}

// mentions reports whether any string within n contains name, not followed by a letter, digit or underscore.
func (n *node) mentions(name string) bool {
	text := n.text
	for i := strings.Index(text, name); i >= 0; i = strings.Index(text, name) {
		text = text[i+len(name):]
		if text == "" || !strings.ContainsRune("_", rune(text[0])) && !isAlphanumeric(text[0]) {
			return true
		}
	}
	return slices.ContainsFunc(n.items, func(item *node) bool { return item.mentions(name) }) ||
		slices.ContainsFunc(n.fields, func(f field) bool { return f.value.mentions(name) })
}

func isAlphanumeric(c byte) bool {
	return c >= '0' && c <= '9' || c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z'
}

// checkSplitColumns reports unknown columns in the label, ignore and categories of a split step.
func checkSplitColumns(p *reporter, config string, with *node, columns func(file string) []string) {
	var settings struct {
		Data, Label string
		Header      []string
		Read        any
		Ignore      []string
		Categories  []string
		Missing     map[string]string
	}
	// Decoding fails if a list is still a reference to another step. Such a step is not checked.
	if json.Unmarshal([]byte(config), &settings) != nil || !hasFixedColumns(settings.Data) || settings.Read != nil {
		return
	}
	known := settings.Header
	if known == nil {
		known = columns(settings.Data)
	}
	if known == nil {
		return
	}
	check := func(n *node, column string) {
		found, _ := references(column)
		// A name such as pixels7 can be an element of a vector column.
		vector := strings.TrimRight(column, "0123456789")
		if n != nil && len(found) == 0 && !slices.Contains(known, column) && !slices.Contains(known, vector) {
			p.report(n.at, "%s has no column %q%s", path.Base(settings.Data), column, humanize.Suggest(column, known))
		}
	}
	check(with.get("label"), settings.Label)
	for name, list := range map[string][]string{"ignore": settings.Ignore, "categories": settings.Categories} {
		for i, text := range list {
			n := with.get(name)
			if n != nil && i < len(n.items) {
				n = n.items[i]
			}
			if name == "ignore" {
				check(n, text)
			} else if parsed, err := model.ParseCategories([]string{text}); err == nil {
				for _, column := range model.Columns(parsed) {
					check(n, column)
				}
			}
		}
	}
}

// allSteps returns the steps of a workflow or of a step, at any depth, each before those that it contains.
func allSteps(parent *node) (steps []field) {
	for _, step := range parent.get("steps").fieldsOrNil() {
		steps = append(append(steps, step), allSteps(step.value)...)
	}
	return steps
}
