package httpapi

// Proto3 has no required fields, so the handlers enforce them and these tables describe them.
// TestOpenAPIMatchesHandlers compares the two.

// requiredFields lists, by RPC, the request fields without which a call always fails, apart from those in the path.
var requiredFields = map[string][]string{
	"AddVersion":      {"version"},
	"ChangeJobs":      {"change"},
	"CompareRuns":     {"runs"},
	"DecideApproval":  {"decision"},
	"Deploy":          {"deployments"},
	"FindNeeds":       {"spec"},
	"WithholdGpu":     {"gpu"},
	"LabelNode":       {"labels"},
	"ListCurves":      {"runs"},
	"Predict":         {"records"},
	"ProposeWorkflow": {"data"},
	"PutDestination":  {"url"},
	"PutSchedule":     {"run"},
	"SearchLog":       {"text"},
	"SetPriority":     {"priority"},
	"SetSecret":       {"value"},
	"StartBackfill":   {}, // See conditionalFields.
	"SubmitJob":       {"spec"},
	"SubmitRun":       {}, // See conditionalFields.
}

// conditionalFields describes, by RPC, requirements that a list of fields cannot express.
var conditionalFields = map[string]string{
	"CreateToken":   "`person` is required if the caller uses the cluster secret.",
	"ScaleRun":      "Set `workers`, `servers` or both. `step` is required if the run has several unfinished training jobs.",
	"StartBackfill": "`from` is required unless `outdated` is set.",
	"SubmitRun":     "One of `spec`, `base`, `like` or `fork` is required.",
}
