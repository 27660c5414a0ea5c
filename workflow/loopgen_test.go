package workflow

import (
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/test/loopgen"
	"github.com/weir-ml/weir/internal/test/soak"
	"github.com/weir-ml/weir/test/python"
	"github.com/weir-ml/weir/workflow/internal/syntax"
)

func TestGeneratedLoops(t *testing.T) {
	loopgen.Check(t, loopgen.YAML, soak.Size[uint64](400, 5000), func(t *testing.T, w loopgen.Workflow) (string, error) {
		t.Helper()
		return runGenerated(t, w.Files["main.yaml"], w, func(config CommandConfig) (string, error) {
			if config.Command[1] == "emit.sh" {
				return config.Command[2], nil
			}
			texts := config.Command[2:]
			for _, name := range []string{"V0", "V1", "V2"} {
				texts = append(texts, config.Environment[name], config.ValueFiles[name])
			}
			return syntax.EncodeJSON(map[string]any{"got": strings.Join(texts, "")}), nil
		})
	})
}

// Each workflow runs twice: as the YAML that it is submitted as, and locally.
func TestGeneratedLoopsInPython(t *testing.T) {
	request := startInterpreter(t)
	loopgen.Check(t, loopgen.Python, soak.Size[uint64](50, 1000), func(t *testing.T, w loopgen.Workflow) (string, error) {
		t.Helper()
		dir := w.Write(t)
		spec, err := request("yaml", dir)
		if err != nil {
			return "", err
		}
		got, err := runGenerated(t, spec, w, func(config CommandConfig) (string, error) {
			return request(append([]string{"call", dir}, config.Command[3:]...)...) // after "python3 -m weir"
		})
		if err != nil {
			return "", err
		}
		if local, err := request("local", dir, syntax.EncodeJSON(w.Inputs)); err != nil || syntax.EncodeJSON(syntax.DecodeOrNil(local)) != got {
			t.Errorf("the local run yields %s, %v; the submitted one %s", local, err, got)
		}
		return got, nil
	})
}

// runGenerated is a loopgen.Runner for the simulator. execute returns the outputs of a command as a JSON object.
func runGenerated(t *testing.T, spec string, w loopgen.Workflow, execute func(CommandConfig) (string, error)) (string, error) {
	t.Helper()
	sim := &simulator{t: t, format: loopScopesFormat}
	sim.execute = func(*weirv1.Run, []string) (map[string]string, error) {
		object, err := execute(sim.current)
		members, _ := syntax.DecodeOrNil(object).(map[string]any)
		outputs := make(map[string]string)
		for name, value := range members {
			outputs[name] = syntax.EncodeJSON(value)
		}
		return outputs, err
	}
	run, err := sim.submit(spec, Options{Inputs: w.Inputs, Workflows: w.Files})
	if err == nil && run.State != weirv1.RunState_RUN_STATE_SUCCEEDED {
		t.Fatalf("the run failed: %s", run.Failure.GetMessage())
	}
	return run.GetOutputs()["got"], err
}

// startInterpreter starts testdata/interpreter.py, and returns a function that sends it a request.
func startInterpreter(t *testing.T) func(arguments ...string) (string, error) {
	t.Helper()
	command := exec.Command(python.System(t), "-B", "-X", "utf8", "testdata/interpreter.py")
	command.Env = append(os.Environ(), "PYTHONPATH=../python")
	command.Stderr = os.Stderr
	stdin, inErr := command.StdinPipe()
	stdout, outErr := command.StdoutPipe()
	if err := errors.Join(inErr, outErr, command.Start()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := errors.Join(stdin.Close(), command.Wait()); err != nil {
			t.Error(err)
		}
	})
	requests, responses := json.NewEncoder(stdin), json.NewDecoder(stdout)
	return func(arguments ...string) (string, error) {
		var response struct{ Result, Error string }
		err := errors.Join(requests.Encode(arguments), responses.Decode(&response))
		if response.Error != "" {
			err = errors.New(response.Error)
		}
		return response.Result, err
	}
}
