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
)
