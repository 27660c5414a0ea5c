package agent

import (
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

func TestGangsGetTheVariablesOfTorchrun(t *testing.T) {
	l := startWithStore(t)
	s, _ := l.accept(t)
	spec := commandTask("7/train/1/command/0/3", "sh", "-c", `echo "{\"got\": \"$ROLE_RANK $ROLE_WORLD_SIZE $TORCHELASTIC_RUN_ID `+
		`$TORCHELASTIC_RESTART_COUNT $GLOO_SOCKET_IFNAME\"}" > "$WEIR_OUTPUTS"`)
	spec.Gang, spec.Environment = &weirv1.GangPlace{Size: 4, LocalSize: 1, Nodes: 4}, map[string]string{"GLOO_SOCKET_IFNAME": "ib0"}
	s.order(t, nil, spec)
	if exit := s.exit(t, spec.TaskId); exit.GetOutputs()["got"] != `"0 4 7-train-1 2 ib0"` {
		t.Errorf("the command ended with %v", exit)
	}
}

func TestNCCLUsesTheInterfaceOfTheNode(t *testing.T) {
	for _, test := range []struct{ name, device, stated, conf, want string }{
		{"by default", "eth1", "", "#NCCL_SOCKET_IFNAME=ib\nNCCL_DEBUG=WARN", "NCCL_SOCKET_IFNAME==eth1"},
		{"no interface has the address", "", "", "", ""},
		{"the step chooses", "eth1", "NCCL_SOCKET_IFNAME=ib", "", ""},
		{"the machine chooses", "eth1", "", "NCCL_DEBUG=WARN\nNCCL_SOCKET_IFNAME=ib", ""},
	} {
		if got := variables(interfaceEnvironment(test.device, strings.Fields(test.stated), test.conf), "NCCL"); got != test.want {
			t.Errorf("%s: got %q, want %q", test.name, got, test.want)
		}
	}
}
