package summary

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/workflow"
)

// row is a setting or file with its value in each run. The value is "" if the run lacks it.
type row struct {
	name   string
	values []string
}

// differs reports whether any two runs have different values.
func (r row) differs() bool {
	return slices.ContainsFunc(r.values, func(value string) bool { return value != r.values[0] })
}

// Options control a comparison.
type Options struct {
	// All includes settings and data that are equal in all runs.
	All bool
	// Metric ranks the runs; a suffix of its name is enough. It defaults to the metric of the sweep that started the
	// runs, or else to the most common main metric.
	Metric string
	// Best overrides the direction of the metric.
	Best Direction
	// Parents are the runs that started the compared ones.
	Parents []*weirv1.Run
}

// Compare compares one or more runs side by side, and ranks them if the direction of the metric is known.
func Compare(runs []*weirv1.Run, o Options) (*weirv1.CompareRunsResponse, error) {
	if o.Best != Unknown && o.Best != Highest && o.Best != Lowest {
		return nil, fmt.Errorf("invalid value %q for 'best'; use %s or %s", o.Best, Highest, Lowest)
	}
	c := new(weirv1.CompareRunsResponse)
	summaries := make([]*weirv1.RunSummary, len(runs))
	for i, run := range runs {
		summaries[i] = Of(run)
		trimmed := proto.CloneOf(summaries[i])
		trimmed.Params, trimmed.Metrics, trimmed.ShadowedParams = nil, nil, nil
		c.Runs = append(c.Runs, trimmed)
	}
	ambiguous, err := rankRuns(c, runs, summaries, o)
	if err != nil {
		return nil, err
	}
	slices.SortStableFunc(c.Metrics, func(a, b *weirv1.ComparedMetric) int {
		return cmp.Compare(metricOrder(a.Name, c.Metric), metricOrder(b.Name, c.Metric))
	})

	data := make([]map[string]string, len(runs))
	for i, run := range runs {
		data[i] = dataOf(run)
	}
	read := rows(data, func(d map[string]string) map[string]string { return d }, func(digest string) string { return digest })
	for _, r := range read {
		if strings.HasPrefix(r.name, evaluatedPrefix) && r.differs() && !slices.Contains(r.values, "") {
			c.Warnings = append(c.Warnings, fmt.Sprintf("%s evaluated different files or splits in these runs, so its metrics may not be comparable",
				strings.TrimPrefix(r.name, evaluatedPrefix)))
		}
	}
	for _, r := range rows(runs, evaluatedLabels, strconv.Quote) {
		if r.differs() && !slices.Contains(r.values, "") {
			c.Warnings = append(c.Warnings, fmt.Sprintf("%s evaluated different labels in these runs, so its metrics are not comparable", r.name))
		}
	}
	if !o.All {
		read = slices.DeleteFunc(read, func(r row) bool { return !r.differs() })
	}
	c.Settings = append(compareSettings(runs, summaries, scoresOf(c), o.All), compareSoftware(runs, o.All)...)
	for _, r := range read {
		c.Data = append(c.Data, &weirv1.ComparedSetting{Name: r.name, Label: r.name, Values: r.values, Differs: r.differs()})
	}
	c.Sweep = len(runs) > 2 && !slices.ContainsFunc(runs, func(run *weirv1.Run) bool {
		return run.GetWorkflow() != runs[0].GetWorkflow() || run.GetSpecSha256() != runs[0].GetSpecSha256()
	})
	c.Sentence = describeComparison(c, summaries, metricLabel(c, runs))
	if len(ambiguous) > 0 {
		c.Sentence = fmt.Sprintf("The runs are not ranked, because %s disagree on the best run; choose one metric to rank by. %s",
			strings.Join(ambiguous, " and "), c.Sentence)
	}
	c.Warnings = append(c.Warnings, exactnessWarnings(runs)...) // They come last, because they do not prevent a ranking.
	return c, nil
}

