package format

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/slurm"
)

// InfoOptions are the options of sinfo.
var InfoOptions = slices.Concat(slurm.Options{
	{Long: "nodes", Short: 'n', Value: "HOSTS", Help: "only these nodes"},
	{Long: "partition", Short: 'p', Value: "NAMES", Variable: "SINFO_PARTITION", Help: "only these partitions"},
	{Long: "states", Short: 't', Value: "STATES", Help: "only nodes in these states: idle, mix, alloc, drain, down"},
	{Long: "dead", Short: 'd', Help: "only nodes that are not responding"},
	{Long: "responding", Short: 'r', Help: "only nodes that are responding"},
	{Long: "Node", Short: 'N', Help: "show one line per node"},
	{Long: "summarize", Short: 's', Help: "show one line per partition"},
	{Long: "list-reasons", Short: 'R', Help: "show why nodes are down or drained"},
	{Long: "exact", Short: 'e', Help: "group nodes only if they have the same CPUs and memory"},
	{Long: "long", Short: 'l', Help: "show more columns"},
	{Long: "Format", Short: 'O', Value: "FIELDS", Help: "columns by name, such as NodeList,Gres:30,GresUsed"},
	{Long: "format", Short: 'o', Value: "FORMAT", Variable: "SINFO_FORMAT", Help: "columns as a format string, such as \"%20N %c %m %G\""},
	{Long: "sort", Short: 'S', Value: "LETTERS", Variable: "SINFO_SORT", Help: "sort by these fields, such as P,-m"},
	{Long: "noheader", Short: 'h', Help: "omit the header"},
	{Long: "iterate", Short: 'i', Value: "SECONDS", Help: "repeat the output at this interval"},
	{Long: "json", Help: "print JSON"},
	{Long: "yaml", Help: "print YAML"},
	{Long: "reservation", Short: 'T'},
	{Long: "all", Short: 'a'},
	{Long: "hide"},
	{Long: "noconvert"},
	{Long: "verbose", Short: 'v'},
}, federationOptions)

// NoReservations is the output of every query for reservations, which Weir does not have.
const NoReservations = "No reservations in the system\n"

// Info is one invocation of sinfo.
type Info struct {
	line  slurm.Line
	names []string
	// states lists alternatives: a node matches if it passes all tests of any one element.
	states [][]func(node) bool
}

// group is a row of sinfo's output: nodes that have the same values in the requested columns.
type group struct {
	partition string
	nodes     []node
	view      View
}

// NewInfo parses an sinfo command line.
func NewInfo(line slurm.Line) (i *Info, err error) {
	if len(line.Args) > 0 {
		return nil, fmt.Errorf("Unrecognized option: %s", line.Args[0]) //lint:ignore ST1005 Slurm's wording
	}
	i = &Info{line: line}
	if i.names, err = slurm.ExpandHosts(line.Value("nodes")); err != nil {
		return nil, err
	}
	for _, alternative := range line.List("states") {
		var tests []func(node) bool
		for name := range strings.SplitSeq(alternative, "&") {
			test := nodeTest(strings.ToLower(name))
			if test == nil {
				//lint:ignore ST1005 Slurm's wording
				return nil, fmt.Errorf("Bad state string: %q\nvalid states: idle,mixed,allocated,drain,drained,draining,down,no_respond", name)
			}
			tests = append(tests, test)
		}
		i.states = append(i.states, tests)
	}
	_, err = i.table(nil)
	return i, cmp.Or(err, CheckClusters(line))
}

// nodeTest returns the predicate for a node state, or nil if Slurm has no such state.
func nodeTest(state string) func(node) bool {
	switch state {
	case "all":
		return func(node) bool { return true }
	case "idle", "down", "mix", "mixed":
		return func(n node) bool { return strings.HasPrefix(n.baseState(), state) }
	case "alloc", "allocated":
		return node.isBusy
	case "drain":
		return node.isDrained
	case "drained":
		return func(n node) bool { return n.isDrained() && !n.isBusy() }
	case "draining", "drng":
		return func(n node) bool { return n.isDrained() && n.isBusy() }
	case "no_respond":
		return func(n node) bool { return !n.GetConnected() }
	case "cloud", "comp", "completing", "fail", "future", "futr", "maint", "npc", "perfctrs", "planned", "power_down", "powering_down",
		"powered_down", "powering_up", "reboot", "reboot_issued", "reboot_requested", "resv", "reserved", "unk", "unknown":
		return func(node) bool { return false }
	}
	return nil
}

