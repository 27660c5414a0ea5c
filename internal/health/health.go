// Package health assesses and describes the health of a cluster's coordinators, nodes, blob store and workloads. It is
// pure, and both 'weir doctor' and the console display its output. Start with Check.
package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/humanize"
)

// States of a finding.
const (
	OK      = "ok"
	Warning = "warning"
	Error   = "error"
)

// Subjects of findings.
const (
	topicCoordinators = "coordinators"
	topicGateways     = "gateways"
	topicNodes        = "nodes"
	topicServing      = "serving"
	topicStore        = "store"
	topicWork         = "work"
)

// Check returns one finding for each part of a cluster, plus the findings passed in others, worst first. nodes must list
// all nodes.
func Check(cluster *weirv1.ShowClusterResponse, nodes []*weirv1.Node, now time.Time, others ...*weirv1.Finding) []*weirv1.Finding {
	findings := []*weirv1.Finding{checkCoordinators(cluster), checkNodes(nodes, now), checkStore(cluster.GetStore()), checkQueue(cluster)}
	findings = append(findings, others...)
	rank := func(f *weirv1.Finding) int { return slices.Index([]string{Error, Warning, OK}, f.State) }
	slices.SortStableFunc(findings, func(a, b *weirv1.Finding) int { return cmp.Compare(rank(a), rank(b)) })
	return findings
}

// Summarize describes the cluster briefly: its worst finding if that is an error, and otherwise its load.
func Summarize(findings []*weirv1.Finding, nodes []*weirv1.Node, runs, waiting int) string {
	if worst := findings[0]; worst.State == Error {
		return toSentence(worst.Text)
	}
	ready := 0
	var used, capacity uint64
	for _, n := range nodes {
		if n.GetConnected() {
			ready++
			used, capacity = used+uint64(n.GetUsed().GetCpuMillis()), capacity+uint64(n.GetCapacity().GetCpuMillis())
		}
	}
	percent := 100 * float64(used) / float64(max(capacity, 1))
	text := fmt.Sprintf("%s connected, with %.0f%% of %s in use. ", humanize.Plural(ready, "node is", "nodes are"), percent, formatCPUs(capacity))
	switch {
	case runs == 0 && waiting == 0:
		text += "No runs are active"
	case waiting == 0:
		text += humanize.Plural(runs, "run is", "runs are") + " active, and nothing is queued"
	default:
		text += humanize.Plural(runs, "run is", "runs are") + " active, and the queue has " + humanize.Plural(waiting, "entry", "entries")
	}
	return text + "."
}

func formatCPUs(millis uint64) string {
	if millis == 1000 {
		return "1 CPU"
	}
	return fmt.Sprintf("%.3g CPUs", float64(millis)/1000)
}

func toSentence(text string) string {
	return strings.ToUpper(text[:1]) + strings.TrimSuffix(text[1:], ".") + "."
}

// checkCoordinators reports unresponsive coordinators, and warns if one more failure would lose the quorum.
func checkCoordinators(cluster *weirv1.ShowClusterResponse) *weirv1.Finding {
	leader, voters, unresponsiveVoters := "none", 0, 0
	var unresponsive []string
	for _, c := range cluster.GetCoordinators() {
		if c.GetLeader() {
			leader = c.GetId()
		}
		if c.GetVoter() {
			voters++
		}
		if c.GetSilent() {
			unresponsive = append(unresponsive, c.GetId())
			if c.GetVoter() {
				unresponsiveVoters++
			}
		}
	}
	roles := "leader " + leader
	if followers := describeFollowers(cluster.GetCoordinators()); followers != "" {
		roles += ", followers " + followers
	}
	f := &weirv1.Finding{About: topicCoordinators, State: OK, Text: fmt.Sprintf("%s, %s, version %s",
		humanize.Plural(len(cluster.GetCoordinators()), "coordinator", "coordinators"), roles, cmp.Or(cluster.GetVersion(), "unknown"))}
	if cluster.GetTakesClear() {
		f.State, f.Command = Warning, "weir admin require-tls"
		f.Text += ". Unencrypted calls from other machines are accepted, so tokens can be intercepted; enforce TLS with 'weir admin require-tls'"
	}
	if len(unresponsive) > 0 {
		f.State = Warning
		f.Command = "weir coordinator remove " + unresponsive[0]
		f.Text = strings.Join(unresponsive, " and ") + ": not responding; restart, or remove with 'weir coordinator remove'"
		if (voters-1)/2 <= unresponsiveVoters {
			f.Text += ". The cluster loses quorum if one more coordinator fails"
		}
	}
	return f
}

// NodeState returns a short status for a node: "ready"; "silent 12s", "stopped", "drained" or "quarantined" if it gets
// no new tasks; or "degraded" if it stays in service despite a fault.
func NodeState(n *weirv1.Node, now time.Time) string {
	switch {
	case n.GetStopped() && !n.GetConnected():
		return "stopped"
	case n.GetAwaySince() != nil:
		return fmt.Sprintf("silent %v", now.Sub(n.GetAwaySince().AsTime()).Round(time.Second))
	case !n.GetConnected():
		return "silent"
	case n.GetDrainedAt() != nil:
		return "drained"
	case n.GetQuarantined():
		return "quarantined"
	case n.GetFault() != nil, n.GetGatewayMissing(), len(n.GetWithheldGpus()) > 0:
		return "degraded"
	}
	return "ready"
}

