package settings

import (
	"slices"
	"strings"

	"github.com/weir-ml/weir/model"
)

// This file compares the columns that a job names with their roles in the split step.

func startsWithNumericLabel(job Job) Presence {
	isListed := job.splitSetting("number_labels").anyItem(job.splitSetting("label").equals)
	isNumeric := anyOf(isListed, is("number")(job.splitSetting("predict")))
	return allOf(isSet(job.splitSetting("labels")), isNumeric)
}

func startsWithClassLabel(job Job) Presence {
	return allOf(isSet(job.splitSetting("labels")), not(startsWithNumericLabel(job)))
}

func isLabel(job Job, column value) Presence {
	return anyOf(column.equals(job.splitSetting("label")), job.splitSetting("labels").anyItem(column.equals))
}

func weighsNonLabel(job Job) Presence {
	return job.setting("model.label_weights").anyKey(func(name value) Presence {
		return allOf(hasText(name), not(isLabel(job, name))) // An empty name stands for the first label.
	})
}

// isNonFeature tests whether the split gives a column a role that keeps it from being a numeric feature.
func isNonFeature(job Job, column value) Presence {
	isCategorical := anyCategory(job.splitSetting("categories"), func(c model.Category) bool {
		return !c.IsElapsed() && slices.Contains(model.Columns([]model.Category{c}), column.text())
	})
	return anyOf(isLabel(job, column), job.splitSetting("ignore").anyItem(column.equals), isCategorical)
}

func constrainsNonFeature(job Job) Presence {
	return job.setting("model.monotone").anyKey(func(column value) Presence { return isNonFeature(job, column) })
}

// offsetsByNonFeature is Unknown for "log(x)", which works if either "x" or "log(x)" is a feature.
func offsetsByNonFeature(job Job) Presence {
	offset := job.setting("model.offset")
	if strings.HasPrefix(offset.text(), "log(") {
		return Unknown
	}
	return isNonFeature(job, offset)
}

func offsetsByLogOfNonFeature(job Job) Presence {
	offset := job.setting("model.offset")
	column, isLog := strings.CutPrefix(offset.text(), "log(")
	column = strings.TrimSpace(strings.TrimSuffix(column, ")"))
	return allOf(offset.ifKnown(isLog), isNonFeature(job, value{json: column}))
}

func hasOtherGroup(job Job) Presence {
	group := job.splitSetting("group")
	return allOf(hasText(group), not(group.equals(job.setting("model.group"))))
}

// hasGroupCategory is Unknown for a function of a column, and in a warm start, because the data and the earlier model
// can change how a category is spelled.
func hasGroupCategory(job Job) Presence {
	group := job.setting("model.group")
	target, err := model.ParseCategory(group.text())
	if err != nil || group.isUnknown() || strings.Contains(group.text(), "(") || isSet(job.setting("from")) != Absent {
		return Unknown
	}
	return anyCategory(job.splitSetting("categories"), func(c model.Category) bool { return c.String() == target.String() })
}
