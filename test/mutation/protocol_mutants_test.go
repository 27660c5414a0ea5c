package mutation

// protocolMutant is a bug in the training protocol, which the simulator must catch.
type protocolMutant struct {
	// name ends with the rule that the bug breaks.
	name    string
	patches []patch
}

func (m protocolMutant) String() string { return m.name }

// protocolMutants lists the bugs by area. Some were real, and the simulator found them. Each recompiles the packages
// between its files and the simulator, so patch training/server or training/worker where there is a choice.
var protocolMutants = map[string][]protocolMutant{
	"links": {
		{"an upload that advances counts as silence (W9)", []patch{
			{"internal/transport/linkfail/silence.go", " || a.Delivered >= s.last.Delivered+minDelivered", ""},
		}},
	},
	"replication": {
		{"a promoted backup applies an incomplete update (B2)", []patch{
			{
				"training/server/primary.go",
				`invariant.Equal(len(p.unapplied), 0, "B2")`,
				"if p.incoming != nil { copy(p.state.Newest().Data, p.incoming.dense) }",
			},
		}},
		{"a promoted backup discards its unapplied updates (B2)", []patch{
			{
				"training/server/primary.go",
				"func (p *Partition) promote(out *Out) error {",
				"func (p *Partition) promote(out *Out) error { p.unapplied = p.unapplied[:0]",
			},
		}},
		{"a version is served before all copies hold it (B3)", []patch{
			{"training/server/responses.go", "if !p.isReplicated(h.Version) {", "if false {"},
		}},
		{"a worker takes a backup's values for another version (B11)", []patch{
			{"training/server/responses.go", "p.state.Read(r.header.Version); err == nil", "p.state.Read(p.state.Oldest()); err == nil"},
			{"test/sim/shortcuts.go", " && shard.Checksum(r.values) == published.header.Digest", " && shard.Checksum(r.values) != 0"},
		}},
		{"a joining copy lacks the sums that were previewed (C10)", []patch{
			{"training/server/snapshot.go", "p.preview.void() //", "//"},
			{"training/server/primary.go", "if copies.Fence != p.copies.Fence {", "if false {"},
		}},
		{"a preview uses values that have not arrived (C10)", []patch{
			{"training/server/preview.go", "min(values, v.arriving[i].arrived)", "max(values, v.arriving[i].arrived)"},
		}},
		{"a server adds gradients without rounding them (C11)", []patch{
			{"training/shard/adder.go", "a.Format.Add(sum, rightTotal, a.offset)", "kernel.Add(sum, rightTotal)"},
		}},
		{"a primary does not wait for a joining copy that it has reported (B4)", []patch{
			{
				"training/server/primary.go",
				"f.caughtUp = true\n\t\t\tf.inSync = true",
				"f.caughtUp = true",
			},
		}},
		{"a primary stops waiting for a lost backup before it is unlisted (B4)", []patch{
			{
				"training/server/primary.go",
				"if f.inSync && (!f.known || f.position < position) {",
				`if f.lostReason == "" && f.inSync && (!f.known || f.position < position) {`,
			},
		}},
		{"a promoted copy publishes before the others have reported (B5)", []patch{
			{
				"training/server/primary.go",
				"if f.inSync && (!f.known || f.position < position) {",
				"if f.inSync && f.known && f.position < position {",
			},
		}},
		{"a worker waits for a checkpoint that was lost with a primary (B5)", []patch{
			{"test/sim/worker.go", "if moved { // The frozen", "if false { // The frozen"},
		}},
		{"an async backup keeps updates that the new primary lacks (B6)", []patch{
			{"training/server/follower.go", "case p.deterministic():", "case true:"},
		}},
		{"frames of earlier sessions are accepted (B6)", []patch{
			{"training/server/follower.go", "if h.Digest != p.session {", "if false {"},
			{"training/server/follower.go", "return h.Digest == p.session", "return true"},
			{"training/server/primary.go", " || f.session != h.Request", ""},
		}},
		// Its seed relies on restless coordinators, which CI does not have, so each part is in regressionMutants too.
		{"a move away and back goes unnoticed (B7)", []patch{
			{"training/gang.go", " || c.Promoted != previous.Promoted", ""},
			{"training/server/follower.go", "return !h.Fence.Less(p.copies.Promoted)", "return true"},
			{"training/server/partition.go", " && !fence.Less(p.copies.Promoted)", ""},
			restless,
		}},
		{"a joining copy takes over although it was never in sync (B9)", []patch{
			{"training/server/primary.go", "inherits && p.inSyncFence != copies.Inherited {", "inherits && false {"},
		}},
	},
	"contributions": {
		{"a demoted primary accepts gradients (AS1)", []patch{
			{"training/server/partition.go", "!p.acceptsFence(h.Fence) || ", ""},
		}},
		{"a worker restarts the step on every assignment (AS2)", []patch{
			{"training/worker/worker.go", "if old.GetLineage() != next.GetLineage() {", "if true {"},
		}},
		{"a partition forgets its norm once it has the next version (P4)", []patch{
			{
				"training/server/partition.go",
				"return p.norm.version, p.norm.part",
				"if !p.awaitingNorm { return 0, shard.NormTerm{} }; return p.norm.version, p.norm.part",
			},
		}},
		{"a retried async push counts twice (M1)", []patch{
			{"training/server/async.go", "if !p.state.Accepts(&c) {", "if false {"},
			{"training/shard/async.go", "case c.Step < lowest:", "case false:"},
			{"training/shard/async.go", "case c.Step == lowest && lowest != highest:", "case false:"},
		}},
		{"a server scales a borrowed gradient in place (W3)", []patch{
			{"training/shard/async.go", "if c.Borrowed {", "if false {"},
			{"training/shard/table.go", "if u.borrowed { // The worker", "if false { // The worker"},
		}},
		{"a worker keeps memory that a replaced server may write (W3)", []patch{
			{"training/worker/worker.go", "if w.sharesMemory[server] {", "if false {"},
		}},
	},
	"transfer": {
		{"the first missing replica waits for room (C7)", []patch{
			{"training/server/admission.go", "if own <= first {", "if false {"},
		}},
		{"the grants of a closed connection keep their room (C7)", []patch{
			{"training/server/partition.go", "p.admission.forget(func(o *offer) bool { return o.from == peer })", ""},
		}},
		{"a pull overtakes a push that waits for room (C7)", []patch{
			{"training/worker/outbox.go", "case followsPush,", "case followsPush && false,"},
		}},
		{"a worker pushes an unfinished gradient (C8)", []patch{
			{"training/worker/outbox.go", "inUse := computing && (!gate.IsFinal(e.Header.Partition) || (!isPush && gate.SharesMemory()))", "inUse := computing && (!isPush && gate.SharesMemory())"},
		}},
		{"a worker pulls into parameters that it still reads (C8)", []patch{
			{"training/worker/outbox.go", "inUse := computing && (!gate.IsFinal(e.Header.Partition) || (!isPush && gate.SharesMemory()))", "inUse := computing && (!gate.IsFinal(e.Header.Partition))"},
		}},
		{"a relay waits for a worker that has disconnected (C9)", []patch{
			{"training/relay/relay.go", "p.senders = slices.DeleteFunc(p.senders, func(s sender) bool { return s.peer == peer })", ""},
		}},
		{"a relayed sum lacks the request for a checkpoint (C9)", []patch{
			{"training/relay/relay.go", "push.Flags |= training.FlagFreeze", ""},
		}},
	},
	"coordinator": {
		{"the job rolls back although a joining copy is in sync (B9)", []patch{
			{"state/assignment.go", "current = training.Inherit(current, servers)", ""},
		}},
		{"a deposed primary fails the job (I4)", []patch{
			{
				"state/topology/copies.go",
				"if o.ID.Role != weirv1.Role_ROLE_PS || len(o.Step.GetAssignment().GetCopies()) == 0 {",
				"if true {",
			},
		}},
		{"a failed link costs the last copy of a partition (L7)", []patch{
			{"state/late.go", `if proc.LastCopies(o.Step)[o.Task.Id] && (!late.LastCopy || late.Peer != "") {`, "if false {"},
		}},
		{"both ends of a failed link are set aside (L7)", []patch{
			{"state/late.go", "if !slices.ContainsFunc(others, func(t *weirv1.Task) bool { return t.Id == late.Peer }) {", "if false {"},
		}},
	},
}
