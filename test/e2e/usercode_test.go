package e2e

import (
	"strings"
	"testing"
)

// The agent of 'weir dev' has no user ids.
func TestDoctorAsksWhetherANodeMayRunUserCode(t *testing.T) {
	t.Parallel()
	c := startCluster(t, weirBinary(t), t.TempDir())
	defer func() { c.close(t) }()
	expect := func(asks bool, when string) {
		t.Helper()
		r := c.weir(t, "doctor", "--cluster")
		if strings.Contains(r.stdout, "user-code=allow") != asks || (asks && r.code == 0) {
			t.Errorf("%s: exit code %d\n%s", when, r.code, r.stdout)
		}
	}
	expect(false, "with one team")
	c.outputOrFail(t, "team", "add", "vision")
	expect(true, "with two teams")
	node := strings.TrimSpace(c.outputOrFail(t, "node", "ls", "-o", "name"))
	c.outputOrFail(t, "node", "label", node, "user-code=allow")
	expect(false, "after the decision")
}
