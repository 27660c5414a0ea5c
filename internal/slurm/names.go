package slurm

const (
	// Release is the one of Slurm whose commands Weir follows.
	Release = "22.05.8"
	// ClusterName is that of every cluster of Weir. A command talks to one cluster, so it needs no other.
	ClusterName = "weir"
	// DefaultPartition has all nodes.
	DefaultPartition = "all"
	// PartitionLabel is the label that puts a node into one more partition.
	PartitionLabel = "partition"
	// JobsLabel is stated by every agent that can run jobs. Earlier releases would run a job as a plain command. People cannot give a label
	// of this name, and lists of labels leave it out.
	JobsLabel = "_jobs"
)
