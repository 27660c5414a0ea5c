package workflow_test

import (
	"errors"
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/workflow"
	"github.com/weir-ml/weir/workflow/notify"
)

func TestNotify(t *testing.T) {
	compile := func(top, deploy string) (*workflow.Workflow, error) {
		spec := "apiVersion: weir/v1\nkind: Workflow\nname: w\ninputs: {to: {type: string, default: chat}}\n" + top +
			"\nsteps:\n  notify: {operator: deploy, with: {model: m@1" + deploy + "}}\n"
		return workflow.Compile("w.yaml", spec, workflow.Options{Destinations: func(name string) error {
			if name != "oncall" && name != "chat" {
				return errors.New("no destination " + name)
			}
			return nil
		}})
	}
	w, err := compile(`notify: [{to: oncall}, {to: "${inputs.to}", events: [success]}]`, "")
	if err != nil {
		t.Fatal(err)
	}
	run, child := new(weirv1.Run), &weirv1.Run{Parent: "R/loop/0"}
	w.Fill(run)
	w.Fill(child)
	if got := notify.Describe(run.Notify); got != "oncall (failure, approval), chat (success)" || len(child.Notify) > 0 {
		t.Errorf("the run notifies %s, a child %v", got, child.Notify)
	}
	for _, c := range []struct{ top, deploy, want string }{
		{"notify: [{to: pager}]", "", "w.yaml:5:11: no destination pager"},
		{"", ", notify: [{to: pager}]", "no destination pager"},
		{"notify: [{to: 'http://localhost/x'}]", "", "not a URL"},
		{"notify: [{to: chat, on: [failure]}]", "", "write 'events'"},
		{"notify: [{to: chat, events: [drift]}]", "", "start_failure"},
		{"notify: oncall", "", "list"},
		{"", ", notify: [{to: chat, events: [failure]}]", "rollout"},
	} {
		if _, err := compile(c.top, c.deploy); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s%s: %v, want %q", c.top, c.deploy, err, c.want)
		}
	}
}
