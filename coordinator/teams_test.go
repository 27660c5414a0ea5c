package coordinator_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/timestamppb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/test/edit"
	"github.com/weir-ml/weir/internal/test/memnet"
)

// resources names a run, and a model, dataset, workflow, deployment and schedule that share one name.
type resources struct{ run, name string }

const (
	// Reasons why a method is exempt.
	noTeam     = "it concerns machines, users or storage"
	callerOnly = "it concerns only the caller"
)

// namedRequests builds, for each method that takes a resource name, requests for the given resources.
var namedRequests = map[string]func(of resources) []proto.Message{
	"GetRun":    func(of resources) []proto.Message { return []proto.Message{&weirv1.GetRunRequest{Run: of.run}} },
	"WatchRun":  func(of resources) []proto.Message { return []proto.Message{&weirv1.WatchRunRequest{Run: of.run}} },
	"CancelRun": func(of resources) []proto.Message { return []proto.Message{&weirv1.CancelRunRequest{Run: of.run}} },
	"RemoveCheckpoints": func(of resources) []proto.Message {
		return []proto.Message{&weirv1.RemoveCheckpointsRequest{Run: of.run}}
	},
	"RemoveRun": func(of resources) []proto.Message { return []proto.Message{&weirv1.RemoveRunRequest{Run: of.run}} },
	"RetryRun":  func(of resources) []proto.Message { return []proto.Message{&weirv1.RetryRunRequest{Run: of.run}} },
	"SetPriority": func(of resources) []proto.Message {
		return []proto.Message{&weirv1.SetPriorityRequest{Run: of.run, Priority: weirv1.Priority_PRIORITY_LOW}}
	},
	"ListQueue":     func(of resources) []proto.Message { return []proto.Message{&weirv1.ListQueueRequest{Run: of.run}} },
	"GetProfile":    func(of resources) []proto.Message { return []proto.Message{&weirv1.GetProfileRequest{Run: of.run}} },
	"ListSegments":  func(of resources) []proto.Message { return []proto.Message{&weirv1.ListSegmentsRequest{Run: of.run}} },
	"EndStream":     func(of resources) []proto.Message { return []proto.Message{&weirv1.EndStreamRequest{Run: of.run}} },
	"ListApprovals": func(of resources) []proto.Message { return []proto.Message{&weirv1.ListApprovalsRequest{Run: of.run}} },
	"DecideApproval": func(of resources) []proto.Message {
		return []proto.Message{&weirv1.DecideApprovalRequest{Run: of.run, Decision: weirv1.Decision_DECISION_APPROVE}}
	},
	"ScaleRun": func(of resources) []proto.Message {
		return []proto.Message{&weirv1.ScaleRunRequest{Run: of.run, Workers: 2}}
	},
	"PlanFaults": func(of resources) []proto.Message {
		return []proto.Message{&weirv1.PlanFaultsRequest{Run: of.run, Faults: []*weirv1.Fault{{Role: weirv1.Role_ROLE_PS, Version: 1}}}}
	},
	"LabelRun": func(of resources) []proto.Message {
		return []proto.Message{&weirv1.LabelRunRequest{Run: of.run, Note: new("mine")}}
	},
	"GetRunUsage": func(of resources) []proto.Message { return []proto.Message{&weirv1.GetRunUsageRequest{Run: of.run}} },
	"DismissAlerts": func(of resources) []proto.Message {
		return []proto.Message{&weirv1.DismissAlertsRequest{Runs: []string{of.run}}}
	},
	"ShowTimes":    func(of resources) []proto.Message { return []proto.Message{&weirv1.ShowTimesRequest{Run: of.run}} },
	"ReadLogs":     func(of resources) []proto.Message { return []proto.Message{&weirv1.ReadLogsRequest{Run: of.run}} },
	"ExplainRun":   func(of resources) []proto.Message { return []proto.Message{&weirv1.ExplainRunRequest{Run: of.run}} },
	"ReadLogLines": func(of resources) []proto.Message { return []proto.Message{&weirv1.ReadLogLinesRequest{Run: of.run}} },
	"SearchLog": func(of resources) []proto.Message {
		return []proto.Message{&weirv1.SearchLogRequest{Run: of.run, Text: "a"}}
	},
	"ListLoopItems": func(of resources) []proto.Message {
		return []proto.Message{&weirv1.ListLoopItemsRequest{Run: of.run}}
	},
	"ListPoints": func(of resources) []proto.Message { return []proto.Message{&weirv1.ListPointsRequest{Run: of.run}} },
	"ReadEvents": func(of resources) []proto.Message { return []proto.Message{&weirv1.ReadEventsRequest{Run: of.run}} },
	"ListCurves": func(of resources) []proto.Message {
		return []proto.Message{&weirv1.ListCurvesRequest{Runs: []string{of.run}}}
	},
	"CompareRuns": func(of resources) []proto.Message {
		return []proto.Message{&weirv1.CompareRunsRequest{Runs: []string{of.run, of.run}}}
	},
	"ListCheckpoints": func(of resources) []proto.Message {
		return []proto.Message{&weirv1.ListCheckpointsRequest{Run: of.run}}
	},
	"ReadFile": func(of resources) []proto.Message {
		return []proto.Message{
			&weirv1.ReadFileRequest{Run: of.run, Output: "greet.table"}, &weirv1.ReadFileRequest{Model: of.name + "@1"},
			&weirv1.ReadFileRequest{Deployment: of.name}, &weirv1.ReadFileRequest{Artifact: of.run + "/plot.png"},
		}
	},
	"PreviewTable": func(of resources) []proto.Message {
		return []proto.Message{&weirv1.PreviewTableRequest{Run: of.run, Output: "greet.table"}}
	},
	"ReadStep": func(of resources) []proto.Message {
		return []proto.Message{&weirv1.ReadStepRequest{Run: of.run, Step: "greet"}}
	},
	"SubmitRun": func(of resources) []proto.Message {
		return []proto.Message{
			&weirv1.SubmitRunRequest{Like: of.run}, &weirv1.SubmitRunRequest{Base: of.run}, &weirv1.SubmitRunRequest{Base: of.name + "@1"},
			&weirv1.SubmitRunRequest{Spec: edit.First(readerSpec, "NAME", of.name)},
		}
	},
	"CheckWorkflow": func(of resources) []proto.Message {
		return []proto.Message{&weirv1.CheckWorkflowRequest{Base: of.run}, &weirv1.CheckWorkflowRequest{Spec: edit.First(readerSpec, "NAME", of.name)}}
	},
	"ListModels": func(of resources) []proto.Message { return []proto.Message{&weirv1.ListModelsRequest{Model: of.name}} },
	"DescribeModel": func(of resources) []proto.Message {
		return []proto.Message{&weirv1.DescribeModelRequest{Model: of.name}, &weirv1.DescribeModelRequest{Model: of.name + "@1"}}
	},
	"GetReport": func(of resources) []proto.Message {
		return []proto.Message{&weirv1.GetReportRequest{Run: of.run}, &weirv1.GetReportRequest{Model: of.name + "@1"}}
	},
	"CallEndpoint": func(of resources) []proto.Message {
		return []proto.Message{
			&weirv1.CallEndpointRequest{Model: of.name, Resource: "docs"},
			&weirv1.CallEndpointRequest{Model: of.name + "@1", Resource: "predict", Body: []byte("{}")},
		}
	},
	"Predict": func(of resources) []proto.Message {
		return []proto.Message{&weirv1.PredictRequest{Model: of.name, Records: []string{`{"x":1}`}}}
	},
	"ListVersions": func(of resources) []proto.Message {
		return []proto.Message{&weirv1.ListVersionsRequest{Kind: "data", Name: of.name}}
	},
	"InspectData": func(of resources) []proto.Message {
		return []proto.Message{&weirv1.InspectDataRequest{Data: of.name + "@1"}}
	},
	"ProposeWorkflow": func(of resources) []proto.Message {
		return []proto.Message{&weirv1.ProposeWorkflowRequest{Data: of.name + "@1"}}
	},
	"ListDeployments": func(of resources) []proto.Message {
		return []proto.Message{&weirv1.ListDeploymentsRequest{Name: of.name}}
	},
	"ShowDeployment": func(of resources) []proto.Message {
		return []proto.Message{&weirv1.ShowDeploymentRequest{Name: of.name}}
	},
	"ListLoad":    func(of resources) []proto.Message { return []proto.Message{&weirv1.ListLoadRequest{Name: of.name}} },
	"ShowRecords": func(of resources) []proto.Message { return []proto.Message{&weirv1.ShowRecordsRequest{Name: of.name}} },
	"DeleteDeployment": func(of resources) []proto.Message {
		return []proto.Message{&weirv1.DeleteDeploymentRequest{Name: of.name}}
	},
	"ChangeDeployment": func(of resources) []proto.Message {
		return []proto.Message{
			&weirv1.ChangeDeploymentRequest{Name: of.name, Action: weirv1.DeploymentAction_DEPLOYMENT_ACTION_ROLLBACK},
			&weirv1.ChangeDeploymentRequest{Name: of.name, Action: weirv1.DeploymentAction_DEPLOYMENT_ACTION_SCALE, Replicas: "0"},
		}
	},
	"Deploy": func(of resources) []proto.Message {
		return []proto.Message{&weirv1.DeployRequest{Deployments: []string{`{"model":"` + of.name + `@1"}`}}}
	},
	"RemoveVersion": func(of resources) []proto.Message {
		return []proto.Message{&weirv1.RemoveVersionRequest{Kind: "data", Name: of.name, Version: 1}, &weirv1.RemoveVersionRequest{Kind: "model", Name: of.name, Version: 1}}
	},
	"SetAlias": func(of resources) []proto.Message {
		return []proto.Message{&weirv1.SetAliasRequest{Kind: "data", Name: of.name, Alias: "best", Version: 1}, &weirv1.SetAliasRequest{Kind: "model", Name: of.name, Alias: "best", Version: 1}}
	},
	"ShareName": func(of resources) []proto.Message {
		return []proto.Message{&weirv1.ShareNameRequest{Kind: "model", Name: of.name, Team: "default"}}
	},
	"ListSchedules": func(of resources) []proto.Message {
		return []proto.Message{&weirv1.ListSchedulesRequest{Name: of.name}}
	},
	"ListIntervals": func(of resources) []proto.Message {
		return []proto.Message{&weirv1.ListIntervalsRequest{Name: of.name}}
	},
	"StartBackfill": func(of resources) []proto.Message {
		return []proto.Message{&weirv1.StartBackfillRequest{Name: of.name, From: "1999-01-01"}}
	},
	"CancelBackfill": func(of resources) []proto.Message {
		return []proto.Message{&weirv1.CancelBackfillRequest{Name: of.name}}
	},
	"ChangeSchedule": func(of resources) []proto.Message {
		return []proto.Message{&weirv1.ChangeScheduleRequest{Name: of.name, Action: weirv1.ScheduleAction_SCHEDULE_ACTION_REMOVE}}
	},
	"RemoveSecret": func(of resources) []proto.Message {
		return []proto.Message{&weirv1.RemoveSecretRequest{Name: strings.ToUpper(of.name)}}
	},
}

