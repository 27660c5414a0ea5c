// Package feedback records the outcomes of a rollout: which version served each key, and the feedback that clients send
// later.
//
// A gateway writes both to a Journal on its node's disk. The node's agent calls Upload to move completed journals to
// the blob store as segments, each of which is counted once. The leader's Board computes verdicts from the segments
// alone, so an A/B test survives the loss of any gateway, agent or leader.
package feedback
