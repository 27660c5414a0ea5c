// Package batch exports the type of a batch job's allocation, which workflow.JobStep exposes.
package batch

import "github.com/weir-ml/weir/internal/slurm/batch"

// Shape is the number of nodes of a job, and the resources that it needs on each.
type Shape = batch.Shape
