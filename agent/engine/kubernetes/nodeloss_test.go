package kubernetes

import (
	"testing"
	"time"
)

func TestPodsOfALostNodeAreStranded(t *testing.T) {
	const (
		running  = "status: {phase: Running}"
		deleted  = "metadata: {deletionTimestamp: '2027-01-01T12:00:00Z'}\n" + running
		overdue  = "metadata: {deletionTimestamp: '2027-01-01T11:58:00Z'}\n" + running
		patience = "{key: node.kubernetes.io/unreachable, operator: Exists, effect: NoExecute, tolerationSeconds: 600}"
	)
	for name, test := range map[string]struct {
		pod, toleration, ownNode, otherNode string
		want                                bool
	}{
		"another node is lost":            {running, "", "True", "Unknown", false},
		"its node is lost":                {running, "", "Unknown", "True", true},
		"it was scheduled to a lost node": {"status: {phase: Pending}", "", "Unknown", "True", true},
		"it had finished":                 {"status: {phase: Succeeded}", "", "Unknown", "True", false},
		"its kubelet still reports":       {running, "", "False", "True", false},
		"all nodes are unreachable":       {running, "", "Unknown", "Unknown", false},
		"the template tolerates all":      {running, "{operator: Exists}", "Unknown", "True", true},
		"the template waits":              {running, patience, "Unknown", "True", false},
		"the template has waited":         {deleted, patience, "Unknown", "True", true},
		"it is saving":                    {deleted, "", "True", "True", false},
		"its deletion is overdue":         {overdue, "", "True", "True", true},
	} {
		machines := make(map[string]machine)
		for node, status := range map[string]string{"own": test.ownNode, "other": test.otherNode} {
			var m machine
			m.Metadata.Name, m.Status.Conditions = node, []condition{{Type: "Ready", Status: status}}
			machines[node] = m
		}
		tolerant, err := parseTemplate([]byte("spec: {tolerations: [" + test.toleration + "]}"))
		if err != nil {
			t.Fatal(err)
		}
		now := time.Date(2027, 1, 1, 12, 0, 0, 0, time.UTC)
		if got := podOf(t, "spec: {nodeName: own}\n"+test.pod).isStranded(tolerant, unreachableNodes(machines), now); got != test.want {
			t.Errorf("%s: stranded = %v", name, got)
		}
	}
}