// table returns the output table. Its default columns are wide enough for the names of nodes and their partitions.
func (i *Info) table(nodes []node) (table[group], error) {
	partitionWidth, nodeWidth := len("PARTITION"), len("NODELIST ")
	for _, n := range nodes {
		partitionWidth, nodeWidth = max(partitionWidth, len(n.labels[slurm.PartitionLabel])), max(nodeWidth, len(n.GetName()))
	}
	format, order := "%#P %.5a %.10l %.6D %.6t %N", "P,-t"
	switch long := i.line.Has("long"); {
	case i.line.Has("summarize"):
		format = "%#P %.5a %.10l %.16F %N"
	case i.line.Has("Node") && long:
		format = "%#N %.6D %.#P %.11T %4c %.8z %.6m %.8d %.6w %.8f %20E"
	case i.line.Has("Node"):
		format = "%#N %.6D %.#P %6t"
	case i.line.Has("list-reasons") && long:
		format, order = "%20E %12U %19H %6t %N", "N"
	case i.line.Has("list-reasons"):
		format, order = "%20E %9u %19H %N", "N"
	case long:
		format = "%#P %.5a %.10l %.10s %.4r %.8h %.10g %.6D %.11T %N"
	}
	if i.line.Has("Node") {
		order = "N"
	}
	format = strings.NewReplacer("#P", fmt.Sprint(partitionWidth, "P"), "#N", fmt.Sprint(nodeWidth, "N")).Replace(format)
	return newTable(nodeFields, i.line, format, order)
}

// Warnings returns the nonfatal errors in the command line.
func (i *Info) Warnings() []string {
	t, _ := i.table(nil) // NewInfo has checked the error.
	return t.warnings()
}

// Print formats the nodes of a cluster.
func (i *Info) Print(records []*weirv1.Node, view View) (string, error) {
	if i.line.Has("reservation") {
		return NoReservations, nil
	}
	nodes := nodesOf(records)
	partitions := slices.DeleteFunc(partitionsOf(nodes), func(name string) bool { return !matchesAny(i.line.List("partition"), name) })
	t, err := i.table(nodes)
	if err != nil {
		return "", err
	}
	nodes = slices.DeleteFunc(nodes, func(n node) bool { return !i.includes(n) })
	if wantsStructured(i.line) {
		return printStructured(i.line, "nodes", nodes, nodeData)
	}
	var out strings.Builder
	header := !i.line.Has("noheader")
	if header && (i.line.Has("long") || i.line.Has("iterate")) {
		out.WriteString(view.dateLine())
	}
	t.write(&out, i.groups(t.layout, partitions, nodes, view), header)
	return out.String(), nil
}

func (i *Info) includes(n node) bool {
	inState := len(i.states) == 0 || slices.ContainsFunc(i.states, func(tests []func(node) bool) bool {
		return !slices.ContainsFunc(tests, func(test func(node) bool) bool { return !test(n) })
	})
	return inState && matchesAny(i.names, n.GetName()) && matchesAny(i.line.List("partition"), n.partitions()...) &&
		!(i.line.Has("dead") && n.GetConnected()) && !(i.line.Has("responding") && !n.GetConnected()) &&
		!(i.line.Has("list-reasons") && n.inService())
}

