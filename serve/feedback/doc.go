// Package feedback records the outcomes of predictions: which version served each key of a rollout, and the feedback
// that clients send later.
//
// A gateway writes both to a Journal on its node's disk. The node's agent calls Upload to move completed journals to
// the blob store as segments, each of which is counted once. The leader's Board computes verdicts from the segments
// alone, so an A/B test survives the loss of any gateway, agent or leader.
//
// Feedback that names a request ID takes the same path, with or without a rollout. A Recorder in each serving process
// stores the predictions for such requests, and Board.Live matches the two.
package feedback