// compareSettings returns the parameters in which runs differ, the most important first. With all, the equal ones follow. Among
// equals, what a user has set comes first.
func compareSettings(runs []*weirv1.Run, summaries []*weirv1.RunSummary, scores []float64, all bool) []*weirv1.ComparedSetting {
	candidates := []row{
		newRow("workflow", runs, (*weirv1.Run).GetWorkflow),
		newRow("seed", runs, func(run *weirv1.Run) string { return strconv.FormatUint(run.GetSeed(), 10) }),
		newRow("numerics", runs, (*weirv1.Run).GetNumerics),
		newRow("edition", runs, func(run *weirv1.Run) string { return fmt.Sprint(max(run.GetEdition(), 1)) }),
	}
	candidates = append(candidates, dedupSettings(rows(summaries, (*weirv1.RunSummary).GetParams, Text))...)
	recorded := recordingsOf(runs, summaries)
	var differing, others []row
	for _, r := range candidates {
		r, isExplained := recorded.asCommandLine(r)
		if recorded.differs(r) && !isExplained {
			differing = append(differing, r)
		} else if all {
			others = append(others, r)
		}
	}
	shares, listed := importance(differing, scores), slices.Concat(differing, others)
	labels := labelsOf(listed)
	settings := make([]*weirv1.ComparedSetting, len(listed))
	for i, r := range listed {
		s := r.toProto(labels[i])
		s.Origin, s.Differs = recorded.originOf(r), i < len(differing)
		if i < len(shares) {
			s.Explains = &shares[i]
		} else if shares != nil {
			s.Explains = new(0.0)
		}
		settings[i] = s
	}
	byRelevance := func(a, b *weirv1.ComparedSetting) int {
		return cmp.Or(cmp.Compare(b.GetExplains(), a.GetExplains()), cmp.Compare(a.Origin, b.Origin))
	}
	slices.SortStableFunc(settings[:len(differing)], byRelevance)
	slices.SortStableFunc(settings[len(differing):], byRelevance)
	return settings
}

// exactnessWarnings returns a warning for each of the first runs that are not exact, and one for the rest.
func exactnessWarnings(runs []*weirv1.Run) (warnings []string) {
	const maxListed = 5
	for _, run := range runs {
		if cause := run.GetNotExact(); cause != "" {
			warnings = append(warnings, fmt.Sprintf("run %d is not exact: %s", run.GetNumber(), cause))
		}
	}
	if total := len(warnings); total > maxListed {
		warnings = append(warnings[:maxListed], fmt.Sprintf("%d runs in total are not exact", total))
	}
	return warnings
}

// toProto converts a setting, and determines whether it is numeric and needs a logarithmic scale.
func (r row) toProto(label string) *weirv1.ComparedSetting {
	s := &weirv1.ComparedSetting{Name: r.name, Label: label, Values: r.values}
	numbers := numbersOf(r.values)
	s.Numeric = numbers != nil
	if s.Numeric {
		lo, hi := math.Inf(1), math.Inf(-1)
		for _, x := range numbers {
			if !math.IsNaN(x) {
				lo, hi = min(lo, x), max(hi, x)
			}
		}
		s.Logarithmic = lo > 0 && hi >= logScaleRatio*lo
	}
	return s
}

// labelsOf returns the shortest unique suffix of each setting's name.
func labelsOf(settings []row) []string {
	suffixCounts := make(map[string]int)
	for _, r := range settings {
		for end := r.name; ; {
			suffixCounts[end]++
			_, rest, more := strings.Cut(end, ".")
			if !more {
				break
			}
			end = rest
		}
	}
	labels := make([]string, len(settings))
	for i, r := range settings {
		label := lastPart(r.name)
		for suffixCounts[label] > 1 && len(label) < len(r.name) {
			label = r.name[strings.LastIndexByte(r.name[:len(r.name)-len(label)-1], '.')+1:]
		}
		labels[i] = label
	}
	return labels
}

// logScaleRatio is the minimum ratio of a setting's largest value to its smallest for using a logarithmic scale.
const logScaleRatio = 50

// numbersOf parses values as numbers, with NaN for missing ones. It returns nil if any is not a number or all are
// missing.
func numbersOf(values []string) []float64 {
	numbers := make([]float64, len(values))
	found := false
	for i, value := range values {
		x, err := strconv.ParseFloat(value, 64)
		if value == "" {
			x, err = math.NaN(), nil
		}
		if err != nil || math.IsInf(x, 0) {
			return nil
		}
		numbers[i], found = x, found || value != ""
	}
	if !found {
		return nil
	}
	return numbers
}

