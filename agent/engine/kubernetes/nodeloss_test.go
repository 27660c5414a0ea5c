package kubernetes

import (
	"context"
	"net"
	"sync"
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
		if got := podOf(t, "spec: {nodeName: own}\n"+test.pod).isStranded(tolerant, unreachableNodes(machines), probeHistory{failingSince: now}, now); got != test.want {
			t.Errorf("%s: stranded = %v", name, got)
		}
	}
}

func TestPodThatRespondsOutlastsItsUnreachableNode(t *testing.T) {
	for probes, want := range map[string]bool{ // One probe every ten seconds, which + passes and - fails.
		"": false, "-": true, "++++++++": false, "+---": false, "+---+---": false, "+----": true,
	} {
		var history probeHistory
		now := time.Date(2027, 1, 1, 12, 0, 0, 0, time.UTC)
		for _, probe := range probes {
			now = now.Add(10 * time.Second)
			history = history.after(probe == '+', now)
		}
		p := podOf(t, "spec: {nodeName: own}\nstatus: {phase: Running}")
		if got := p.isStranded(template{}, map[string]bool{"own": true}, history, now); got != want {
			t.Errorf("after the probes %q: stranded = %v", probes, got)
		}
	}
}

func TestOnlyTheNamedPodPassesAProbe(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	var server sync.WaitGroup
	server.Go(func() { respond(ctx, listener, "train-10") })
	address := listener.Addr().String()
	for name, want := range map[string]bool{"train-10": true, "train-1": false, "train-100": false} {
		if got := responds(t.Context(), address, name); got != want {
			t.Errorf("a probe for %s returned %v", name, got)
		}
	}
	stop()
	server.Wait()
	if responds(t.Context(), address, "train-10") {
		t.Error("a pod that has ended passed a probe")
	}
}

func TestOnlyOtherStorageLiftsTheLimitOfSaves(t *testing.T) {
	for volume, want := range map[string]bool{
		"emptyDir: {}": false, "emptyDir: null": false, "emptyDir: {medium: Memory}": true, "persistentVolumeClaim: {claimName: a}": true,
	} {
		mounted, err := parseTemplate([]byte("spec: {containers: [{name: task, volumeMounts: [{name: v, mountPath: /var/tmp}]}], " +
			"volumes: [{name: v, " + volume + "}]}"))
		if err != nil {
			t.Fatal(err)
		}
		if got := mounted.hasVolumeAt("/var/tmp"); got != want || mounted.hasVolumeAt("/var/tmp2") {
			t.Errorf("with %s: got %v", volume, got)
		}
	}
}
