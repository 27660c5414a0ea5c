package httpapi

import (
	"fmt"
	"net/http"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
)

// Prefix is the path prefix of this API version.
const Prefix = "/api/v1"

// route maps an HTTP method and path to a method of the gRPC service Control. Names in braces are request fields. The
// other fields come from the query or the body.
type route struct {
	httpMethod, path string
	rpc              string
	doc              string
}

var routes = []route{
	{"GET", "/runs", "ListRuns", "Lists runs, newest first."},
	{"POST", "/runs", "SubmitRun", "Starts a run of a workflow. File inputs must be uploaded files or paths that the nodes can access."},
	{"POST", "/workflows/needs", "FindNeeds", "Lists the local files that a workflow needs from the client."},
	{"POST", "/files/locate", "LocateFiles", "Lists the input files that are missing on at least one node and must therefore be uploaded."},
	{"POST", "/files/find", "FindObjects", "Lists the digests that are not in the blob store yet."},
	{"GET", "/runs/{run}", "GetRun", "Returns a run and its progress."},
	{"GET", "/alerts", "ListDeploymentAlerts", "Lists deployments with drift, and recently decided A/B tests and canaries."},
	{"POST", "/alerts/dismiss", "DismissAlerts", "Hides failed runs and deployment alerts from the caller's home page."},
	{"GET", "/overview", "GetOverview", "Returns failed, running and finished runs, each with a one-sentence explanation."},
	{"GET", "/filter", "ReadFilter", "Parses a run filter and suggests completions."},
	{"GET", "/runs/{run}/events", "WatchRun", "Streams the status of a run: first the current status, then every change until the run finishes."},
	{"GET", "/runs/{run}/logs", "ReadLogs", "Streams the output of a run's processes."},
	{"GET", "/runs/{run}/cause", "ExplainRun", "Explains why a run failed or is waiting, reports its progress or result, and suggests next steps."},
	{"GET", "/runs/{run}/log", "ReadLogLines", "Reads the log of a run by line number."},
	{"GET", "/runs/{run}/log/search", "SearchLog", "Searches the log of a run for a string."},
	{"GET", "/runs/{run}/items", "ListLoopItems", "Lists the items of a loop with their values, states and outputs."},
	{"GET", "/runs/{run}/points", "ListPoints", "Lists the metrics of a step, such as loss and scores, by training step."},
	{"GET", "/runs/{run}/tensorboard", "ReadEvents", "Returns the metrics of a run as TensorBoard event files."},
	{"GET", "/curves", "ListCurves", "Returns metric curves of several runs, downsampled for plotting."},
	{"GET", "/compare", "CompareRuns", "Compares the parameters and metrics of runs and estimates hyperparameter importance."},
	{"GET", "/runs/{run}/usage", "GetRunUsage", "Returns the CPU and memory usage of the processes of a run over time."},
	{"GET", "/runs/{run}/times", "ShowTimes", "Returns the timeline of a run: when each step waited and ran."},
	{"GET", "/runs/{run}/checkpoints", "ListCheckpoints", "Lists the checkpoints of a run."},
	{"DELETE", "/runs/{run}/checkpoints", "RemoveCheckpoints", "Deletes the checkpoints of a finished run and its child runs, and keeps the runs."},
	{"GET", "/runs/{run}/table", "PreviewTable", "Returns the first records of a table among the files of a run."},
	{"GET", "/runs/{run}/report", "GetReport", "Returns the evaluation report of an evaluate step."},
	{"POST", "/jobs", "SubmitJob", "Submits a batch script."},
	{"GET", "/jobs", "ListJobs", "Lists runs as Slurm jobs."},
	{"POST", "/jobs/change", "ChangeJobs", "Cancels, signals, holds, releases, requeues, suspends, resumes or updates jobs."},
	{"GET", "/jobs/{id}/watch", "WatchJob", "Streams the state changes of a job until it finishes."},
	{"POST", "/runs/{run}/cancel", "CancelRun", "Cancels a run."},
	{"DELETE", "/runs/{run}", "RemoveRun", "Removes a finished run with its child runs, logs, checkpoints, metrics and files."},
	{"POST", "/runs/{run}/retry", "RetryRun", "Resumes a failed or cancelled run."},
	{"GET", "/approvals", "ListApprovals", "Lists the steps that are waiting for approval."},
	{"POST", "/runs/{run}/approval", "DecideApproval", "Approves or rejects a pending approval of a run or of one of its child runs."},
	{"POST", "/runs/{run}/labels", "LabelRun", "Updates the tags and the note of a run."},
	{"GET", "/runs/{run}/profile", "GetProfile", "Returns how the processes of a training job spend their time, and what slows it most."},
	{"GET", "/runs/{run}/segments", "ListSegments", "Lists the files that a streaming training job reads, in order."},
	{"POST", "/runs/{run}/end", "EndStream", "Makes a streaming training job finish with the files that exist now."},
	{"POST", "/runs/{run}/scale", "ScaleRun", "Changes the number of workers or parameter servers of a running training job."},
	{"POST", "/runs/{run}/faults", "PlanFaults", "Injects faults into a running training job to test fault tolerance."},
	{"GET", "/models", "ListModels", "Lists the versions of all models."},
	{"GET", "/models/{model}", "ListModels", "Lists the versions of a model."},
	{"GET", "/models/{model}/signature", "DescribeModel", "Returns the inputs and outputs of a model, with an example record."},
	{"GET", "/models/{model}/report", "GetReport", "Returns the latest evaluation report of a model version."},
	{"POST", "/models/{model}/predict", "Predict", "Returns predictions for up to 100 records. Applications should use the gateways instead."},
	{"PUT", "/names/{kind}/{name}/aliases/{alias}", "SetAlias", "Points an alias at a version of a model, dataset or workflow."},
	{"DELETE", "/names/{kind}/{name}/{version}", "RemoveVersion", "Removes an unused version of a model, dataset or workflow."},
	{"GET", "/versions", "ListVersions", "Lists the versions of datasets and workflows."},
	{"POST", "/versions", "AddVersion", "Creates a version of a dataset or workflow."},
	{"POST", "/workflows/check", "CheckWorkflow", "Validates a workflow and returns its errors, inputs and estimated cost, without running it."},
	{"POST", "/workflows/propose", "ProposeWorkflow", "Generates a starter workflow for a table, without running it."},
	{"GET", "/data/{data}/profile", "InspectData", "Returns column statistics of a dataset, with a starter workflow."},
	{"GET", "/schedules", "ListSchedules", "Lists schedules."},
	{"POST", "/schedules", "PutSchedule", "Creates or replaces the schedule of a workflow."},
	{"GET", "/schedules/{name}", "ListSchedules", "Returns a schedule."},
	{"POST", "/schedules/{name}/{action}", "ChangeSchedule", "Pauses, resumes, triggers, takes over or removes a schedule."},
	{"GET", "/schedules/{name}/intervals", "ListIntervals", "Lists the runs of a schedule by logical time, with the state of each step."},
	{"POST", "/schedules/{name}/backfill", "StartBackfill", "Runs a schedule's workflow for a range of past scheduled times."},
	{"DELETE", "/schedules/{name}/backfill", "CancelBackfill", "Stops the backfill of a schedule, and cancels its active runs."},
	{"GET", "/deployments", "ListDeployments", "Lists deployments."},
	{"POST", "/deployments", "Deploy", "Deploys registered model versions."},
	{"GET", "/deployments/{name}", "ListDeployments", "Returns a deployment."},
	{"GET", "/deployments/{name}/summary", "ShowDeployment", "Returns the status of a deployment, with statistics for each version."},
	{"GET", "/deployments/{name}/load", "ListLoad", "Returns the recent request rate, errors and latency of each version."},
	{"GET", "/deployments/{name}/records", "ShowRecords", "Returns statistics of the served records: drift, missing values and custom metrics."},
	{"POST", "/deployments/{name}/{action}", "ChangeDeployment", "Scales a deployment, promotes its candidate, rolls it back, or changes its traffic split."},
	{"DELETE", "/deployments/{name}", "DeleteDeployment", "Deletes a deployment."},
	{"GET", "/queue", "ListQueue", "Lists waiting work in scheduling order, with reasons and expected start times."},
	{"GET", "/queue/usage", "GetQueueUsage", "Returns the length of the queue, its resources and its wait times over time."},
	{"GET", "/queue/shares", "ShowShares", "Returns the queue settings and the fair-share usage of teams and users."},
	{"PUT", "/queue/settings", "SetQueueSettings", "Replaces the queue settings: weights, quotas and limits."},
	{"POST", "/runs/{run}/priority", "SetPriority", "Changes the priority of a run."},
	{"GET", "/nodes", "ListNodes", "Lists nodes."},
	{"GET", "/nodes/{node}/usage", "GetNodeUsage", "Returns the CPU and memory usage of a node over time."},
	{"POST", "/nodes/{node}/drain", "DrainNode", "Stops scheduling on a node and moves its work to other nodes."},
	{"POST", "/nodes/{node}/undrain", "UndrainNode", "Returns a drained node to service."},
	{"POST", "/nodes/{node}/gpus", "WithholdGpu", "Withholds one GPU of a node from new tasks, or returns it to service."},
	{"POST", "/nodes/{node}/labels", "LabelNode", "Sets the labels of a node. Steps select nodes by label with the `where` setting."},
	{"DELETE", "/nodes/{node}", "RemoveNode", "Permanently removes a node."},
	{"POST", "/join-tokens", "CreateJoinToken", "Creates a join token for adding machines to the cluster."},
	{"POST", "/cluster/examination", "ExamineCluster", "Runs diagnostics on every machine and on the network between them."},
	{"GET", "/secrets", "ListSecrets", "Lists the team's secrets, without their values."},
	{"PUT", "/secrets/{name}", "SetSecret", "Stores a secret that steps reference by name. The value is base64-encoded."},
	{"DELETE", "/secrets/{name}", "RemoveSecret", "Removes a secret."},
	{"GET", "/destinations", "ListDestinations", "Lists the webhook destinations that the caller's teams may use, without their URLs."},
	{"PUT", "/destinations/{name}", "PutDestination", "Creates or replaces a webhook destination."},
	{"DELETE", "/destinations/{name}", "RemoveDestination", "Removes a webhook destination."},
	{"POST", "/destinations/{name}/test", "TestDestination", "Sends a test message to a webhook destination."},
	{"GET", "/notifications", "ListNotifications", "Lists pending and recent notifications."},
	{"GET", "/store", "ShowStore", "Returns blob store usage, including each team's usage and quota."},
	{"PUT", "/store/quotas/{team}", "SetStoreQuota", "Limits a team's share of the blob store; 0 bytes removes the limit."},
	{"GET", "/backup", "BackUp", "Streams a backup of the coordinators' state in chunks."},
	{"GET", "/cluster", "GetCluster", "Lists the coordinators."},
	{"GET", "/cluster/buckets", "GetBucketAccess", "Returns the buckets that steps may read with the cluster's credentials."},
	{"POST", "/cluster/buckets", "ChangeBucketAccess", "Grants or revokes access to buckets, or sets the access mode."},
	{"POST", "/cluster/tls", "RequireTLS", "Requires TLS for connections from other machines."},
	{"POST", "/cluster/secret", "RotateSecret", "Rotates the cluster secret and reports the progress of the rotation."},
	{"GET", "/events", "WatchChanges", "Streams changes in the cluster. The stream closes when the leader changes; reconnect to continue."},
	{"POST", "/logins", "CreateLogin", "Creates a one-time login code for the console."},
	{"GET", "/me", "GetCaller", "Returns the caller's identity and roles."},
	{"GET", "/tokens", "ListTokens", "Lists the tokens of users and service accounts."},
	{"POST", "/tokens", "CreateToken", "Creates a token for a new or existing user."},
	{"DELETE", "/tokens/{id}", "RemoveToken", "Revokes a token."},
	{"GET", "/teams", "ListTeams", "Lists teams with their members."},
	{"POST", "/teams/{team}", "ChangeTeam", "Creates or removes a team, or changes a member's role in it."},
	{"DELETE", "/people/{person}", "RemovePerson", "Removes a user, the user's tokens, and the join tokens that the user has created."},
	{"GET", "/audit", "ReadAudit", "Reads the audit log."},
	{"GET", "/cluster/summary", "ShowCluster", "Returns the cluster status: running work by node, waiting work and health problems."},
}

