package settings

import (
	"slices"
	"strings"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/model"
)

// This file detects the features that take more than one test of one value.

func isProgram(spec value) Presence {
	return anyOf(isSet(spec.field("class")), isSet(spec.field("command")))
}

func isNetwork(spec value) Presence {
	return allOf(isSet(spec), not(isProgram(spec)), not(isSet(spec.field("trees"))))
}

// upToProgram returns the presence of a feature that a user's program declares only after it has built its model.
func upToProgram(spec value) Presence { return allOf(isProgram(spec), Unknown) }

func hasBatchNorm(spec value) Presence {
	isBatchNorm := func(layer value) Presence { return is("batch_norm")(layer.field("type")) }
	return anyOf(spec.field("layers").anyItem(isBatchNorm), upToProgram(spec))
}

func hasEmbeddingTable(job Job) Presence {
	spec := job.setting("model")
	hasCategories := hasMoreItemsThan(0)(job.splitSetting("categories"))
	return allOf(hasCategories, anyOf(isNetwork(spec), upToProgram(spec)))
}

func hasGroupLoss(job Job) Presence {
	spec := job.setting("model")
	hasGroups := anyOf(hasText(spec.field("group")), hasText(job.splitSetting("group")))
	isPairwise := allOf(is("ranking")(spec.field("loss")), not(isSet(job.setting("catalog"))))
	return allOf(hasGroups, anyOf(isPairwise, upToProgram(spec)))
}

func decaysUntilTheEnd(schedule value) Presence {
	return allOf(is("cosine")(schedule.field("name")), not(isSet(schedule.field("steps"))))
}

// isModulePipeline does not depend on the number of shards, because a module runs through its stages even with one.
func isModulePipeline(job Job) Presence {
	isPipeline := is(model.SplitPipeline)(job.setting("model_parallel.split"))
	return allOf(isPipeline, isSet(job.setting("model.class")), not(isSet(job.setting("catalog"))))
}

func hasMicroBatches(job Job) Presence {
	count := job.setting("model_parallel.micro_batches")
	hasDefault := not(isSet(count))
	return allOf(isModulePipeline(job), anyOf(hasDefault, exceeds(1)(count)))
}

// namesModel returns Unknown for a name such as "clicks@champion or none", until the registry has resolved the name.
func namesModel(from value) Presence {
	if strings.HasSuffix(from.text(), " or none") {
		return Unknown
	}
	return isSet(from)
}

// anyCategory tests the items of a split's "categories".
func anyCategory(categories value, test func(model.Category) bool) Presence {
	return categories.anyItem(func(item value) Presence {
		category, err := model.ParseCategory(item.text())
		return item.ifKnown(err == nil && test(category))
	})
}

func hasList(categories value) Presence { return anyCategory(categories, model.Category.IsList) }

func hasElapsed(categories value) Presence { return anyCategory(categories, model.Category.IsElapsed) }

// sharesRows is Unknown for a plain "a as b", which may be the name of a column.
func sharesRows(categories value) Presence {
	shares := anyCategory(categories, func(c model.Category) bool { return c.Shares != "" })
	mayShare := anyCategory(categories, func(c model.Category) bool { return strings.Contains(c.String(), " as ") })
	return anyOf(shares, allOf(mayShare, Unknown))
}

// hasValidationGroups is Unknown if the validation set comes from another split than the training set.
func hasValidationGroups(job Job) Presence {
	split := strings.TrimSuffix(job.setting("data").text(), "train}")
	if !strings.HasPrefix(job.setting("validation").text(), split) {
		return Unknown
	}
	return isSet(job.splitSetting("group"))
}

func hasItemCategory(job Job) Presence {
	by := job.setting("catalog.by")
	categories := job.splitSetting("categories")
	if by.isUnknown() {
		return Unknown
	}
	readsItem := func(c model.Category) bool { return slices.Contains(model.Columns([]model.Category{c}), by.text()) }
	return anyOf(categories.anyItem(is(by.text())), anyCategory(categories, readsItem))
}

// listsManyClasses is Unknown if the split takes its classes from the data.
func listsManyClasses(classes value) Presence {
	if classes.json == nil {
		return Unknown
	}
	return hasMoreItemsThan(2)(classes)
}

// hasOneLabel returns a test for a single label with one of the given values of "predict".
func hasOneLabel(predict ...any) func(Job) Presence {
	return func(job Job) Presence {
		isSingle := allOf(isSet(job.splitSetting("label")), not(isSet(job.splitSetting("labels"))))
		return allOf(isSingle, is(predict...)(job.splitSetting("predict")))
	}
}

// keepsMissing is Present only for a column that the split names, because the data may have no other numeric column. It
// is not certain in a warm start either, which keeps the imputation of the earlier model.
func keepsMissing(job Job) Presence {
	missing := job.splitSetting("missing")
	result := missing.ifKnown(false)
	imputations, _ := missing.json.(map[string]any)
	for column, imputation := range imputations {
		keeps := is("keep")(value{json: imputation})
		if column == dataloader.AllColumns || isSet(job.setting("from")) != Absent {
			keeps = allOf(keeps, Unknown)
		}
		result = anyOf(result, keeps)
	}
	return result
}

// keepsAllMissing is never Present for a warm start, for the same reason as keepsMissing.
func keepsAllMissing(job Job) Presence {
	keeps := is("keep")(job.splitSetting("missing").field(dataloader.AllColumns))
	return allOf(keeps, not(isSet(job.setting("from"))))
}

func hasValidationShare(job Job) Presence {
	return isSet(Job{Split: job.ValidationSplit}.splitSetting("validation"))
}
