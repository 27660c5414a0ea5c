// Package planted defines deliberate bugs in the training protocol, which the simulator must detect. Code asks at the
// place of the mistake whether it is planted; the answer is a constant no, and costs nothing, unless the program is
// built with the tag "planted". Then package training/sim plants one after the other, and each must be found.
package planted

// Bug is a mistake. The sentence says what the code does then.
type Bug int

// Most are weaker readings of the rules in training/DESIGN.md. Some were there until the simulator found them.
const (
	None              Bug = iota
	HalfApplied           // a follower changes its values while an update arrives, and not when it has the whole of it
	JoiningIgnored        // a primary reports a joining copy, and does not wait for it before it is listed
	PromotedPublishes     // a promoted copy answers with its newest version before the other listed copies hold it
	FrozenIsLost          // a worker waits for a checkpoint whose frozen part died with a primary
	InterruptsAll         // a worker begins the training step again under each assignment
	DropsStaged           // in async a promoted copy forgets what it holds and has not applied
	KeepsTail             // in async a follower keeps what it holds beyond the order of a new primary
	KeepsRoom             // a worker reads memory that a replaced server may still write to
	AnyVerdict            // a gradient that is not finite ends the training, whoever says so
	NormForgotten         // a partition that has made the next version no longer tells its part of the norm
	WaitsNoMore           // a primary stops waiting for a follower whose connection broke, before an entry takes it off the list
	AnswersEarly          // a version is answered when it is applied, and not when all copies hold it
	OldFence              // a server takes contributions as a primary that it is no more
	CountsTwice           // in async a push that is sent again counts again
	AnySession            // a copy takes frames of a primary that was replaced, and a primary the words of an earlier session
	ScalesLent            // a server computes in gradients that a worker has lent, and may send again
	OnlyListed            // all go back to a checkpoint when the last listed copy dies, although a joining one has everything
	AnyHeir               // a joining copy that is promoted goes on with what it has, although no primary vouched for it
	MissesMoves           // a partition that has moved away and back is taken for one that has stayed
	EvictsLastCopy        // a server is set aside for a failed link although it has become the last copy of a partition
	BothEnds              // racing verdicts set both ends of a failed link aside
	NumBugs
)
