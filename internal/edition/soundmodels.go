package edition

// Checks and scores of models in edition 9.
const (
	// FiniteValidation gives a version no validation scores if one of its predictions is not finite. Earlier editions may
	// select it by a metric such as accuracy, which is still finite.
	FiniteValidation Edition = 9
	// RefusedImports makes a step fail to load or copy a version that an earlier release has imported incorrectly. Earlier
	// editions add a note.
	RefusedImports Edition = 9
	// ScoredLabels scores the class that an imported model returns. Earlier editions score its most probable class.
	ScoredLabels Edition = 9
	// RefusedResets fails the export of a module whose results depend on a buffer that each call resets. Earlier editions
	// only add a note to its training job.
	RefusedResets Edition = 9
)

// EmptyListChecks is the rule of edition 9 that also verifies the graph of a module with empty lists.
const EmptyListChecks Edition = 9
