package e2e

import (
	"fmt"
	"testing"
)

func TestProfileExplainsTransferPlan(t *testing.T) {
	t.Parallel()
	c := pooledCluster(t)
	run := c.mustSucceed(t, absPath(t, "..", "..", "examples", "digits", "digits.yaml"), "--set", "train.speculate_after=3")
	c.mustPrint(t, fmt.Sprint("run profile ", run.Number), "off: it does not pay below 65536 parameters", "speculation        on")
}
