package outdated

import (
	"encoding/json"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/internal/text/lazyregexp"
	"github.com/weir-ml/weir/state/runnames"
	"github.com/weir-ml/weir/workflow"
)

// selection is the part of a dataset that a step may have read.
type selection struct {
	// pattern is a path or glob within the dataset, or empty for all files.
	pattern string
	// filter has the ranges that a query requires of columns.
	filter map[string]span
	// horizon is the latest time that the step is assumed to read, unless the pattern has a date or the filter has an
	// upper limit. zoneOffset converts horizon to the schedule's wall clock.
	horizon, zoneOffset int64
}

// isAffectedBy reports whether a change may alter what the step reads.
func (s selection) isAffectedBy(c change) bool {
	if s.pattern != "" {
		segments := strings.Split(c.name, "/")
		prefix := path.Join(segments[:min(len(segments), strings.Count(s.pattern, "/")+1)]...)
		if matches, err := path.Match(s.pattern, prefix); err == nil && !matches {
			return false
		}
	}
	isLimited := s.horizon == always.Last || isoTime().MatchString(s.pattern)
	for column, required := range s.filter {
		if times, ok := c.times[column]; ok {
			if !slices.ContainsFunc(times, required.overlaps) {
				return false
			}
			isLimited = isLimited || required.Last != always.Last
		}
	}
	return isLimited || slices.ContainsFunc(c.times[earliestZoned], span{always.First, s.horizon}.overlaps) ||
		slices.ContainsFunc(c.times[earliestLocal], span{always.First, s.horizon + s.zoneOffset}.overlaps)
}

// selectionsOf returns the parts of a dataset that the steps of a run may have read. digest identifies the content of the
// dataset's version, and is empty if the settings cannot show which steps read it.
func selectionsOf(run *weirv1.Run, use *weirv1.NameUse, digest string) (list []selection) {
	end, _ := time.ParseInLocation(time.RFC3339, run.GetLogicalTime().GetIntervalEnd(), time.UTC) // The leader has formatted it.
	_, seconds := end.Zone()
	offset := int64(seconds) * 1e6
	steps := slices.DeleteFunc(slices.Clone(run.Steps), func(step *weirv1.Step) bool {
		return step.State != weirv1.StepState_STEP_STATE_SUCCEEDED && step.State != weirv1.StepState_STEP_STATE_FAILED
	})
	horizonOfRun := end.UnixMicro() - 1
	for _, step := range steps {
		horizonOfRun = max(horizonOfRun, latestTime(step.Config, offset))
	}
	for _, step := range steps {
		whole := selection{horizon: horizonOfRun, zoneOffset: offset}
		if latest := latestTime(step.Config, offset); latest != always.First {
			whole.horizon = max(end.UnixMicro()-1, latest)
		}
		switch {
		case digest == "", step.Children != nil && isPassedOn(run, step, use):
			list = append(list, whole)
		case !strings.Contains(step.Config, digest):
		case workflow.TraitsOf(step.Operator).Queries:
			list = append(list, querySelections(step.Config, digest, whole)...)
		default:
			list = append(list, pathSelections([]byte(step.Config), digest, whole)...)
			if _, runsCode := workflow.CodeOf(step); runsCode || step.Children != nil {
				list = append(list, whole) // The code gets the whole directory, so it can read the neighbors of a path.
			}
		}
	}
	return list
}

// isPassedOn reports whether the child runs of a step may get a dataset that its settings do not contain.
func isPassedOn(run *weirv1.Run, step *weirv1.Step, use *weirv1.NameUse) bool {
	refersTo := func(input string) bool { return strings.Contains(step.Config, "${inputs."+input+"}") }
	return slices.ContainsFunc(runnames.Inputs(run, use), refersTo) || runnames.MayBeInSteps(run, use)
}

var isoTime = lazyregexp.New(`\d{4}-\d\d-\d\d(?:[T ]\d\d:\d\d(?::\d\d)?(?:Z|[+-]\d\d:\d\d)?)?`)

// latestTime returns the last instant that the dates and times in a text cover, or always.First if it has none. A date
// includes its day, and a time is the exclusive end of a range.
func latestTime(text string, zoneOffset int64) int64 {
	latest := always.First
	for _, found := range isoTime().FindAllString(text, -1) {
		m, ok := parseMoment(found)
		if m.isDate {
			m.at += day
		}
		if !m.hasZone {
			m.at -= zoneOffset
		}
		if ok {
			latest = max(latest, m.at-1)
		}
	}
	return latest
}

// pathInDataset matches a setting that consists of a stored directory and a path within it.
var pathInDataset = lazyregexp.New(`^\{"\$file":[^{}]*\}/([\w.=:+*?/-]+)$`)

// pathSelections returns a selection for each reference to a dataset in JSON settings.
func pathSelections(settings []byte, digest string, whole selection) (list []selection) {
	for decoder := json.NewDecoder(strings.NewReader(string(settings))); ; {
		t, err := decoder.Token()
		if err != nil {
			return list
		}
		if text, _ := t.(string); strings.Contains(text, digest) {
			s := whole
			if found := pathInDataset().FindStringSubmatch(text); found != nil && !strings.Contains(found[1], "..") {
				s.pattern = strings.Trim(path.Clean("/"+found[1]), "/")
			}
			list = append(list, s)
		}
	}
}

// querySelections is pathSelections for the settings of a SQL query.
func querySelections(settings, digest string, whole selection) (list []selection) {
	var config struct {
		workflow.SQLConfig
		Tables map[string]json.RawMessage `json:"tables"`
		File   json.RawMessage            `json:"file"`
	}
	if json.Unmarshal([]byte(settings), &config) != nil {
		return []selection{whole}
	}
	tokens := tokenize(config.Query)
	if looksAhead().MatchString(strings.Join(tokens, " ")) {
		whole.horizon = always.Last
	}
	references := 0
	for table, value := range config.Tables {
		for _, s := range pathSelections(value, digest, whole) {
			references++
			for _, s.filter = range filtersOf(tokens, table, config.Parameters) {
				if config.Read[table].Header != nil {
					s.filter = nil // The query has other names for the columns.
				}
				for column, declared := range config.Read[table].Types {
					if declared != "timestamp" && declared != "timestamptz" { // The conversion may change the values.
						delete(s.filter, strings.ToLower(column))
					}
				}
				list = append(list, s)
			}
		}
	}
	if references < strings.Count(settings, digest) {
		list = append(list, selection{horizon: always.Last}) // The query or a parameter comes from the dataset.
	}
	return list
}

// maxNamedFiles limits the files that a reason names for one dataset.
const maxNamedFiles = 3

// reasonOf describes the changes of a dataset that affect any of the selections, or returns "" if none does.
func reasonOf(use, now *weirv1.NameUse, selections []selection, changes []change) string {
	var clauses []string
	count := 0
	for _, c := range changes {
		if slices.ContainsFunc(selections, func(s selection) bool { return s.isAffectedBy(c) }) {
			count++
			if count <= maxNamedFiles {
				clauses = append(clauses, c.name+" was "+c.verb)
			}
		}
	}
	if count == 0 {
		return ""
	}
	if count > maxNamedFiles {
		clauses = append(clauses, humanize.Amount(count-maxNamedFiles, "more file")+" changed")
	}
	return subjectOf(use, now) + humanize.List(clauses, "and")
}

func subjectOf(use, now *weirv1.NameUse) string {
	if use.Version == 0 {
		return fmt.Sprintf("%s@%d is new: ", now.Name, now.Version)
	}
	return fmt.Sprintf("%s@%d is now @%d: ", use.Name, use.Version, now.Version)
}