// listRequests holds requests that list or search resources.
var listRequests = map[string][]proto.Message{
	"ListDestinations": {&weirv1.ListDestinationsRequest{}}, "ListNotifications": {&weirv1.ListNotificationsRequest{}},
	"ListRuns": {
		&weirv1.ListRunsRequest{}, &weirv1.ListRunsRequest{Summaries: true, Whole: true, Children: true, Telling: 9}, &weirv1.ListRunsRequest{Summaries: true, Filter: "params.colour = 'vista'"},
	},
	"GetOverview":     {&weirv1.GetOverviewRequest{}, &weirv1.GetOverviewRequest{Unresolved: true}},
	"ReadFilter":      {&weirv1.ReadFilterRequest{Text: "vis"}, &weirv1.ReadFilterRequest{Text: "col"}, &weirv1.ReadFilterRequest{Text: "params.vistacolour = "}, &weirv1.ReadFilterRequest{Text: "workflow = "}},
	"ListModels":      {&weirv1.ListModelsRequest{}, &weirv1.ListModelsRequest{Summaries: true}},
	"ListVersions":    {&weirv1.ListVersionsRequest{}},
	"ListDeployments": {&weirv1.ListDeploymentsRequest{}, &weirv1.ListDeploymentsRequest{Shown: true}},
	"ListSchedules":   {&weirv1.ListSchedulesRequest{}},
	"ListCheckpoints": {&weirv1.ListCheckpointsRequest{}},
	"GetBucketAccess": {&weirv1.GetBucketAccessRequest{}},
	"ListSecrets":     {&weirv1.ListSecretsRequest{}},
	"ReadLogs":        {&weirv1.ReadLogsRequest{TaskId: sharedProcess}},
	"ShowCluster":     {&weirv1.ShowClusterRequest{}},
	"ShowShares":      {&weirv1.ShowSharesRequest{}},
	"ListNodes":       {&weirv1.ListNodesRequest{}},
	"WatchChanges":    {&weirv1.WatchChangesRequest{}},
	"ListJobs":        {&weirv1.ListJobsRequest{EndedSince: &timestamppb.Timestamp{}}, &weirv1.ListJobsRequest{Jobs: []*weirv1.JobID{{Id: 1}}}},
	"WatchJob":        {&weirv1.WatchJobRequest{Id: 1}},
	"ChangeJobs":      {&weirv1.ChangeJobsRequest{Jobs: []*weirv1.JobID{{Id: 1}}, Change: &weirv1.JobChange{Verb: weirv1.JobChange_VERB_CANCEL}}},
	"GetRun":          {&weirv1.GetRunRequest{Run: "last"}, &weirv1.GetRunRequest{Run: "1"}},

	"ListDeploymentAlerts": {&weirv1.ListDeploymentAlertsRequest{}},
}