// rankRuns fills in the metrics of a comparison, the one that ranks the runs, and the ranking. If two metrics are
// preferred equally and disagree on the best run, it returns their names and chooses neither.
func rankRuns(c *weirv1.CompareRunsResponse, runs []*weirv1.Run, summaries []*weirv1.RunSummary, o Options) (ambiguous []string, err error) {
	sweep := sweepCriterion(summaries, o.Parents)
	c.Metrics = metricRows(summaries)
	if o.Metric == "" && slices.ContainsFunc(c.Metrics, func(m *weirv1.ComparedMetric) bool { return m.Name == sweep.metric }) {
		o.Metric = sweep.metric
	}
	if c.Metric, err = chooseMetric(runs, summaries, c.Metrics, o.Metric); err != nil {
		return nil, err
	}
	c.Metrics = withoutCopies(c.Metrics, c.Metric, runs)
	for _, m := range c.Metrics {
		owner := slices.IndexFunc(summaries, func(s *weirv1.RunSummary) bool { _, ok := s.Metrics[m.Name]; return ok })
		direction, tiers := DirectionOf(runs[owner], m.Name), []int(nil)
		if m.Name == sweep.metric {
			direction, tiers = sweep.direction, sweep.tiers
		}
		if m.Name == c.Metric {
			c.Ranking = rankMetric(m, cmp.Or(o.Best, direction), tiers)
		} else {
			rankMetric(m, direction, tiers)
		}
	}
	if o.Metric == "" && o.Best == Unknown {
		ambiguous = disagreeingMetrics(c, runs, summaries)
		if ambiguous != nil {
			c.Metric, c.Ranking = "", nil
		}
	}
	return ambiguous, nil
}

// withoutCopies leaves one row for an MLflow metric, which belongs to both its run and its step. The chosen metric stays.
func withoutCopies(rows []*weirv1.ComparedMetric, chosen string, runs []*weirv1.Run) []*weirv1.ComparedMetric {
	byName := make(map[string]*weirv1.ComparedMetric)
	for _, row := range rows {
		byName[row.Name] = row
	}
	copies := make(map[string]bool)
	reported := make(map[string]map[string]float64)
	for _, step := range runs[0].GetSteps() {
		reported[step.Name] = step.Metrics
	}
	for _, row := range rows {
		step, name, _ := strings.Cut(row.Name, ".")
		_, isReported := reported[step][name]
		if !isReported || !slices.Equal(row.Values, byName[name].GetValues()) {
			continue
		}
		if row.Name != chosen {
			name = row.Name
		}
		copies[name] = true
	}
	return slices.DeleteFunc(rows, func(row *weirv1.ComparedMetric) bool { return copies[row.Name] })
}

// disagreeingMetrics returns the chosen metric and an equally preferred metric that ranks different runs best, or nil if
// there is no such metric.
func disagreeingMetrics(c *weirv1.CompareRunsResponse, runs []*weirv1.Run, summaries []*weirv1.RunSummary) []string {
	owner := slices.IndexFunc(summaries, func(s *weirv1.RunSummary) bool { return s.MainMetric == c.Metric })
	chosen := slices.IndexFunc(c.Metrics, func(m *weirv1.ComparedMetric) bool { return m.Name == c.Metric })
	if owner < 0 || chosen < 0 {
		return nil
	}
	candidates := mainMetrics(runs[owner], summaries[owner].Metrics)
	for _, m := range c.Metrics {
		if slices.Contains(candidates, m.Name) && len(m.Best) > 0 && !slices.Equal(m.Best, c.Metrics[chosen].Best) {
			return []string{c.Metric, m.Name}
		}
	}
	return nil
}

// metricLabel returns the name of the chosen metric, without its step if no other step has the same output.
func metricLabel(c *weirv1.CompareRunsResponse, runs []*weirv1.Run) string {
	short := lastPart(c.Metric)
	if slices.ContainsFunc(runs, func(run *weirv1.Run) bool { return run.GetLogged().GetMetrics()[c.Metric] != nil }) ||
		slices.ContainsFunc(c.Metrics, func(m *weirv1.ComparedMetric) bool { return m.Name != c.Metric && lastPart(m.Name) == short }) {
		return c.Metric
	}
	return short
}

func metricRows(runs []*weirv1.RunSummary) []*weirv1.ComparedMetric {
	names := make(map[string]bool)
	for _, run := range runs {
		for name := range run.GetMetrics() {
			names[name] = true
		}
	}
	var metrics []*weirv1.ComparedMetric
	for _, name := range slices.Sorted(maps.Keys(names)) {
		m := &weirv1.ComparedMetric{Name: name, Incidental: isIncidental(name)}
		for _, run := range runs {
			value, ok := run.GetMetrics()[name]
			if !ok {
				value = math.NaN()
			}
			m.Values = append(m.Values, value)
		}
		metrics = append(metrics, m)
	}
	return metrics
}

