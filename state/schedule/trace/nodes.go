package trace

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"unicode"

	"github.com/weir-ml/weir/state/schedule"
	"github.com/weir-ml/weir/workflow"
)

// maxCPUs limits the number of CPUs, and of GPUs, per node.
const maxCPUs = 1 << 20

// ParseNodes builds a cluster from node types such as "128x32cpu,256GiB,8gpu". Memory and GPUs are optional.
func ParseNodes(kinds []string) ([]schedule.Node, error) {
	var nodes []schedule.Node
	withMemory := 0
	for _, kind := range kinds {
		count, perUnit, err := parseKind(kind)
		if err != nil {
			return nil, fmt.Errorf("%.80q: %w; use a form such as 128x32cpu,256GiB,8gpu", kind, err)
		}
		if count > MaxNodes-len(nodes) {
			return nil, fmt.Errorf("too many nodes: the limit is %d", MaxNodes)
		}
		if perUnit.MemoryBytes > 0 {
			withMemory++
		}
		for range count {
			nodes = append(nodes, node(len(nodes), perUnit))
		}
	}
	if withMemory > 0 && withMemory < len(kinds) {
		return nil, fmt.Errorf("only %d of %d node types specify memory; specify it for all or for none", withMemory, len(kinds))
	}
	return nodes, nil
}

func parseKind(kind string) (count int, perUnit schedule.Resources, err error) {
	number, parts, found := strings.Cut(kind, "x")
	if count, err = strconv.Atoi(strings.TrimSpace(number)); !found || err != nil || count < 1 {
		return 0, perUnit, errors.New("a node type must start with a node count followed by 'x'")
	}
	for part := range strings.SplitSeq(parts, ",") {
		part = strings.TrimSpace(part)
		number = strings.TrimRightFunc(part, unicode.IsLetter)
		n, err := strconv.ParseInt(strings.TrimSpace(number), 10, 64)
		isCount := err == nil && n >= 0 && n <= maxCPUs
		switch unit := strings.TrimSuffix(strings.ToLower(part[len(number):]), "s"); {
		case unit == "cpu" && isCount:
			perUnit.CPUMillis = 1000 * n
		case unit == "gpu" && isCount:
			perUnit.GPUs = n
		default:
			if len(unit) == 1 && unit != "b" { // Slurm's notation, such as 4G
				part = number + strings.ToUpper(unit) + "iB"
			}
			bytes, ok := workflow.ParseSize(part)
			if !ok || unit == "" || bytes > maxBytes {
				return 0, perUnit, fmt.Errorf("%.40q is not a CPU count, a GPU count or a memory size of up to 32TiB", part)
			}
			perUnit.MemoryBytes = int64(bytes)
		}
	}
	if perUnit.CPUMillis == 0 {
		return 0, perUnit, errors.New("the nodes have no CPUs")
	}
	return count, perUnit, nil
}

func node(index int, capacity schedule.Resources) schedule.Node {
	return schedule.Node{Name: fmt.Sprintf("node%06d", index+1), Capacity: capacity, Free: capacity}
}

// Capacity returns the total capacity of nodes.
func Capacity(nodes []schedule.Node) (sum schedule.Resources) {
	for _, n := range nodes {
		sum = sum.Plus(n.Capacity)
	}
	return sum
}

// portion divides total into numParts near-equal parts and returns the part at index. The first parts get the
// remainder.
func portion(total int64, numParts, index int) int64 {
	return (total + int64(numParts-1-index)) / int64(numParts)
}
