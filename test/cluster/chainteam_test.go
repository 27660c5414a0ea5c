package cluster_test

import (
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"math"
	random "math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/client"
)

const recordsPerDay = 120

// clickLog returns the records of one delivery. The column views has no signal.
func clickLog(seed uint64, count int) (records []string) {
	r := random.New(random.NewPCG(seed, 7))
	for range count {
		item, price, click := r.IntN(20), r.NormFloat64(), 0
		if r.Float64() < 1/(1+math.Exp(1.5-price-1.5*float64(item%2))) {
			click = 1
		}
		records = append(records, fmt.Sprintf("i%d,%.6f,%d,%d", item, price, r.IntN(100), click))
	}
	return records
}

// withLateClicks returns records of which some have since been clicked.
func withLateClicks(records []string, seed uint64) []string {
	r, records := random.New(random.NewPCG(seed, 8)), slices.Clone(records)
	for changed := 0; changed < 5; {
		if i := r.IntN(len(records)); strings.HasSuffix(records[i], "0") {
			records[i] = strings.TrimSuffix(records[i], "0") + "1"
			changed++
		}
	}
	return records
}

// dateOf returns the date of a day. Virtual time starts on day 0.
func dateOf(day int) string {
	return time.Date(2000, 1, 1+day, 0, 0, 0, 0, time.UTC).Format(time.DateOnly)
}

// logs is a directory of daily partitions, with the file names that Spark would use.
type logs struct {
	t   *testing.T
	dir string
}

func newLogs(t *testing.T) logs { return logs{t, publicDir(t)} }

func (l logs) partition(day int) string { return filepath.Join(l.dir, "day="+dateOf(day)) }

// add adds files to a partition.
func (l logs) add(day int, records []string, parts int) {
	orFatal(0, os.MkdirAll(l.partition(day), 0o755))(l.t)
	job := sha256.Sum256(fmt.Append(nil, records, parts))
	first := len(orFatal(os.ReadDir(l.partition(day)))(l.t))
	for part := range parts {
		text := "item,price,views,click\n" + strings.Join(records[part*len(records)/parts:(part+1)*len(records)/parts], "\n") + "\n"
		name := fmt.Sprintf("part-%05d-%x-c000.csv", first+part, job[:8])
		orFatal(0, os.WriteFile(filepath.Join(l.partition(day), name), []byte(text), 0o644))(l.t)
	}
}

func (l logs) remove(day int) { orFatal(0, os.RemoveAll(l.partition(day)))(l.t) }

// write replaces a partition.
func (l logs) write(day int, records []string, parts int) {
	l.remove(day)
	l.add(day, records, parts)
}

// deliver writes the usual records of some days.
func (l logs) deliver(days ...int) logs {
	for _, day := range days {
		l.write(day, clickLog(uint64(day+1000), recordsPerDay), 2)
	}
	return l
}

// loop holds the settings of a nightly workflow.
type loop struct {
	// model is the name of the model and of its deployment, and alias the name that the workflow continues.
	model, alias string
	optimizer    string
	rate         float64
	// split and train are further settings, each followed by a comma.
	split, train string
	deploys      bool
}

func usualLoop() loop {
	return loop{model: "clicks", alias: "champion", optimizer: "adagrad", rate: 0.2, deploys: true}
}

// spec returns the workflow. head holds its inputs or its triggers, and data is the setting of its split.
func (l loop) spec(head, data string) string {
	alias, deploy := "", ""
	if l.alias != "latest" {
		alias = ", alias: " + l.alias
	}
	if l.deploys {
		deploy = `deploy: {operator: deploy, with: {change_inputs: true, model: "${steps.export.model}"}}`
	}
	return fmt.Sprintf(`apiVersion: weir/v1
kind: Workflow
name: nightly
%s
steps:
  split: {operator: split, with: {%s data: %q, label: click, categories: [item], holdout: 0}}
  train:
    operator: train
    with: {%s data: "${steps.split.train}", from: %s@%s or none, optimizer: {name: %s, learning_rate: %g}, epochs: 1, batch: 20}
  export: {operator: export, with: {model: "${steps.train.model}", name: %[5]s%[9]s}}
  %s
`, head, l.split, data, l.train, l.model, l.alias, l.optimizer, l.rate, alias, deploy)
}

// adsTeam is a cluster on which a team trains one model night after night.
type adsTeam struct {
	*restoreCluster
	loop
	api weirv1.ControlClient
}

func newAdsTeam(t *testing.T) *adsTeam {
	c := newRestoreCluster(t, 1)
	c.startNode("n1")
	c.awaitSchedulable(c.admin, 1)
	return &adsTeam{c, usualLoop(), c.admin.Control()}
}