// Fault returns why a node is quarantined or degraded, or "".
func Fault(n *weirv1.Node) string {
	var reasons []string
	if n.GetFault() != nil {
		reasons = append(reasons, n.Fault.Reason)
	} else if n.GetGatewayMissing() {
		reasons = append(reasons, "its gateway does not respond")
	}
	for _, gpu := range n.GetWithheldGpus() {
		reasons = append(reasons, fmt.Sprintf("GPU %s is withheld (%s)", gpu.Id, gpu.Reason))
	}
	return strings.Join(reasons, "; ")
}

// Describe explains why a node is not ready, or returns "" if it is.
func Describe(n *weirv1.Node, now time.Time) string {
	state := NodeState(n, now)
	switch {
	case state == "ready":
		return ""
	case state == "quarantined", state == "degraded":
		return fmt.Sprintf("%s is %s: %s", n.GetName(), state, Fault(n))
	case state == "drained" && n.GetTasks() == 0:
		return n.GetName() + " is drained and can be stopped"
	case state == "drained":
		return fmt.Sprintf("%s is drained but still has %s", n.GetName(), humanize.Plural(int(n.GetTasks()), "task", "tasks"))
	}
	text := n.GetName() + " " + strings.NewReplacer("silent ", "has been unreachable for ", "silent", "is unreachable", "stopped", "is stopped").Replace(state)
	if n.GetTasks() > 0 {
		text += fmt.Sprintf(" and has %s, which will resume when the node returns or another node has capacity",
			humanize.Plural(int(n.GetTasks()), "task", "tasks"))
	}
	return text
}

// checkNodes reports the nodes that are not ready, and what happens to their tasks.
func checkNodes(nodes []*weirv1.Node, now time.Time) *weirv1.Finding {
	ready := 0
	var problems []string
	states := make(map[string]bool)
	for _, n := range nodes {
		states[NodeState(n, now)] = true
		if text := Describe(n, now); text != "" {
			problems = append(problems, text)
		} else {
			ready++
		}
	}
	f := &weirv1.Finding{About: topicNodes, State: OK, Text: humanize.Plural(ready, "node is", "nodes are") + " ready"}
	if len(problems) > 0 {
		f.State, f.Text = Warning, f.Text+"; "+joinTruncated(problems, "; ")
	}
	switch {
	case ready > 0 || states["degraded"]:
	case states["quarantined"]:
		f.State = Error
		f.Text = f.Text + "; no work can start until a node is repaired"
		f.Command = "weir node ls"
	default:
		f.State = Error
		f.Text = f.Text + "; no work can start until you add a node with 'weir agent'"
		f.Command = "weir agent"
	}
	return f
}

// lowSpace is the free disk space, in bytes, below which the blob store gets a warning.
const lowSpace = 5 << 30

func checkStore(s *weirv1.StoreStatus) *weirv1.Finding {
	f := &weirv1.Finding{About: topicStore, State: OK, Text: "the blob store is writable"}
	free := fmt.Sprintf("%.3g GiB", float64(s.GetFreeBytes())/(1<<30))
	switch {
	case s.GetProblem() != "":
		f.State, f.Text = Error, strings.TrimSpace(s.GetProblem()+"\n"+s.GetLogArchiveProblem())
	case s.GetLogArchiveProblem() != "":
		f.State, f.Text = Warning, s.GetLogArchiveProblem()
	case s.GetTotalBytes() > 0 && s.GetFreeBytes() < lowSpace:
		f.State, f.Command = Warning, "weir store"
		f.Text = free + " free on the blob store's disk; if it fills up, training jobs continue without checkpoints and cannot finish"
	case s.GetTotalBytes() > 0:
		f.Text += ", with " + free + " free"
	}
	return f
}

// checkQueue reports waiting work.
func checkQueue(cluster *weirv1.ShowClusterResponse) *weirv1.Finding {
	f := &weirv1.Finding{About: topicWork, State: OK, Text: "no runs are queued"}
	var stuck []string
	for _, w := range cluster.GetQueue() {
		stuck = append(stuck, w.GetName()+" is waiting: "+w.GetReason())
	}
	if len(stuck) > 0 {
		f.State, f.Text = Warning, joinTruncated(stuck, "\n")
		if omitted := int(cluster.GetTotalWaiting()) - len(cluster.GetQueue()); omitted > 0 {
			f.Text += fmt.Sprintf("\nand %d more", omitted)
		}
	}
	return f
}

// maxListed limits the items that a finding lists.
const maxListed = 10

func joinTruncated(items []string, separator string) string {
	more := len(items) - maxListed
	if more > 0 {
		items = append(slices.Clone(items[:maxListed]), fmt.Sprintf("and %d more", more))
	}
	return strings.Join(items, separator)
}
