// Package planted defines deliberate bugs in the training protocol, which the simulator must detect. Protocol code
// calls Is at the site of each bug. Without the build tag "planted", Is is constant false and costs nothing. With the
// tag, package training/sim enables each bug in turn and must detect it.
package planted

// Bug identifies a deliberate bug. Each constant's comment describes the faulty behavior.
type Bug int

// Most bugs weaken a rule in training/DESIGN.md. Some were real bugs that the simulator found.
const (
	None              Bug = iota
	HalfApplied           // a backup applies an update before it has received all of it
	JoiningIgnored        // a primary reports a joining copy but does not wait for it until it is listed
	PromotedPublishes     // a promoted copy serves its latest version before the other listed copies have it
	FrozenIsLost          // a worker waits for a checkpoint whose frozen part was lost with a primary
	InterruptsAll         // a worker restarts the training step on every new assignment
	DropsStaged           // in async mode, a promoted copy discards its staged updates
	KeepsTail             // in async mode, a backup keeps updates beyond the new primary's sequence
	KeepsRoom             // a worker reads a buffer that a replaced server may still write to
	AnyVerdict            // a non-finite gradient fails the job regardless of which process reports it
	NormForgotten         // a partition stops sending its partial norm once it has computed the next version
	WaitsNoMore           // a primary stops waiting for a disconnected backup before its removal is committed
	AnswersEarly          // a version is served once it is applied, before all copies have it
	OldFence              // a demoted primary still accepts gradients
	CountsTwice           // in async mode, a retried push is counted twice
	AnySession            // a backup accepts frames from a replaced primary, and a primary those of an old session
	ScalesLent            // a server modifies borrowed gradient buffers that the worker may resend
	OnlyListed            // the job rolls back when the last listed copy fails, although a joining copy is in sync
	AnyHeir               // a promoted joining copy continues although no primary confirmed that it is in sync
	MissesMoves           // a partition that moved away and back is treated as if it had not moved
	EvictsLastCopy        // a server is set aside for a failed link although it holds the last copy of a partition
	BothEnds              // racing verdicts set both ends of a failed link aside
	NoRoomForFirst        // the first missing replica waits for room like any other
	GrantLeaks            // the grants of a closed connection keep their room
	PullsEarly            // a worker sends its pull while a push for the same partition still waits for room
	PushesUnfinished      // a worker pushes a partition before the backward pass has finished it
	OverwritesInUse       // a worker pulls into the parameters that its backward pass still reads
	RelayWaitsForever     // a relay keeps waiting for a worker that has disconnected
	RelayDropsFreeze      // a relay's sum lacks replica 0's request for a checkpoint
	NumBugs
)
