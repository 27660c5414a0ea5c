// Package boost trains gradient-boosted decision trees. It performs no I/O and starts no goroutine.
//
// The trees depend only on the rows and the [Config], not on the number of replicas or partitions, nor on when a replica
// was restored. Gradients are rounded to integers row by row, so their sums are exact in any order.
//
// Every replica first passes all training rows through a [Survey], which yields the same [Problem] everywhere, and then
// loads its own range of rows into a [Replica]. One step of training is:
//
//  1. Each replica sends [Replica.Payload] to each partition: the histograms of the newest leaves, for that
//     partition's share of the features.
//  2. Each partition calls [Search], which is stateless, on the payloads of all replicas. The result is a vector of
//     [CandidatesLen] finite numbers: the best split of each leaf.
//  3. Each replica passes the concatenated vectors to [Replica.Apply], which splits the best leaves and returns records.
//
// Records are rows of [RecordWidth] finite numbers. They are the same on all replicas, and form an append-only log that
// is the whole state of the job: [Replica.Restore] continues from it, and [Problem.Result] converts it to a forest.
// [Train] runs these steps in one process.
package boost
