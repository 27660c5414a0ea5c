package cluster_test

import (
	"fmt"
	"slices"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/test/edit"
)

const clicksInput = "inputs: {data: {type: file, default: clicks@1}}"

// modelsSteps export a model of format 7 (trees) and one of format 8 (several labels).
const modelsSteps = `
  one: {operator: split, with: {data: "${inputs.data}", label: click, ignore: [buy], categories: [ad]}}
  trees: {operator: train, with: {data: "${steps.one.train}", model: {trees: {rounds: 2, leaves: 3}}}}
  export_trees: {operator: export, with: {model: "${steps.trees.model}", name: trees}}
  two: {operator: split, with: {data: "${inputs.data}", label: [click, buy], categories: [ad]}}
  tasks: {operator: train, with: {data: "${steps.two.train}", optimizer: {name: adam, rate: 0.1}, epochs: 1, batch: 10}}
  export_tasks: {operator: export, with: {model: "${steps.tasks.model}", name: tasks}}`

const predictSteps = `
  trees: {operator: predict, with: {data: "${inputs.data}", model: trees@1}}
  tasks: {operator: predict, with: {data: "${inputs.data}", model: tasks@1}}`

// largeLoopSteps wait for an approval in the second item. The third fails, which stops the loop early.
const largeLoopSteps = `
  work: {each: "${inputs.items}", at_most: 1, steps: {
    review: {operator: approve, when: each.n == 1},
    item: {operator: command, when: each.n == 2, with: {command: [fail, no rows]}}}}`

// startFormat6Work uses the features of log format 6. It leaves a stream, a backfill, a large loop, their approvals and
// a notification pending. No command is running when it returns, because a restart of the node would fail it.
func (c *cluster) startFormat6Work() {
	client := c.client(secret)
	c.addDestination("oncall", 1)
	c.addClicks(0)
	for _, spec := range []string{
		notifyingSpec("models", clicksInput+"\nnotify: [{to: oncall, events: [success]}]", modelsSteps),
		edit.First(searchSpec, "samples: 20", "samples: 6") + "    at_most: 1\nseed: 1\n",
	} {
		c.wantEnd(client, c.submit(client, spec, nil).Id, weirv1.RunState_RUN_STATE_SUCCEEDED)
	}
	c.submit(client, fmt.Sprintf(streamSpec, "dataset:clicks", "follow: true, window: 60, ignore: [buy]", ""), nil)

	n := nightly{c, client, client.Control()}
	n.put(`start: [{cron: "0 12 * * *"}], steps: {review: {operator: approve, with: {message: "${run.time}"}}}`)
	n.backfill(&weirv1.StartBackfillRequest{From: "1999-12-01", To: "1999-12-03", Concurrency: 1})
	c.approveAll()

	items := make([]string, 1001)
	for i := range items {
		items[i] = fmt.Sprintf(`{"n":%d}`, i)
	}
	c.submit(client, notifyingSpec("loop", "inputs: {items: {type: list}}", largeLoopSteps), map[string]string{"items": "[" + strings.Join(items, ",") + "]"})
	time.Sleep(10 * time.Second) // The stream trains on its file.
}

// skippedGateSteps skip a nested approval at once. The step ship waits for another, and must then be skipped.
const skippedGateSteps = `
  gate: {steps: {review: {operator: approve, when: 1 > 2}, log: {operator: command, with: {command: [sleep, 0s]}}}}
  hold: {operator: approve}
  ship: {operator: command, after: [gate, hold], with: {command: [sleep, 0s]}}`

// startFormat7Work leaves a run pending whose outcome depends on a field of log format 7. finishFormat6Work
// completes it too.
func (c *cluster) startFormat7Work() {
	c.submit(c.client(secret), notifyingSpec("gated", "", skippedGateSteps), nil)
	time.Sleep(5 * time.Second) // The step gate ends.
}

// addClicks adds the records of a day as a version of the dataset clicks.
func (c *cluster) addClicks(day int) {
	content := []byte("ad,price,click,buy\n")
	for i := range 60 {
		content = fmt.Appendf(content, "a%d,%d,%d,%d\n", day+i%5, i%9, i%9/5, i%9/7)
	}
	api, ctx := c.client(secret).Control(), c.t.Context()
	orFatal(api.StoreObjects(ctx, &weirv1.StoreObjectsRequest{Contents: [][]byte{content}}))(c.t)
	value := fmt.Sprintf(`{"$file": "day%d.csv", "object": %q, "bytes": %d}`, day, cas.Digest(content), len(content))
	orFatal(api.AddVersion(ctx, &weirv1.AddVersionRequest{Version: &weirv1.NamedVersion{Kind: "data", Name: "clicks", Value: value}}))(c.t)
}

// approveAll approves the steps that are waiting after a few seconds, and returns their number.
func (c *cluster) approveAll() int {
	time.Sleep(5 * time.Second)
	client := c.client(secret)
	pending := orFatal(client.Control().ListApprovals(c.t.Context(), &weirv1.ListApprovalsRequest{}))(c.t).Approvals
	for _, approval := range pending {
		if err := c.decide(client, &weirv1.Run{Id: approval.RunId}, approve, ""); err != nil {
			c.t.Fatal(err)
		}
	}
	return len(pending)
}

// finishFormat6Work completes what startFormat6Work left pending, and predicts with its models. It returns the results
// as sorted lines.
func (c *cluster) finishFormat6Work() string {
	client := c.client(secret)
	n := nightly{c, client, client.Control()}
	oncall := (&receiver{c: c, address: "localhost:1"}).listen(nil)
	c.addClicks(1)
	for c.approveAll() > 0 {
	}
	c.submit(client, notifyingSpec("predict", clicksInput, predictSteps), nil)
	lines := []string{fmt.Sprint("backfilled: ", n.awaitBackfill().Succeeded)}
	for _, run := range n.runs() {
		if run.Workflow == "clicks" {
			orFatal(n.api.EndStream(c.t.Context(), &weirv1.EndStreamRequest{Run: run.Id}))(c.t)
		}
		run = c.watch(client, run.Id, nil)
		for _, step := range run.Steps {
			line := fmt.Sprint(run.Workflow, "/", step.Name, ": ", step.State, " ", step.Outputs["digest"], step.Outputs["table"], step.GetApproval().GetMessage())
			if step.GetChildren().GetSearch() != nil {
				for _, trial := range step.Children.List {
					line += fmt.Sprint(" ", trial.Each, trial.Pruned)
				}
			}
			lines = append(lines, strings.TrimSpace(line))
		}
	}
	c.awaitDeliveries()
	lines = append(lines, fmt.Sprint("notifications: ", len(oncall.messages())))
	slices.Sort(lines)
	return strings.Join(lines, "\n") + "\n"
}
