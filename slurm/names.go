package slurm

const (
	// Release is the Slurm release that Weir's commands emulate.
	Release = "22.05.8"
	// ClusterName is the Slurm name of every Weir cluster. A command connects to only one cluster, so names need not
	// differ.
	ClusterName = "weir"
	// DefaultPartition contains all nodes.
	DefaultPartition = "all"
	// PartitionLabel is the label that adds a node to a second partition.
	PartitionLabel = "partition"
	// JobsLabel is reported by every agent that can run jobs; earlier releases would run a job as a plain command
	// (JB8). Users cannot set it, and label listings omit it.
	JobsLabel = "_jobs"
)
