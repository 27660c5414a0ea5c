package runs

import (
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

func TestProfileListsStages(t *testing.T) {
	const table = `
STAGE  SHARD  TIME/STEP  SHARE  SHARD TOTAL
0      0      20 ms      20%    20 ms (20%)
1      1      30 ms      30%    80 ms (80%)
2      1      50 ms      50%    80 ms (80%)
`
	p := &weirv1.GetProfileResponse{Verdict: &weirv1.Verdict{}}
	var out strings.Builder
	if err := printProfile(&out, p); err != nil || strings.Contains(out.String(), "STAGE") {
		t.Errorf("without stages: %v\n%s", err, &out)
	}
	p.Stages = []*weirv1.StageProfile{{SecondsPerStep: 0.02}, {Stage: 1, Shard: 1, SecondsPerStep: 0.03}, {Stage: 2, Shard: 1, SecondsPerStep: 0.05}}
	if err := printProfile(&out, p); err != nil || !strings.HasSuffix(out.String(), table) {
		t.Errorf("got %v\n%s\nwant%s", err, &out, table)
	}
}

func TestProfileOfAHostedJobHasOneTable(t *testing.T) {
	worker := &weirv1.ProcessProfile{Name: "worker 0", Seconds: map[string]float64{"compute": 3, "update": 1}}
	var out strings.Builder
	err := printProfile(&out, &weirv1.GetProfileResponse{Verdict: &weirv1.Verdict{}, Processes: []*weirv1.ProcessProfile{worker}})
	if err != nil || strings.Count(out.String(), "PROCESS") != 1 || !strings.Contains(out.String(), "UPDATE") {
		t.Errorf("got %v\n%s", err, &out)
	}
}