// conflictingRequests holds requests that create a resource under a name that another team uses.
var conflictingRequests = map[string]proto.Message{
	"AddVersion":  &weirv1.AddVersionRequest{Version: &weirv1.NamedVersion{Kind: "data", Name: "vista", Value: `"other"`}},
	"PutSchedule": &weirv1.PutScheduleRequest{Run: &weirv1.SubmitRunRequest{Spec: plannedSpec}},
	"Deploy":      &weirv1.DeployRequest{Deployments: []string{`{"model":"talk@1","name":"vista"}`}},
	"SubmitRun":   &weirv1.SubmitRunRequest{Spec: edit.First(servingSpec, "NAME", "vista")},
}

// exemptMethods gives the reason for each method that this test does not call.
var exemptMethods = map[string]string{
	"PutDestination": noTeam, "RemoveDestination": noTeam, "TestDestination": noTeam,
	"FindNeeds": "it reads the request alone", "LocateFiles": noTeam, "StoreObjects": "it takes content", "FindObjects": "it knows content by its digest",
	"DrainNode": noTeam, "UndrainNode": noTeam, "RemoveNode": noTeam, "GetCluster": noTeam, "JoinCluster": noTeam, "RemoveCoordinator": noTeam,
	"LabelNode": noTeam, "WithholdGpu": noTeam, "SetQueueSettings": noTeam, "RequireTLS": noTeam, "RotateSecret": noTeam,
	"CheckStore": noTeam,
	"ShowStore":  noTeam, "PruneStore": noTeam, "SetStoreQuota": noTeam, "BackUp": noTeam, "CreateLogin": callerOnly, "UseLogin": callerOnly, "GetCaller": callerOnly,
	"ChangeBucketAccess": noTeam,
	"GetNodeUsage":       noTeam, "GetQueueUsage": "see TestQueueHistoryOfTeams",
	"SubmitJob": "see TestJobsOfTeams", "SetSecret": "it sets one of the caller's own team", "Track": "see TestMLflowClientsOfTeams",
}

