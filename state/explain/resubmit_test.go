package explain

import (
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

func TestResubmissionOfAScriptHasItsFlagsAndArguments(t *testing.T) {
	const head = "name: train\ninputs: {data: {type: file, default: /mnt/images}}\nsteps:\n  train: "
	for step, want := range map[string]string{
		`{with: {command: [python3, train.py]}}`:                "FILE --from-run 7",
		`{with: {command: [python3, -m, weir, "flow.py:fit"]}}`: "FILE --from-run 7",
		`{with: {command: [python3, -m, weir, train.py]}}`:      "train.py --from-run 7",
		`{with: {command: [python3, -m, weir, train.py, "$${a} b"], processes: 2, reproducible: true, files: {files: .}, stall: 4m}, retries: 1}`: "" +
			"train.py --from-run 7 --reproducible --processes 2 --set train.retries=1 --set train.stall=4m -- '${a} b'",
		`{with: {command: [python3, -m, weir, --repository, -m, lab.train, "1"], links: {data: "${inputs.data}"}}, resources: {memory: 2GiB}}`: "" +
			"-m lab.train --from-run 7 --data data=/mnt/images -- 1",
		`{with: {command: [python3, -m, weir, --repository, a/train.py], files: {files: .}}, resources: {gpus: 1}}`: "" +
			`a/train.py --code . --from-run 7 --set 'train.resources={"gpus":1}'`,
	} {
		run := &weirv1.Run{Number: 7, Spec: head + step, Steps: []*weirv1.Step{{Name: "train"}}}
		if got := resubmitCommand(run); got != "weir submit "+want {
			t.Errorf("%s:\n got %s\nwant weir submit %s", step, got, want)
		}
	}
}
