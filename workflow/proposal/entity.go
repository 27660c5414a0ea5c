package proposal

import (
	"fmt"
	"regexp"
	"slices"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/internal/text/lazyregexp"
)

// Column names that indicate entities. A model is usually meant for new subjects. Other units, such as shops, may be
// new or known.
var (
	subjectName = entityName("patient|pat|subject|subj|person|participant|respondent|individual|child|student|pupil|animal|chick|rat|mouse|cow|pig")
	unitName    = entityName("id|pid|nr|household|hh|family|fam|mother|litter|school|class|classroom|hospital|clinic|center|centre|site|cluster|" +
		"district|village|firm|company|herd|plant|tree|plot|unit|device|machine|speaker|worker")
)

func entityName(words string) func() *regexp.Regexp {
	return lazyregexp.New(`(?i)^(` + words + `)[_. -]?(id|no|nr|num|number|code|key)?$`)
}

const (
	// minEntities ensures that each fold of a model comparison gets an entity. A column whose name is only weak evidence
	// needs manyEntities.
	minEntities, manyEntities = 10, 20
	// An entity with more than fewVisits records is worth learning by itself. The limit is manyVisits if it has a unitName,
	// or if its records are adjacent, as they are when a table is collected entity by entity.
	fewVisits, manyVisits = 15, 100
	// minPairs is the minimum number of sampled record pairs for their agreement to count as evidence. Both records of a
	// pair belong to the same entity.
	minPairs = 20
)

// evidence is how strongly a column suggests that a model is meant for entities that it has not seen.
type evidence int

const (
	noEntity evidence = iota
	possibleEntity
	entityByStructure
	entityByID
	entityByName
)

// findEntity returns the column that most probably identifies entities with several records each.
func findEntity(profile *dataloader.Profile, label int, roles []string) (entity dataloader.Column, best evidence) {
	has := func(name *regexp.Regexp) bool {
		return slices.ContainsFunc(profile.Columns, func(c dataloader.Column) bool { return name.MatchString(c.Name) })
	}
	isRecommender := has(userName()) && has(itemName()) // A recommender serves the users and items that it already knows.
	for i, c := range profile.Columns {
		isServed := isRecommender && isUserOrItem(c.Name)
		if i == label || slices.Contains(roles, c.Name) || isServed {
			continue
		}
		if e := weighEntity(profile, i, label); e > best {
			entity, best = c, e
		}
	}
	return entity, best
}

// weighEntity returns the evidence that a column identifies entities.
func weighEntity(profile *dataloader.Profile, column, label int) evidence {
	c := profile.Columns[column]
	visits := float64(profile.Records-c.Missing) / float64(max(c.Distinct, 1))
	isSubject, isUnit := subjectName().MatchString(c.Name), isID(c) || unitName().MatchString(c.Name)
	isNominal := (c.Type == dataloader.TypeText && c.Words < minWords && c.Odd == 0) || c.Categorical || c.Padded
	const minVisits = 1.2 // The distinct count is an estimate.
	if (!isNominal && c.Type != dataloader.TypeInteger) || c.Distinct < minEntities || visits < minVisits || c.Without != "" ||
		(!isUnit && (c.Stamps || IsTimeName(c.Name) || cycleName().MatchString(c.Name))) {
		return noEntity
	}
	isAdjacent := c.Runs > 0 && 10*c.Runs <= 11*c.Distinct
	if !isNominal && !isUnit && !isAdjacent && !isSubject {
		return noEntity
	}
	var hasAttributes, hasTime bool
	for i, other := range profile.Columns {
		if i != column && i != label {
			hasTime = hasTime || isTime(other) || IsTimeName(other.Name)
			// A function of a sorted quantity, such as an age group, has one run per value.
			hasAttributes = hasAttributes || ((other.Runs > other.Distinct || isNominal || isUnit) && isConstantWithin(c, other, isAdjacent))
		}
	}
	hasOneLabel := isConstantWithin(c, profile.Columns[label], false)
	// A long series over time is for forecasts.
	isBrief := visits <= fewVisits || (visits <= manyVisits && !hasTime && (isAdjacent || unitName().MatchString(c.Name)))
	switch {
	case isSubject:
		return entityByName
	case !isNominal && !isUnit && !hasAttributes: // a sorted quantity
		return noEntity
	case isUnit && (hasOneLabel || (isBrief && (isAdjacent || (hasAttributes && !hasTime)))):
		return entityByID
	case c.Distinct >= manyEntities && hasAttributes && (hasOneLabel || (isAdjacent && isBrief && !hasTime)):
		return entityByStructure
	case isAdjacent || (hasAttributes && c.Distinct >= manyEntities):
		return possibleEntity
	}
	return noEntity
}

// isConstantWithin reports whether a column varies between the entities, but hardly within them. The sample of a large
// table skips adjacent records; if byRuns is set, it then suffices that the column changes less often than the entity.
func isConstantWithin(entity, c dataloader.Column, byRuns bool) bool {
	first := make(map[uint64]uint64) // value, by entity
	counts := make(map[uint64]int)   // entities, by their first value
	pairs, equal, mostFrequent := 0, 0, 0
	for i, id := range entity.Sample[:min(len(entity.Sample), len(c.Sample))] {
		value := c.Sample[i]
		if id == 0 || value == 0 {
			continue
		}
		if known, isRepeated := first[id]; !isRepeated {
			first[id] = value
			counts[value]++
			mostFrequent = max(mostFrequent, counts[value])
		} else {
			pairs++
			if known == value {
				equal++
			}
		}
	}
	if 10*mostFrequent > 9*len(first) { // Records would agree by chance.
		return false
	}
	if pairs < minPairs {
		return byRuns && c.Runs <= entity.Runs && 10*c.Runs > entity.Runs
	}
	return 50*equal >= 49*pairs
}

// useEntity makes an entity column the group if the evidence suffices and mayGroup is set, and otherwise warns.
func (p *Proposal) useEntity(c dataloader.Column, e evidence, mayGroup bool) {
	name, values := oneLine(c.Name), humanize.Amount(c.Distinct, "value")
	switch {
	case e > possibleEntity && mayGroup && c.Missing == 0 && c.Name != "": // A record without a group is invalid.
		p.Group = c.Name
		p.Warnings = append(p.Warnings, fmt.Sprintf("column %s: its %s identify entities with several records each, so it is the 'group' and not a feature, "+
			"and the metrics apply to new entities; to predict for known ones, move it to 'categories'", name, values))
	case e > noEntity:
		p.Warnings = append(p.Warnings, fmt.Sprintf("column %s: its %s may identify entities with several records each, "+
			"and the metrics apply only to known ones; to predict for new ones, make it the 'group' of the split step instead of a feature", name, values))
	}
}
