package dataloader

// WithFeatures returns a table with the same labels, weights and groups, whose only inputs are the given features. It
// is valid as long as t is.
func (t *Table) WithFeatures(features []float32) *Table {
	derived := *t
	derived.features, derived.width = features, len(features)/max(t.records, 1)
	derived.numCategories, derived.categories, derived.bagOffsets, derived.keys = 0, nil, nil, nil
	derived.numRaw, derived.prefetcher = 0, nil
	return &derived
}
