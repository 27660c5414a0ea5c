package agent

import (
	"fmt"
	"runtime"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

func TestIdleCPUsAreDividedWithinARole(t *testing.T) {
	task := func(role weirv1.Role, millis uint32, grows bool) *weirv1.TaskSpec {
		return &weirv1.TaskSpec{Role: role, Resources: &weirv1.Resources{CpuMillis: millis}, CpuGrows: grows}
	}
	worker, server := task(weirv1.Role_ROLE_WORKER, 250, true), task(weirv1.Role_ROLE_PS, 250, true)
	for name, test := range map[string]struct {
		others []*weirv1.TaskSpec
		want   int
	}{
		"alone":                {nil, 15_750},
		"with its job":         {[]*weirv1.TaskSpec{worker, server, server}, 7500},
		"beside a reservation": {[]*weirv1.TaskSpec{task(weirv1.Role_ROLE_WORKER, 12_000, false)}, 3750},
		"on a full node":       {[]*weirv1.TaskSpec{task(weirv1.Role_ROLE_COMMAND, 16_000, false)}, 0},
	} {
		if got := shareOfIdle(worker, append(test.others, worker), 16_000); got != test.want {
			t.Errorf("%s: %d millicores, want %d", name, got, test.want)
		}
	}
}

func TestOnlyATaskWithDefaultCPUsUsesIdleOnes(t *testing.T) {
	for _, test := range []struct {
		grows, hasQuota bool
		want            int
	}{{true, false, runtime.NumCPU()}, {false, false, 1}, {true, true, 1}} {
		r := &runner{cfg: Config{HasCPUQuota: test.hasQuota}, idleShare: func(*weirv1.TaskSpec) int { return 1 << 20 }}
		got := r.threadVariables(&weirv1.TaskSpec{Resources: &weirv1.Resources{CpuMillis: 1000}, CpuGrows: test.grows})
		if want := fmt.Sprint("WEIR_CORES=", test.want); got[1] != want {
			t.Errorf("%+v: got %v, want %s", test, got, want)
		}
	}
}