// start submits the workflow for a file or a directory, as the command line does.
func (a *adsTeam) start(data string) *weirv1.Run {
	a.t.Helper()
	return orFatal(a.submitSpec(a.manualSpec(), "logs="+data))(a.t)
}

func (l loop) manualSpec() string { return l.spec("inputs: {logs: {type: file}}", "${inputs.logs}") }

func (a *adsTeam) submitSpec(spec string, parameters ...string) (*weirv1.Run, error) {
	a.t.Helper()
	submission := orFatal(client.PrepareWith(a.t.Context(), "nightly.yaml", client.Overrides{Spec: spec, Parameters: parameters}))(a.t)
	orFatal(0, submission.Store(a.t.Context(), a.api, nil))(a.t)
	response, err := a.api.SubmitRun(a.t.Context(), submission.Request)
	return response.GetRun(), err
}

// learn runs the workflow to its successful end.
func (a *adsTeam) learn(data string) *weirv1.Run {
	a.t.Helper()
	return a.succeed(a.start(data))
}

// neverDue is a trigger at a time that no test reaches.
const neverDue = `start: [{cron: "0 23 * * *"}]`

// putSchedule schedules the workflow. data may refer to the date of the run.
func (a *adsTeam) putSchedule(data string) {
	a.t.Helper()
	run := &weirv1.SubmitRunRequest{SpecName: "nightly.yaml", Spec: a.spec(neverDue, data), OwnFolders: true}
	orFatal(a.api.PutSchedule(a.t.Context(), &weirv1.PutScheduleRequest{RequestId: rand.Text(), Run: run}))(a.t)
}

// trigger starts the run of the schedule for a day.
func (a *adsTeam) trigger(day int) *weirv1.Run {
	a.t.Helper()
	return a.startedBy(func() {
		request := &weirv1.ChangeScheduleRequest{RequestId: rand.Text(), Name: "nightly", Action: weirv1.ScheduleAction_SCHEDULE_ACTION_TRIGGER, Time: dateOf(day)}
		orFatal(a.api.ChangeSchedule(a.t.Context(), request))(a.t)
	})
}

// backfill starts the backfill of one day.
func (a *adsTeam) backfill(day int) *weirv1.Run {
	a.t.Helper()
	return a.startedBy(func() {
		request := &weirv1.StartBackfillRequest{RequestId: rand.Text(), Name: "nightly", From: dateOf(day), To: dateOf(day)}
		orFatal(a.api.StartBackfill(a.t.Context(), request))(a.t)
	})
}

// startedBy returns the run that a request makes the leader submit.
func (a *adsTeam) startedBy(request func()) *weirv1.Run {
	a.t.Helper()
	newest := func() (run *weirv1.Run) {
		if runs := orFatal(a.api.ListRuns(a.t.Context(), &weirv1.ListRunsRequest{Limit: 1}))(a.t).Runs; len(runs) > 0 {
			run = runs[0]
		}
		return run
	}
	before := newest().GetNumber()
	request()
	for range 600 {
		if run := newest(); run.GetNumber() > before {
			return run
		}
		<-time.After(100 * time.Millisecond)
	}
	a.t.Fatal("no run has started")
	return nil
}

// end returns a run once it has ended, and its tasks have exited.
func (a *adsTeam) end(run *weirv1.Run) *weirv1.Run {
	a.t.Helper()
	run = a.watch(a.admin, run.Id, nil)
	<-time.After(time.Second)
	return run
}

func (a *adsTeam) succeed(run *weirv1.Run) *weirv1.Run {
	a.t.Helper()
	return a.wantEnd(a.admin, run.Id, weirv1.RunState_RUN_STATE_SUCCEEDED)
}

// fail returns the message of a run that must fail with some text.
func (a *adsTeam) fail(run *weirv1.Run, text string) string {
	a.t.Helper()
	run = a.wantEnd(a.admin, run.Id, weirv1.RunState_RUN_STATE_FAILED)
	if !strings.Contains(run.Failure.GetMessage(), text) {
		a.t.Fatalf("want a failure with %q: %s", text, describe(run))
	}
	return run.Failure.GetMessage()
}

func (a *adsTeam) retry(run *weirv1.Run, step string) *weirv1.Run {
	a.t.Helper()
	return orFatal(a.api.RetryRun(a.t.Context(), &weirv1.RetryRunRequest{RequestId: rand.Text(), Run: run.Id, Step: step}))(a.t).Run
}

// changeDeployment returns once the deployment serves the result of an action.
func (a *adsTeam) changeDeployment(action weirv1.DeploymentAction, data weirv1.DataChoice) {
	a.t.Helper()
	orFatal(a.api.ChangeDeployment(a.t.Context(), &weirv1.ChangeDeploymentRequest{RequestId: rand.Text(), Name: a.model, Action: action, Data: data}))(a.t)
	for a.deployment().Next != nil {
		<-time.After(100 * time.Millisecond)
	}
}

