package script

import (
	"encoding/json"
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

func TestPlanFollowsTheEditionOfTheRun(t *testing.T) {
	const secrets = `"secrets":["HF_TOKEN","MLFLOW_TRACKING_TOKEN","WEIR_TASK_TOKEN","WEIR_TOKEN"]`
	for number, want := range map[uint32]string{
		6: `"locate":false,` + secrets + `}`,
		8: `"locate":false,` + secrets + `,"numbering":2}`,
		9: `"locate":false,"strict":true,` + secrets + `,"numbering":2}`,
	} {
		content, err := json.Marshal(PlanOf(&weirv1.TaskSpec{
			Role: weirv1.Role_ROLE_COMMAND, Config: `{"reproducible":true}`, Edition: number,
			Secrets: []*weirv1.TaskSecret{{Variable: "HF_TOKEN", Value: []byte("value")}},
		}))
		if err != nil || !strings.HasSuffix(string(content), want) {
			t.Errorf("edition %d: got %s, %v; want it to end with %s", number, content, err, want)
		}
	}
}