// chooseMetric returns the name of the metric by which runs are compared.
func chooseMetric(fullRuns []*weirv1.Run, runs []*weirv1.RunSummary, metrics []*weirv1.ComparedMetric, requested string) (string, error) {
	if requested == "" {
		anyKnown := slices.ContainsFunc(runs, func(run *weirv1.RunSummary) bool { return run.MainMetric != "" && !run.MainMetricDirectionUnknown })
		votes, group := make(map[string]int), make(map[string]int)
		for i, run := range runs {
			if run.MainMetric != "" && (!anyKnown || !run.MainMetricDirectionUnknown) {
				votes[run.MainMetric]++
				group[run.MainMetric] = preferenceKey(withoutStep(fullRuns[i], run.MainMetric))[0]
			}
		}
		chosen := ""
		for _, name := range slices.Sorted(maps.Keys(votes)) {
			if cmp.Or(votes[name]-votes[chosen], group[chosen]-group[name]) > 0 { // In a tie, held-out data wins.
				chosen = name
			}
		}
		return chosen, nil
	}
	names := make(map[string]string)
	for _, m := range metrics {
		names[m.Name] = m.Name
	}
	if name, ok := Find(names, requested); ok {
		return name, nil
	}
	return "", fmt.Errorf("metric %q is unknown or ambiguous; available metrics: %s", requested, strings.Join(slices.Sorted(maps.Keys(names)), ", "))
}

// metricOrder is a sort key that puts the chosen metric first and the incidental ones last.
func metricOrder(name, chosen string) int {
	switch {
	case name == chosen:
		return 0
	case isIncidental(name):
		return 2
	}
	return 1
}

// scoresOf returns the values of the ranking metric, or nil if there is none.
func scoresOf(c *weirv1.CompareRunsResponse) []float64 {
	for _, m := range c.Metrics {
		if m.Name == c.Metric {
			return m.Values
		}
	}
	return nil
}

// dedupSettings removes settings that duplicate another one with the same last name component. Duplicates arise because
// inputs and loop values are passed on to steps.
func dedupSettings(settings []row) []row {
	indirection := func(r row) int { // lower is closer to what the user wrote
		switch {
		case !strings.Contains(r.name, "."):
			return 0
		case strings.HasPrefix(r.name, "each."):
			return 1
		}
		return 2
	}
	first := make(map[string]row)
	for _, r := range settings {
		key := lastPart(r.name) + "\x00" + strings.Join(r.values, "\x00")
		if known, ok := first[key]; !ok || indirection(r) < indirection(known) {
			first[key] = r
		}
	}
	var given []row
	for _, r := range settings {
		if indirection(r) < 2 && r.differs() {
			given = append(given, r)
		}
	}
	return slices.DeleteFunc(settings, func(r row) bool {
		known := first[lastPart(r.name)+"\x00"+strings.Join(r.values, "\x00")]
		return indirection(known) < indirection(r) || (r.differs() && !r.without(given).differs())
	})
}

// without removes from a list-valued setting, such as a model's layers, the fields whose name and value match a row in
// given.
func (r row) without(given []row) row {
	rest := row{name: r.name, values: slices.Clone(r.values)}
	for i, text := range r.values {
		var list []any
		reader := json.NewDecoder(strings.NewReader(text))
		reader.UseNumber()
		if !strings.HasPrefix(text, "[") || reader.Decode(&list) != nil {
			return r
		}
		for _, item := range list {
			fields, _ := item.(map[string]any)
			maps.DeleteFunc(fields, func(field string, value any) bool {
				return slices.ContainsFunc(given, func(g row) bool { return lastPart(g.name) == field && g.values[i] == fmt.Sprint(value) })
			})
		}
		encoded, err := json.Marshal(list)
		if err != nil {
			return r
		}
		rest.values[i] = string(encoded)
	}
	return rest
}

func newRow[R any](name string, runs []R, value func(R) string) row {
	r := row{name: name, values: make([]string, len(runs))}
	for i, run := range runs {
		r.values[i] = value(run)
	}
	return r
}