// groups merges nodes that are equal in all columns except those that aggregate.
func (i *Info) groups(l layout[group], partitions []string, nodes []node, view View) []group {
	aggregatedFields := "NDAFC"
	if !i.line.Has("exact") {
		aggregatedFields += "cmeXz"
	}
	byPartition := slices.ContainsFunc(l.columns, func(c column[group]) bool { return c.letter == 'P' || c.letter == 'R' })
	var groups []group
	indexes, seen := map[string]int{}, map[string]bool{}
	for _, partition := range partitions {
		prevLen := len(groups)
		for _, n := range nodes {
			if !slices.Contains(n.partitions(), partition) || (seen[n.GetName()] && !byPartition && !i.line.Has("Node")) {
				continue
			}
			single, key := group{partition, []node{n}, view}, ""
			for _, c := range l.columns {
				if c.value != nil && !strings.ContainsRune(aggregatedFields, rune(c.letter)) {
					key += c.value(single).text + "\x00"
				}
			}
			if idx, ok := indexes[key]; ok && !i.line.Has("Node") {
				groups[idx].nodes = append(groups[idx].nodes, n)
			} else {
				indexes[key], groups = len(groups), append(groups, single)
			}
			seen[n.GetName()] = true
		}
		if len(groups) == prevLen && byPartition && !i.line.Has("Node") && !i.line.Has("list-reasons") {
			groups = append(groups, group{partition, nil, view})
		}
	}
	return groups
}

// nodeFields lists sinfo's fields.
var nodeFields = fields[group]{
	{'P', "partition", "PARTITION", func(g group) cell { return g.partitionCell("*") }},
	{'R', "partitionname", "PARTITION", func(g group) cell { return g.partitionCell("") }},
	{'N', "nodelist", "NODELIST", func(g group) cell { return text(hostList(names(g.nodes))) }},
	{'n', "nodehost", "HOSTNAMES", commonField(node.GetName)},
	{'o', "nodeaddr", "NODE_ADDR", commonField(node.GetHost)},
	{'D', "nodes", "NODES", func(g group) cell { return numberCell(len(g.nodes)) }},
	{'A', "nodeai", "NODES(A/I)", func(g group) cell { return g.count(nodeUse, "%[1]d/%[2]d") }},
	{'F', "nodeaiot", "NODES(A/I/O/T)", func(g group) cell { return g.count(nodeUse, "%d/%d/%d/%d") }},
	{'C', "cpusstate", "CPUS(A/I/O/T)", func(g group) cell { return g.count(cpuUse, "%d/%d/%d/%d") }},
	{'t', "statecompact", "STATE", func(g group) cell { return g.state(true) }},
	{'T', "statelong", "STATE", func(g group) cell { return g.state(false) }},
	{0, "statecomplete", "STATECOMPLETE", commonField(func(n node) string { return strings.ToLower(n.completeState()) })},
	{'c', "cpus", "CPUS", minField(node.cpus, "")},
	{'X', "sockets", "SOCKETS", minField(node.cpus, "")},
	{'z', "socketcorethread", "S:C:T", minField(node.cpus, ":1:1")},
	{'m', "memory", "MEMORY", minField(node.megabytes, "")},
	{'e', "freemem", "FREE_MEM", minField(func(n node) int64 { return n.megabytes() - n.usedMegabytes() }, "")},
	{0, "allocmem", "ALLOCMEM", commonField(func(n node) string { return fmt.Sprint(n.usedMegabytes()) })},
	{'G', "gres", "GRES", commonField(func(n node) string { return orNull(n.gres(n.GetCapacity())) })},
	{0, "gresused", "GRES_USED", commonField(func(n node) string { return orNull(n.gres(n.GetUsed())) })},
	{'f', "features", "AVAIL_FEATURES", commonField(func(n node) string { return orNull(n.features()) })},
	{'b', "features_act", "ACTIVE_FEATURES", commonField(func(n node) string { return orNull(n.features()) })},
	{'v', "version", "VERSION", commonField(node.GetVersion)},
	{'E', "reason", "REASON", commonField(func(n node) string { reason, _, _ := n.reason(); return cmp.Or(reason, "none") })},
	{'u', "user", "USER", commonField(func(n node) string { _, _, user := n.reason(); return cmp.Or(user, "Unknown") })},
	{'U', "userlong", "USER", func(g group) cell {
		return commonField(func(n node) string {
			if _, _, user := n.reason(); user != "" {
				return g.view.userAndUID(user)
			}
			return "Unknown"
		})(g)
	}},
	{'H', "timestamp", "TIMESTAMP", func(g group) cell {
		return commonField(func(n node) string { _, since, _ := n.reason(); return g.view.formatTime(since, "Unknown") })(g)
	}},

	{'a', "available", "AVAIL", constantField[group]("up")},
	{'B', "maxcpuspernode", "MAX_CPUS_PER_NODE", constantField[group]("UNLIMITED")},
	{'d', "disk", "TMP_DISK", constantField[group]("0")},
	{'g', "groups", "GROUPS", constantField[group]("all")},
	{'h', "oversubscribe", "OVERSUBSCRIBE", constantField[group]("NO")},
	{'I', "priorityjobfactor", "PRIO_JOB_FACTOR", constantField[group]("1")},
	{'l', "time", "TIMELIMIT", constantField[group]("infinite")},
	{'L', "defaulttime", "DEFAULTTIME", constantField[group]("n/a")},
	{'M', "preemptmode", "PREEMPT_MODE", constantField[group]("REQUEUE")},
	{'O', "cpusload", "CPU_LOAD", constantField[group]("N/A")},
	{'p', "prioritytier priority", "PRIO_TIER", constantField[group]("1")},
	{'r', "root", "ROOT", constantField[group]("no")},
	{'s', "size", "JOB_SIZE", constantField[group]("1-infinite")},
	{'S', "allocnodes", "ALLOCNODES", constantField[group]("all")},
	{'V', "cluster", "CLUSTER", constantField[group]("N/A")},
	{'w', "weight", "WEIGHT", constantField[group]("1")},
	{'Y', "cores", "CORES", constantField[group]("1")},
	{'Z', "threads", "THREADS", constantField[group]("1")},
	{0, "comment", "COMMENT", constantField[group]("(null)")},
}

