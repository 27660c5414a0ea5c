package rules

import "github.com/weir-ml/weir/internal/edition"

// The editions that transitions of released formats require of a run or a node.
const (
	// IsolationEdition is that of the nodes that support DeploymentIsolation.
	IsolationEdition edition.Edition = 6
	// AuditsEdition is that of the runs whose scripts follow Audits and MergedOutputs.
	AuditsEdition edition.Edition = 7
	// HostingEdition is that of the runs whose jobs follow Hosting.
	HostingEdition edition.Edition = 8
)