// sharedProcess is a serving process that is shared by all teams.
const sharedProcess = "pool/shared/1/serve/0/1"

const (
	plannedSpec = `{apiVersion: weir/v1, kind: Workflow, name: vista, start: [{cron: "0 3 * * *"}],
inputs: {vistacolour: {type: string, default: vista}}, steps: {greet: {operator: command, with: {command: [echo, "${inputs.vistacolour}"]}}}}`
	readerSpec  = `{apiVersion: weir/v1, kind: Workflow, name: reader, inputs: {data: {type: file, default: NAME@1}}, steps: {read: {operator: command, with: {command: [cat, "${inputs.data}"]}}}}`
	servingSpec = `{apiVersion: weir/v1, kind: Workflow, name: server, steps: {serve: {operator: deploy, with: {model: talk@1, name: NAME}}}}`
)

// teamClient calls API methods by name on behalf of a team.
type teamClient struct {
	t      *testing.T
	ctx    context.Context
	client reflect.Value
}

// call invokes a method and returns the response or error message as a string. It reads a stream until the stream ends
// or three seconds have passed.
func (m teamClient) call(method string, request proto.Message) (got string, err error) {
	m.t.Helper()
	ctx, cancel := context.WithTimeout(m.ctx, 3*time.Second)
	defer cancel()
	results := m.client.MethodByName(method).Call([]reflect.Value{reflect.ValueOf(ctx), reflect.ValueOf(request)})
	if err, _ = results[1].Interface().(error); err != nil {
		return status.Convert(err).Message(), err
	}
	if message, unary := results[0].Interface().(proto.Message); unary {
		return protojson.Format(message), nil
	}
	for {
		received := results[0].MethodByName("Recv").Call(nil)
		if err, _ = received[1].Interface().(error); errors.Is(err, io.EOF) || ctx.Err() != nil {
			return got, nil
		} else if err != nil {
			return got + status.Convert(err).Message(), err
		}
		got += protojson.Format(received[0].Interface().(proto.Message))
	}
}