// rows returns one row per name, in sorted order, with that name's value in each run.
func rows[R, V any](runs []R, values func(R) map[string]V, text func(V) string) []row {
	names := make(map[string]bool)
	for _, run := range runs {
		for name := range values(run) {
			names[name] = true
		}
	}
	list := make([]row, 0, len(names))
	for _, name := range slices.Sorted(maps.Keys(names)) {
		list = append(list, newRow(name, runs, func(run R) string {
			if value, ok := values(run)[name]; ok {
				return text(value)
			}
			return ""
		}))
	}
	return list
}

// evaluatedPrefix starts the row names of the datasets that a step has evaluated on.
const evaluatedPrefix = "records of "

// dataOf returns the digests of a run's input files and evaluation datasets.
func dataOf(run *weirv1.Run) map[string]string {
	data := make(map[string]string)
	for _, file := range run.GetFiles() {
		data[file.GetPath()] = file.GetSha256()
	}
	for _, step := range run.GetSteps() {
		var config struct{ Data json.RawMessage }
		if workflow.TraitsOf(step.GetOperator()).Scores && json.Unmarshal([]byte(step.GetConfig()), &config) == nil {
			if records := recordsOf(config.Data); records != "" {
				data[evaluatedPrefix+step.GetName()] = records
			}
		}
	}
	return data
}

// evaluatedLabels returns the label that each step of a run has evaluated, or "" if the step used a default that is not
// recorded.
func evaluatedLabels(run *weirv1.Run) map[string]string {
	labels := make(map[string]string)
	for _, step := range run.GetSteps() {
		var config struct {
			Label string
			Data  json.RawMessage
		}
		if workflow.TraitsOf(step.GetOperator()).Scores && json.Unmarshal([]byte(step.GetConfig()), &config) == nil {
			var set struct{ Schema struct{ Label string } }
			_ = json.Unmarshal(config.Data, &set) // A table has no schema.
			labels[step.GetName()] = cmp.Or(config.Label, set.Schema.Label)
		}
	}
	return labels
}

// recordsOf returns an identifier of a dataset's records that is independent of file paths and normalization.
func recordsOf(data json.RawMessage) string {
	var set struct {
		Object string `json:"$object"`
		Files  []struct{ SHA256 string }

		Selection, Records json.RawMessage
	}
	if json.Unmarshal(data, &set) != nil {
		return ""
	}
	if len(set.Files) == 0 {
		return set.Object
	}
	identity := sha256.New()
	for _, file := range set.Files {
		fmt.Fprintln(identity, file.SHA256)
	}
	identity.Write(set.Selection)
	return fmt.Sprintf("%s (%x)", cmp.Or(string(set.Records), "all"), identity.Sum(nil)[:4])
}

// compareSoftware returns the versions of Python and of each package. Runs that recorded no software have empty values, which do
// not count as a difference. If a run's steps used different versions, all are listed.
func compareSoftware(runs []*weirv1.Run, all bool) (settings []*weirv1.ComparedSetting) {
	versions := make([]map[string]string, len(runs))
	for i, run := range runs {
		versions[i] = versionsOf(run)
	}
	for _, r := range rows(versions, func(v map[string]string) map[string]string { return v }, func(version string) string { return version }) {
		known := row{name: r.name}
		for i, value := range r.values {
			if (r.name == pythonRow && value != "") || (r.name != pythonRow && hasPackages(runs[i])) {
				known.values = append(known.values, value)
			}
		}
		if all || known.differs() {
			settings = append(settings, &weirv1.ComparedSetting{
				Name: r.name, Label: r.name, Values: r.values, Origin: originEnvironment, Differs: known.differs(),
			})
		}
	}
	return settings
}

const pythonRow = "Python"

// hasPackages reports whether the packages of a run are known.
func hasPackages(run *weirv1.Run) bool {
	return slices.ContainsFunc(run.GetSteps(), func(step *weirv1.Step) bool {
		s := step.GetSoftware()
		return s.GetPython() != "" && len(s.GetPackages()) == int(s.GetPackageCount())
	})
}

func versionsOf(run *weirv1.Run) map[string]string {
	found := make(map[string][]string)
	for _, step := range run.GetSteps() {
		if python := step.GetSoftware().GetPython(); python != "" {
			found[pythonRow] = append(found[pythonRow], python)
		}
		for name, version := range step.GetSoftware().GetPackages() {
			found["package "+name] = append(found["package "+name], version)
		}
	}
	versions := make(map[string]string, len(found))
	for name := range found {
		slices.Sort(found[name])
		versions[name] = strings.Join(slices.Compact(found[name]), ", ")
	}
	return versions
}