// call is a route with the protobuf descriptors of its method.
type call struct {
	route
	method   protoreflect.MethodDescriptor
	request  protoreflect.MessageType
	response protoreflect.MessageType
}

// resolve looks up the method of a route. It panics if the table names one that does not exist.
func (r route) resolve() call {
	service := weirv1.File_weir_v1_control_proto.Services().ByName("Control")
	method := service.Methods().ByName(protoreflect.Name(r.rpc))
	if method == nil {
		panic(fmt.Sprintf("httpapi: %s has no method %s", service.FullName(), r.rpc))
	}
	find := func(m protoreflect.MessageDescriptor) protoreflect.MessageType {
		found, err := protoregistry.GlobalTypes.FindMessageByName(m.FullName())
		if err != nil {
			panic("httpapi: " + err.Error())
		}
		return found
	}
	return call{route: r, method: method, request: find(method.Input()), response: find(method.Output())}
}

// grpcMethod returns the full gRPC method name.
func (c call) grpcMethod() string {
	return fmt.Sprintf("/%s/%s", c.method.Parent().FullName(), c.method.Name())
}

// pathParams returns the names in braces.
func (r route) pathParams() []string {
	var names []string
	for part := range strings.SplitSeq(r.path, "/") {
		if strings.HasPrefix(part, "{") {
			names = append(names, strings.Trim(part, "{}"))
		}
	}
	return names
}

// hasBody reports whether requests carry their fields in a JSON body.
func (r route) hasBody() bool {
	return r.httpMethod == http.MethodPost || r.httpMethod == http.MethodPut
}