func (m teamClient) must(method string, request proto.Message) string {
	m.t.Helper()
	got, err := m.call(method, request)
	if err != nil {
		m.t.Fatalf("%s: %v", method, err)
	}
	return got
}

// addModel registers an imported model.
func (m teamClient) addModel(name string) {
	m.t.Helper()
	const digest = "2c26b46b68ffc68ff99b453c1d30413413422d706483bfa0f98a5e886266e7ae" // of "foo"
	m.must("StoreObjects", &weirv1.StoreObjectsRequest{Contents: [][]byte{[]byte("foo")}})
	description, _ := json.Marshal(map[string]any{
		"format": 3, "runtime": "onnx", "files": map[string]any{"model.onnx": map[string]any{"$file": "model.onnx", "bytes": 3, "object": digest}},
		"signature": map[string]any{"inputs": []any{map[string]any{"name": "x", "datatype": "FP32", "shape": []int{-1, 1}}}, "outputs": []any{map[string]any{"name": "y", "datatype": "FP32", "shape": []int{-1, 1}}}},
		"source":    name,
	})
	m.must("AddVersion", &weirv1.AddVersionRequest{Version: &weirv1.NamedVersion{Kind: "model", Name: name, Value: string(description)}})
}

// Another team's resources must be indistinguishable from missing ones in every method. Add each new method to one of
// the tables above.
func TestTeamsSeeNothingOfEachOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network, store := memnet.New(), openStore(t)
		for _, id := range []string{"c1", "c2", "c3"} {
			stop := startWith(t, network, id, t.TempDir(), nil, store)
			defer func() {
				if err := stop(); err != nil {
					t.Error(err)
				}
			}()
		}
		client, err := control.New(control.Config{Addresses: []string{"c1:1", "c2:1", "c3:1"}, Token: "secret", Dial: network.Dial})
		if err != nil {
			t.Fatal(err)
		}
		defer client.Close()
		clientFor := func(team string) teamClient {
			return teamClient{t, control.WithTeam(control.WithFullValues(t.Context()), team), reflect.ValueOf(client.Control())}
		}
		vision, speech := clientFor("vision"), clientFor("speech")
		for _, team := range []string{"vision", "speech"} {
			clientFor("").must("ChangeTeam", &weirv1.ChangeTeamRequest{Team: team})
		}
		submitted := vision.must("SubmitRun", &weirv1.SubmitRunRequest{Spec: plannedSpec, Tags: map[string]string{"vista": "vista"}})
		var run struct{ Run struct{ ID, Team string } }
		if err := json.Unmarshal([]byte(submitted), &run); err != nil || run.Run.Team != "vision" {
			t.Fatalf("%s, %v", submitted, err)
		}
		vision.must("PutSchedule", &weirv1.PutScheduleRequest{Run: &weirv1.SubmitRunRequest{Spec: plannedSpec}})
		vision.must("AddVersion", &weirv1.AddVersionRequest{Version: &weirv1.NamedVersion{Kind: "data", Name: "vista", Value: `"vista"`}})
		vision.must("SetSecret", &weirv1.SetSecretRequest{Name: "VISTA", Value: []byte("vista-vista")})
		vision.addModel("vista")
		vision.must("Deploy", &weirv1.DeployRequest{Deployments: []string{`{"model":"vista@1"}`}})
		speech.addModel("talk")
		line := `{"t": "2026-01-01T00:00:00Z", "s": "stderr", "m": "msg=\"model serves\" deployment=vista"}` + "\n"
		if err := store.Put(t.Context(), "logs/"+sharedProcess+"/00000001.jsonl", []byte(line)); err != nil {
			t.Fatal(err)
		}
		if ownLogs := vision.must("ReadLogs", &weirv1.ReadLogsRequest{TaskId: sharedProcess}); !strings.Contains(ownLogs, "deployment=vista") {
			t.Errorf("a team cannot see a shared process's log lines about its deployment: %q", ownLogs)
		}

		otherTeam, missing := resources{run.Run.ID, "vista"}, resources{"01ARZ3NDEKTSV4RRFFQ69G5FAV", "nosuc"}
		before := vision.must("ListRuns", &weirv1.ListRunsRequest{}) + vision.must("ListDeployments", &weirv1.ListDeploymentsRequest{}) +
			vision.must("ListVersions", &weirv1.ListVersionsRequest{}) + vision.must("ListModels", &weirv1.ListModelsRequest{}) + vision.must("ListSchedules", &weirv1.ListSchedulesRequest{})
		methods := weirv1.File_weir_v1_control_proto.Services().ByName("Control").Methods()
		for i := range methods.Len() {
			method := string(methods.Get(i).Name())
			byName, inLists, conflicting := namedRequests[method], listRequests[method], conflictingRequests[method]
			if byName == nil && inLists == nil && conflicting == nil && exemptMethods[method] == "" && !isAccessMethod(methods.Get(i)) {
				t.Errorf("%s is in no table; add it, to check that it isolates teams", method)
			}
			if byName != nil {
				wanted := byName(missing)
				for i, request := range byName(otherTeam) {
					got, err := speech.call(method, request)
					want, wantErr := speech.call(method, wanted[i])
					got = strings.NewReplacer(otherTeam.run, "RUN", "vista", "NAME", "VISTA", "NAME").Replace(got)
					want = strings.NewReplacer(missing.run, "RUN", "nosuc", "NAME", "NOSUC", "NAME").Replace(want)
					if got != want || status.Code(err) != status.Code(wantErr) {
						t.Errorf("%s(%v) reveals that the resource exists:\n%v %s\nbut for a missing resource:\n%v %s", method, request, status.Code(err), got, status.Code(wantErr), want)
					}
				}
			}
			for _, request := range inLists {
				if got, _ := speech.call(method, request); (strings.Contains(strings.ToLower(got), "vista") && !strings.Contains(protojson.Format(request), "vista")) || strings.Contains(got, otherTeam.run) {
					t.Errorf("%s(%v) reveals another team's data: %s", method, request, got)
				}
			}
			if conflicting != nil {
				if got, err := speech.call(method, conflicting); err == nil || !strings.Contains(got, "is already used by another team") {
					t.Errorf("%s accepted a name that another team uses: %s", method, got)
				}
			}
		}
		after := vision.must("ListRuns", &weirv1.ListRunsRequest{}) + vision.must("ListDeployments", &weirv1.ListDeploymentsRequest{}) +
			vision.must("ListVersions", &weirv1.ListVersionsRequest{}) + vision.must("ListModels", &weirv1.ListModelsRequest{}) + vision.must("ListSchedules", &weirv1.ListSchedulesRequest{})
		if stripSpace(before) != stripSpace(after) {
			t.Errorf("another team modified the resources:\n%s\n%s", before, after)
		}

		// Knowing a digest does not grant access to the content, but uploading the content does.
		content := []byte("what vista knows")
		digest := cas.Digest(content)
		file := fmt.Sprintf(`{"$file":"notes.txt","bytes":%d,"object":"%s"}`, len(content), digest)
		requestWith := func(name, value string) *weirv1.AddVersionRequest {
			return &weirv1.AddVersionRequest{Version: &weirv1.NamedVersion{Kind: "data", Name: name, Value: value}}
		}
		vision.must("StoreObjects", &weirv1.StoreObjectsRequest{Contents: [][]byte{content}})
		vision.must("AddVersion", requestWith("notes", file))
		speech.must("StoreObjects", &weirv1.StoreObjectsRequest{Contents: [][]byte{[]byte(file)}})
		for _, team := range []teamClient{speech, clientFor("default")} {
			if got := team.must("FindObjects", &weirv1.FindObjectsRequest{Digests: []string{digest}}); !strings.Contains(got, digest) {
				t.Errorf("FindObjects reveals another team's content: %s", got)
			}
			for _, value := range []string{file, `{"$object":"` + cas.Digest([]byte(file)) + `"}`} {
				if got, err := team.call("AddVersion", requestWith("copied", value)); err == nil || !strings.Contains(got, "not found; upload") {
					t.Errorf("%s may refer to another team's content: %s, %v", value, got, err)
				}
			}
		}
		speech.must("StoreObjects", &weirv1.StoreObjectsRequest{Contents: [][]byte{content}})
		speech.must("AddVersion", requestWith("copied", file))

		// A shared resource is read-only for the other team.
		vision.must("ShareName", &weirv1.ShareNameRequest{Kind: "data", Name: "vista", Team: "default"})
		defaultTeam := clientFor("default")
		defaultTeam.must("SubmitRun", &weirv1.SubmitRunRequest{Spec: edit.First(readerSpec, "NAME", "vista")})
		if got, err := defaultTeam.call("RemoveVersion", &weirv1.RemoveVersionRequest{Kind: "data", Name: "vista", Version: 1}); err == nil {
			t.Errorf("a team removed a version that is only shared with it: %s", got)
		}
	})
}

// stripSpace removes whitespace, which protojson randomizes.
func stripSpace(text string) string { return strings.Join(strings.Fields(text), "") }

// isAccessMethod reports whether a method manages users, teams or tokens. Other tests cover those permissions.
func isAccessMethod(method protoreflect.MethodDescriptor) bool {
	file := method.Input().ParentFile().Path()
	return file == "weir/v1/people.proto" || file == "weir/v1/join.proto" || file == "weir/v1/access.proto"
}
