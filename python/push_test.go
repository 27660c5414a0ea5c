package python_test

import (
	"os/exec"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/test/python"
	"github.com/weir-ml/weir/workflow"
)

func TestPushUploadsNoCode(t *testing.T) {
	interpreter := python.System(t)
	const script = `import pathlib, weir._client.serving; print(weir._client.serving.push_workflow(pathlib.Path("model.onnx"), "churn", ""))`
	spec, err := exec.CommandContext(t.Context(), interpreter, "-B", "-c", script).Output()
	if err != nil {
		t.Fatal(err)
	}
	draft, run := workflow.Check("push.yaml", string(spec), workflow.Options{}), new(weirv1.Run)
	if draft.Workflow == nil {
		t.Fatal(draft.Mistakes)
	}
	draft.Workflow.Fill(run)
	if len(run.Code) > 0 {
		t.Errorf("the workflow needs the code directories %v", run.Code)
	}
}
