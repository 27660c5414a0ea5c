package proposal

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"unicode"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/model"
)

// maxMarkers keeps the recurring markers and the defaults within the length that missing_values allows.
const maxMarkers = 50

// proposeMarkers sets missing_values if strings such as T recur in numeric features, and updates these columns in the
// profile. The setting applies to all columns and replaces the defaults. So the list repeats the defaults, and never
// has a string that is an ordinary value in a column that the model uses.
func (p *Proposal) proposeMarkers(o Options, profile *dataloader.Profile, labelIndex int) {
	if o.Settings["split.missing_values"] != "" || o.Settings["split.missing"] != "" {
		return
	}
	columns := o.groupColumns(profile, labelIndex)
	defaults := model.NewMarkers(edition.Newest, nil)
	var keptDefaults, neededDefaults []string
	for _, marker := range defaults.InNumbers() {
		if !defaults.Placeholder(marker) || findValue(profile, columns.words, marker) == nil {
			keptDefaults = append(keptDefaults, marker)
		} else if findValue(profile, columns.quantities, marker) != nil {
			neededDefaults = append(neededDefaults, marker)
		}
	}
	for _, i := range columns.marked {
		markers, unmarked := profile.RecurringMarkers(profile.Columns[i])
		name := oneLine(unmarked.Name)
		if conflict := describeConflict(profile, columns.words, slices.Concat(markers, neededDefaults)); conflict != "" {
			p.Warnings = append(p.Warnings, fmt.Sprintf("column %s: %q recurs among its numbers, but 'missing_values' applies to all columns, and %s; "+
				"replace %[2]q with a number or an empty field, also in prediction requests", name, markers[0], conflict))
			continue
		}
		if len(p.markers)+len(markers) > maxMarkers {
			break
		}
		profile.Columns[i] = unmarked
		for _, marker := range markers {
			if slices.Contains(p.markers, marker) {
				continue
			}
			p.markers = append(p.markers, marker)
			p.Warnings = append(p.Warnings, fmt.Sprintf("column %s: %q recurs among its numbers, so 'missing_values' makes it a missing value in all columns; "+
				"if it stands for a number, replace it in the data", name, marker))
		}
	}
	if p.markers != nil {
		p.AllMarkers = slices.Concat(p.markers, keptDefaults)
	}
}

// columnGroups holds the indexes of the columns that a model uses, by the meaning that a string has in them.
type columnGroups struct {
	words      []int // A string is a category or a class.
	quantities []int // A string is missing or invalid.
	marked     []int // the features among the quantities that have recurring markers
}

func (o Options) groupColumns(profile *dataloader.Profile, labelIndex int) (groups columnGroups) {
	var categories, ignored []string
	// WorkflowFor reports settings that are not valid.
	_ = json.Unmarshal([]byte(o.Settings["split.categories"]), &categories)
	_ = json.Unmarshal([]byte(o.Settings["split.ignore"]), &ignored)
	parsed, _ := model.ParseCategories(categories)
	chosen := slices.Concat(model.Columns(parsed), o.Roles)

	for i, c := range profile.Columns {
		markers, unmarked := profile.RecurringMarkers(c)
		var scratch Proposal // shows how the column would be used without its markers
		scratch.classify(unmarked, profile.Records, new(valueCount))
		isClassified := i != labelIndex && !slices.Contains(chosen, c.Name)
		isNumericLabel := i == labelIndex && isRegression(c, profile.Records) && !o.sets("split.predict", "split.classes")
		switch {
		case slices.Contains(ignored, c.Name), isClassified && scratch.Ignore != nil:
		case isClassified && scratch.Features > 0:
			groups.quantities = append(groups.quantities, i)
			if markers != nil {
				groups.marked = append(groups.marked, i)
			}
		case isNumericLabel, isTime(c), c.Numbers != nil && c.Odd == 0:
			groups.quantities = append(groups.quantities, i)
		default:
			groups.words = append(groups.words, i)
		}
	}
	return groups
}

// findValue returns the first of the columns that may contain a marker, or nil.
func findValue(profile *dataloader.Profile, columns []int, marker string) *dataloader.Column {
	// Free text is read as lowercase words, which the profile does not list.
	isWord := strings.TrimFunc(marker, unicode.IsLower) == ""
	for _, i := range columns {
		c := &profile.Columns[i]
		if profile.MayContain(*c, marker) || (isWord && c.Words >= minWords) {
			return c
		}
	}
	return nil
}

// describeConflict names the first of the markers that one of the columns may contain. It returns "" if there is none.
func describeConflict(profile *dataloader.Profile, columns []int, markers []string) string {
	for _, marker := range markers {
		if c := findValue(profile, columns, marker); c != nil {
			return fmt.Sprintf("%q may be a real value in column %s", marker, oneLine(c.Name))
		}
	}
	return ""
}