func (a *adsTeam) rollBack(data weirv1.DataChoice) {
	a.t.Helper()
	a.changeDeployment(weirv1.DeploymentAction_DEPLOYMENT_ACTION_ROLLBACK, data)
}

var printedCommand = regexp.MustCompile(`'weir ([^']+)'`)

// follow runs the commands that a message prints, except those that have the text unwanted. It returns the last run that
// it has retried, once that has ended.
func (a *adsTeam) follow(message, unwanted string) (retried *weirv1.Run) {
	a.t.Helper()
	for _, match := range printedCommand.FindAllStringSubmatch(message, -1) {
		command, words := match[1], strings.Fields(match[1])
		switch {
		case unwanted != "" && strings.Contains(command, unwanted):
		case command == "deployment keep-data "+a.model:
			a.changeDeployment(weirv1.DeploymentAction_DEPLOYMENT_ACTION_CHOOSE_DATA, weirv1.DataChoice_DATA_CHOICE_KEEP)
		case command == "deployment drop-data "+a.model:
			a.changeDeployment(weirv1.DeploymentAction_DEPLOYMENT_ACTION_CHOOSE_DATA, weirv1.DataChoice_DATA_CHOICE_DROP)
		case len(words) == 3 && words[1] == "cancel":
			orFatal(a.api.CancelRun(a.t.Context(), &weirv1.CancelRunRequest{RequestId: rand.Text(), Run: words[2]}))(a.t)
		case len(words) == 3 && words[1] == "retry":
			retried = a.end(a.retry(&weirv1.Run{Id: words[2]}, ""))
		default:
			a.t.Fatalf("the message has the unknown command %q: %s", command, message)
		}
	}
	return retried
}

func (a *adsTeam) deployment() *weirv1.Deployment {
	a.t.Helper()
	return orFatal(a.api.ListDeployments(a.t.Context(), &weirv1.ListDeploymentsRequest{Name: a.model}))(a.t).Deployments[0]
}

func (a *adsTeam) versions() []*weirv1.ModelVersion {
	a.t.Helper()
	return orFatal(a.api.ListModels(a.t.Context(), &weirv1.ListModelsRequest{Model: a.model}))(a.t).Versions
}

// head returns the version that the workflow would continue, or nil.
func (a *adsTeam) head() *weirv1.ModelVersion {
	a.t.Helper()
	for _, v := range slices.Backward(a.versions()) {
		if slices.Contains(v.Aliases, a.alias) || (a.alias == "latest" && !v.HeldBack) {
			return v
		}
	}
	return nil
}

// lesson is a job of an undisturbed chain.
type lesson struct {
	loop
	days map[int][]string
}

// referenceDigest trains a chain in which each job has only the records that it learns, and returns the digest of its head.
func (a *adsTeam) referenceDigest(lessons []lesson) string {
	a.t.Helper()
	reference, name := *a, "reference-"+strconv.FormatInt(time.Now().UnixNano(), 36)
	for _, lesson := range lessons {
		data := newLogs(a.t)
		for day, records := range lesson.days {
			data.write(day, records, 1)
		}
		reference.loop = lesson.loop
		reference.model, reference.deploys = name, false
		reference.learn(data.dir)
	}
	return reference.head().GetDigest()
}

// lessonsOf returns a job for each list of days, with their usual records.
func (a *adsTeam) lessonsOf(jobs ...[]int) (lessons []lesson) {
	for _, days := range jobs {
		l := lesson{a.loop, make(map[int][]string)}
		for _, day := range days {
			l.days[day] = clickLog(uint64(day+1000), recordsPerDay)
		}
		lessons = append(lessons, l)
	}
	return lessons
}

// wantChain checks that the head, and the deployment, have the model of an undisturbed chain.
func (a *adsTeam) wantChain(lessons []lesson) {
	a.t.Helper()
	if problem := a.checkChain(lessons); problem != nil {
		a.t.Error(problem)
	}
}

func (a *adsTeam) checkChain(lessons []lesson) error {
	a.t.Helper()
	head := a.head()
	if want := a.referenceDigest(lessons); head.GetDigest() != want {
		return fmt.Errorf("version %d has the digest %.12s, but an undisturbed chain has %.12s", head.GetVersion(), head.GetDigest(), want)
	}
	if a.deploys && a.deployment().Digest != head.Digest {
		return fmt.Errorf("version %d serves, but the head is version %d", a.deployment().Version, head.Version)
	}
	return nil
}