func names(nodes []node) []string {
	list := make([]string, len(nodes))
	for i, n := range nodes {
		list[i] = n.GetName()
	}
	return list
}

// partitionCell returns the partition's name. The default partition sorts first, and has the given mark appended to its
// name.
func (g group) partitionCell(mark string) cell {
	if g.partition == slurm.DefaultPartition {
		return cell{text: g.partition + mark, rank: -1}
	}
	return text(g.partition)
}

func (g group) state(short bool) cell {
	if len(g.nodes) == 0 {
		return text("n/a")
	}
	return g.nodes[0].state(short)
}

// commonField builds a field whose value is the same for all nodes of a group.
func commonField(value func(node) string) func(group) cell {
	return func(g group) cell {
		if len(g.nodes) == 0 {
			return text("n/a")
		}
		return text(value(g.nodes[0]))
	}
}

// minField builds a field that shows the smallest value in a group, followed by "+" if others are larger.
func minField(value func(node) int64, suffix string) func(group) cell {
	return func(g group) cell {
		values := []int64{0}
		for i, n := range g.nodes {
			values = append(values[:i], value(n))
		}
		c := numberCell(slices.Min(values))
		if slices.Max(values) > c.rank {
			c.text += "+"
		}
		c.text += suffix
		return c
	}
}

// count formats the group's allocated, idle, out-of-service and total counts.
func (g group) count(usage func(node) (allocated, total int64), format string) cell {
	var allocated, idle, all int64
	for _, n := range g.nodes {
		used, total := usage(n)
		allocated, all = allocated+used, all+total
		if n.inService() {
			idle += total - used
		}
	}
	return cell{text: fmt.Sprintf(format, allocated, idle, all-allocated-idle, all), rank: allocated}
}

func nodeUse(n node) (allocated, total int64) { return int64(boolToInt(n.isBusy())), 1 }

func cpuUse(n node) (allocated, total int64) { return n.usedCPUs(), n.cpus() }
