package sim

import "time"

// point is a fault injection point, usually between two actions of a process.
type point int

const (
	beforeHandle   point = iota // a server has read the payload of a worker's frame
	afterHandle                 // it has handled the frame, and has sent only to followers
	beforeRespond               // it has sent some of the responses
	beforePiece                 // it is about to send a frame to another server
	beforeFollow                // a follower has received a frame from its primary
	afterFollow                 // it has handled the frame but not acknowledged it
	afterAck                    // a primary has received an acknowledgment but not responded to workers
	afterCatchUp                // a follower has applied its queued updates
	afterSettle                 // an update was applied after the global norm arrived
	afterSnapshot               // a snapshot frame was sent
	afterLose                   // a primary has lost a follower
	beforeReport                // a report to the coordinators is about to be sent
	afterReport                 // the report is in flight
	beforeEntry                 // an entry is about to be applied
	afterEntry                  // its effects are being delivered
	beforeAssign                // a process has received a newer assignment
	afterAssign                 // a partition has adopted a new copy list
	halfWritten                 // a server has written half of a response to a worker's shared memory
	beforeRequest               // a worker is about to send a frame
	beforeResponse              // a worker has received a response
	afterCompute                // a worker has computed its gradients
	partWritten                 // a checkpoint part is written but not reported
	beforeRelay                 // a relay has received a frame, or is about to send one
	numPoints
)

var pointNames = [numPoints]string{
	"before-handle", "after-handle", "before-answer", "before-piece", "before-follow", "after-follow", "after-heard", "after-catch-up", "after-settle",
	"after-snapshot", "after-lose", "before-report", "after-report", "before-entry", "after-entry", "before-assign", "after-assign", "half-written",
	"before-request", "before-answered", "after-compute", "part-written", "before-relay",
}

func (p point) String() string { return pointNames[p] }

// kind is a type of fault.
type kind int

const (
	crash          kind = iota // the process dies and is replaced
	freeze                     // it pauses and resumes later
	cut                        // one of its connections breaks
	drain                      // its node is drained
	grow                       // the job scales up by one server
	shrink                     // the job scales down by one server
	memoryPressure             // a server drops a backup under memory pressure
	outage                     // the coordinators have no quorum for a while
	preempt                    // the job is preempted and restarts
	oneWay                     // its node receives nothing from another node for a while
	blackHole                  // its node receives only frames without a payload, as behind a wrong MTU
	congestion                 // its node's link is so slow that a payload takes seconds
	numKinds
)

var kindNames = [numKinds]string{
	"crash", "freeze", "cut", "drain", "grow", "shrink", "squeeze", "outage", "preempt", "one-way", "black-hole", "congestion",
}

func (k kind) String() string { return kindNames[k] }

// fault is injected when its point is reached for the nth time.
type fault struct {
	kind kind
	at   point
	nth  int
	// duration is the duration of a freeze, an outage or a link failure.
	duration time.Duration
	// task and version replace nth in scenarios: the fault is injected when that task first reaches the point after the
	// version was published.
	task    string
	version uint64
	fired   bool
	// peer selects, in scenarios, the process on the sending side of a failed link.
	peer string
}
