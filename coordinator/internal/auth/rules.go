package auth

import (
	"maps"
	"slices"

	healthv1 "google.golang.org/grpc/health/grpc_health_v1"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/security/rbac"
)

// Role is the kind of caller that a token or certificate identifies. It is distinct from a user's RBAC role,
// rbac.Role.
type Role string

const (
	RoleUser        Role = "person" // a user, a program acting for one, or a holder of the cluster secret
	RoleNode        Role = "node"   // an agent
	RoleTask        Role = "task"   // one process of a gang
	RoleCoordinator Role = "coordinator"
	RoleJoining     Role = "newcomer" // a machine with a join token
)

// scope specifies where a user must hold the RBAC role that a method requires.
type scope int

const (
	// scopeNone is for methods that users cannot call, or that require no role.
	scopeNone scope = iota
	// scopeCallerTeam is the team that the caller acts for, which will own the created resource.
	scopeCallerTeam
	// scopeOwnerTeam is the team that owns the named resource. Authorize accepts the role in any team, and the owner is
	// checked when the resource is looked up.
	scopeOwnerTeam
	// scopeCluster requires a cluster-wide role, for machines, users and storage.
	scopeCluster
)

// Rule specifies which callers may call a method, and whether only the leader serves it.
type Rule struct {
	roles       []Role
	NeedsLeader bool
	minRole     rbac.Role
	scope       scope
	// Audited is set for mutating methods, which the audit log records.
	Audited bool
}

func userRule(minRole rbac.Role, roleScope scope, audited bool) Rule {
	return Rule{roles: []Role{RoleUser}, NeedsLeader: true, minRole: minRole, scope: roleScope, Audited: audited}
}

// readRule is for viewers of a team. prepareRule is for the unaudited calls that precede a submission.
var (
	readRule    = userRule(rbac.Viewer, scopeOwnerTeam, false)
	prepareRule = userRule(rbac.Submitter, scopeCallerTeam, false)
)

func createRule(right rbac.Role) Rule { return userRule(right, scopeCallerTeam, true) }

func changeRule(right rbac.Role) Rule { return userRule(right, scopeOwnerTeam, true) }

func clusterRule(right rbac.Role) Rule { return userRule(right, scopeCluster, right > rbac.Viewer) }

// selfRule admits every user, regardless of role.
var selfRule = userRule(rbac.None, scopeNone, false)

func leaderRule(roles ...Role) Rule { return Rule{roles: roles, NeedsLeader: true} }

func anyCoordinatorRule(roles ...Role) Rule { return Rule{roles: roles} }

func (r Rule) withRole(other Role) Rule { r.roles = append(slices.Clip(r.roles), other); return r }

// checkRole returns an error if a user lacks the required role.
func (r Rule) checkRole(id rbac.Caller) error {
	switch r.scope {
	case scopeCallerTeam:
		return id.Require(r.minRole, id.Team)
	case scopeOwnerTeam:
		return id.RequireInAnyTeam(r.minRole)
	case scopeCluster:
		return id.RequireClusterRole(r.minRole)
	default:
		return nil
	}
}

// ruleByMethod holds the rule of every method. A method without a rule is denied.
var ruleByMethod = map[string]Rule{
	weirv1.Control_SubmitRun_FullMethodName:        createRule(rbac.Submitter),
	weirv1.Control_FindNeeds_FullMethodName:        prepareRule,
	weirv1.Control_GetRun_FullMethodName:           readRule,
	weirv1.Control_ListRuns_FullMethodName:         readRule,
	weirv1.Control_GetOverview_FullMethodName:      readRule,
	weirv1.Control_ReadFilter_FullMethodName:       readRule,
	weirv1.Control_WatchRun_FullMethodName:         readRule,
	weirv1.Control_CancelRun_FullMethodName:        changeRule(rbac.Submitter),
	weirv1.Control_ListApprovals_FullMethodName:    readRule,
	weirv1.Control_DecideApproval_FullMethodName:   changeRule(rbac.Submitter), // The handler checks the role of the step.
	weirv1.Control_SubmitJob_FullMethodName:        createRule(rbac.Submitter),
	weirv1.Control_ListJobs_FullMethodName:         readRule,
	weirv1.Control_ChangeJobs_FullMethodName:       changeRule(rbac.Submitter),
	weirv1.Control_WatchJob_FullMethodName:         readRule,
	weirv1.Control_ReadLogs_FullMethodName:         readRule,
	weirv1.Control_ReadLogLines_FullMethodName:     readRule,
	weirv1.Control_SearchLog_FullMethodName:        readRule,
	weirv1.Control_ExplainRun_FullMethodName:       readRule,
	weirv1.Control_PreviewTable_FullMethodName:     readRule,
	weirv1.Control_ReadFile_FullMethodName:         readRule,
	weirv1.Control_ReadStep_FullMethodName:         userRule(rbac.Submitter, scopeOwnerTeam, false), // Viewers cannot read code and inputs.
	weirv1.Control_GetProfile_FullMethodName:       readRule,
	weirv1.Control_ListSegments_FullMethodName:     readRule,
	weirv1.Control_ListLoopItems_FullMethodName:    readRule,
	weirv1.Control_ListPoints_FullMethodName:       readRule,
	weirv1.Control_ListCurves_FullMethodName:       readRule,
	weirv1.Control_CompareRuns_FullMethodName:      readRule,
	weirv1.Control_ListCheckpoints_FullMethodName:  readRule,
	weirv1.Control_ListModels_FullMethodName:       readRule,
	weirv1.Control_ListDeployments_FullMethodName:  readRule,
	weirv1.Control_DeleteDeployment_FullMethodName: changeRule(rbac.Operator),
	weirv1.Control_Deploy_FullMethodName:           createRule(rbac.Operator),
	weirv1.Control_ChangeDeployment_FullMethodName: changeRule(rbac.Operator),
	weirv1.Control_ShowDeployment_FullMethodName:   readRule,
	weirv1.Control_ListLoad_FullMethodName:         readRule,
	weirv1.Control_ShowRecords_FullMethodName:      readRule,
	weirv1.Control_DescribeModel_FullMethodName:    readRule,
	weirv1.Control_GetReport_FullMethodName:        readRule,
	weirv1.Control_Predict_FullMethodName:          readRule,
	weirv1.Control_CallEndpoint_FullMethodName:     readRule,
	weirv1.Control_ShowCluster_FullMethodName:      readRule,
	weirv1.Control_ListQueue_FullMethodName:        readRule,
	weirv1.Control_ShowShares_FullMethodName:       readRule,
	weirv1.Control_SetQueueSettings_FullMethodName: clusterRule(rbac.Admin),
	weirv1.Control_SetPriority_FullMethodName:      changeRule(rbac.Submitter),
	weirv1.Control_ListNodes_FullMethodName:        readRule,
	weirv1.Control_DrainNode_FullMethodName:        clusterRule(rbac.Operator),
	weirv1.Control_UndrainNode_FullMethodName:      clusterRule(rbac.Operator),
	weirv1.Control_RemoveNode_FullMethodName:       clusterRule(rbac.Admin),
	weirv1.Control_WithholdGpu_FullMethodName:      clusterRule(rbac.Operator),
	weirv1.Control_LabelNode_FullMethodName:        clusterRule(rbac.Operator),
	weirv1.Control_CreateJoinToken_FullMethodName:  clusterRule(rbac.Admin),
	weirv1.Control_ExamineCluster_FullMethodName:   clusterRule(rbac.Viewer),
	weirv1.Control_GetCluster_FullMethodName:       selfRule,
	weirv1.Control_ReadEvents_FullMethodName:       readRule,
	weirv1.Control_RetryRun_FullMethodName:         changeRule(rbac.Submitter),
	weirv1.Control_EndStream_FullMethodName:        changeRule(rbac.Submitter),
	weirv1.Control_ScaleRun_FullMethodName:         changeRule(rbac.Submitter),
	weirv1.Control_PlanFaults_FullMethodName:       changeRule(rbac.Submitter),
	weirv1.Control_LabelRun_FullMethodName:         changeRule(rbac.Submitter),
	weirv1.Control_ShowTimes_FullMethodName:        readRule,

	weirv1.Control_GetRunUsage_FullMethodName:          readRule,
	weirv1.Control_GetNodeUsage_FullMethodName:         readRule,
	weirv1.Control_GetQueueUsage_FullMethodName:        readRule,
	weirv1.Control_ListDeploymentAlerts_FullMethodName: readRule,
	weirv1.Control_DismissAlerts_FullMethodName:        changeRule(rbac.Viewer), // It changes only what the caller sees.

	weirv1.Control_AddVersion_FullMethodName:        createRule(rbac.Submitter),
	weirv1.Control_ListVersions_FullMethodName:      readRule,
	weirv1.Control_RemoveVersion_FullMethodName:     changeRule(rbac.Operator),
	weirv1.Control_SetAlias_FullMethodName:          changeRule(rbac.Operator),
	weirv1.Control_ShareName_FullMethodName:         changeRule(rbac.Admin),
	weirv1.Control_CheckWorkflow_FullMethodName:     readRule,
	weirv1.Control_InspectData_FullMethodName:       readRule,
	weirv1.Control_ProposeWorkflow_FullMethodName:   readRule,
	weirv1.Control_PutSchedule_FullMethodName:       createRule(rbac.Submitter),
	weirv1.Control_ListSchedules_FullMethodName:     readRule,
	weirv1.Control_ChangeSchedule_FullMethodName:    changeRule(rbac.Submitter),
	weirv1.Control_StartBackfill_FullMethodName:     changeRule(rbac.Submitter),
	weirv1.Control_CancelBackfill_FullMethodName:    changeRule(rbac.Submitter),
	weirv1.Control_ListIntervals_FullMethodName:     readRule,
	weirv1.Control_LocateFiles_FullMethodName:       prepareRule,
	weirv1.Control_StoreObjects_FullMethodName:      prepareRule,
	weirv1.Control_FindObjects_FullMethodName:       prepareRule,
	weirv1.Control_ShowStore_FullMethodName:         clusterRule(rbac.Viewer),
	weirv1.Control_CheckStore_FullMethodName:        clusterRule(rbac.Admin),
	weirv1.Control_PruneStore_FullMethodName:        clusterRule(rbac.Admin),
	weirv1.Control_RemoveCheckpoints_FullMethodName: changeRule(rbac.Submitter),
	weirv1.Control_RemoveRun_FullMethodName:         changeRule(rbac.Submitter),
	weirv1.Control_SetStoreQuota_FullMethodName:     clusterRule(rbac.Admin),
	weirv1.Control_WatchChanges_FullMethodName:      readRule,
	weirv1.Control_CreateLogin_FullMethodName:       selfRule,
	weirv1.Control_GetCaller_FullMethodName:         selfRule,
	weirv1.Control_SetSecret_FullMethodName:         createRule(rbac.Admin),
	weirv1.Control_ListSecrets_FullMethodName:       userRule(rbac.Viewer, scopeCallerTeam, false),
	weirv1.Control_RemoveSecret_FullMethodName:      createRule(rbac.Admin),
	weirv1.Control_BackUp_FullMethodName:            clusterRule(rbac.Admin),

	weirv1.Control_PutDestination_FullMethodName:    clusterRule(rbac.Admin),
	weirv1.Control_RemoveDestination_FullMethodName: clusterRule(rbac.Admin),
	weirv1.Control_TestDestination_FullMethodName:   clusterRule(rbac.Admin),
	weirv1.Control_ListDestinations_FullMethodName:  readRule,
	weirv1.Control_ListNotifications_FullMethodName: readRule,

	// The handlers check these further: managing another user's access requires the admin role in its whole scope. See
	// service/admin/users.go.
	weirv1.Control_CreateToken_FullMethodName:   userRule(rbac.None, scopeNone, true),
	weirv1.Control_ListTokens_FullMethodName:    selfRule,
	weirv1.Control_RemoveToken_FullMethodName:   userRule(rbac.None, scopeNone, true),
	weirv1.Control_ListTeams_FullMethodName:     selfRule,
	weirv1.Control_ChangeTeam_FullMethodName:    changeRule(rbac.Admin),
	weirv1.Control_RemovePerson_FullMethodName:  clusterRule(rbac.Admin),
	weirv1.Control_ReadAudit_FullMethodName:     userRule(rbac.Admin, scopeOwnerTeam, false),
	weirv1.Control_AdmitTerminal_FullMethodName: userRule(rbac.None, scopeNone, true),
	weirv1.Control_SignIn_FullMethodName:        leaderRule(RoleCoordinator),
	weirv1.Control_OpenTerminal_FullMethodName:  leaderRule(RoleCoordinator),
	weirv1.Control_TakeTerminal_FullMethodName:  leaderRule(RoleCoordinator),
	// Package mlflow checks the role that each MLflow request needs.
	weirv1.Control_Track_FullMethodName: readRule,

	weirv1.Control_UseLogin_FullMethodName:               leaderRule(RoleCoordinator),
	weirv1.Control_JoinCluster_FullMethodName:            clusterRule(rbac.Admin).withRole(RoleCoordinator),
	weirv1.Control_RequireTLS_FullMethodName:             clusterRule(rbac.Admin),
	weirv1.Control_GetBucketAccess_FullMethodName:        readRule,
	weirv1.Control_ChangeBucketAccess_FullMethodName:     clusterRule(rbac.Admin),
	weirv1.Control_RotateSecret_FullMethodName:           clusterRule(rbac.Admin),
	weirv1.Control_RemoveCoordinator_FullMethodName:      clusterRule(rbac.Admin).withRole(RoleCoordinator),
	weirv1.NodeService_Connect_FullMethodName:            leaderRule(RoleNode),
	weirv1.MachineService_Enter_FullMethodName:           leaderRule(RoleJoining, RoleNode, RoleCoordinator),
	weirv1.MachineService_GetMemberStatus_FullMethodName: anyCoordinatorRule(RoleCoordinator),
	weirv1.MachineService_Examine_FullMethodName:         anyCoordinatorRule(RoleCoordinator),
	weirv1.TaskService_Join_FullMethodName:               leaderRule(RoleTask),
	weirv1.TaskService_GetScope_FullMethodName:           leaderRule(RoleTask),

	healthv1.Health_Check_FullMethodName:                             anyCoordinatorRule(RoleUser, RoleNode, RoleTask, RoleCoordinator),
	healthv1.Health_Watch_FullMethodName:                             anyCoordinatorRule(RoleUser, RoleNode, RoleTask, RoleCoordinator),
	healthv1.Health_List_FullMethodName:                              anyCoordinatorRule(RoleUser),
	"/grpc.reflection.v1.ServerReflection/ServerReflectionInfo":      anyCoordinatorRule(RoleUser),
	"/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo": anyCoordinatorRule(RoleUser),
}

// jobMethods lists the only methods that a job's token may call: those that the Slurm commands use.
var jobMethods = []string{
	weirv1.Control_SubmitJob_FullMethodName, weirv1.Control_ListJobs_FullMethodName, weirv1.Control_ChangeJobs_FullMethodName,
	weirv1.Control_WatchJob_FullMethodName, weirv1.Control_GetCluster_FullMethodName, weirv1.Control_GetCaller_FullMethodName,
	weirv1.Control_ListNodes_FullMethodName, weirv1.Control_ListQueue_FullMethodName, weirv1.Control_SetPriority_FullMethodName,
	// For workflows.
	weirv1.Control_SubmitRun_FullMethodName, weirv1.Control_FindNeeds_FullMethodName, weirv1.Control_LocateFiles_FullMethodName,
	weirv1.Control_FindObjects_FullMethodName, weirv1.Control_StoreObjects_FullMethodName,
}

// Rules returns a copy of the rule table, by full method name.
func Rules() map[string]Rule { return maps.Clone(ruleByMethod) }

// AllowsUser reports whether the rule admits a user with these roles.
func (r Rule) AllowsUser(id rbac.Caller) bool {
	return slices.Contains(r.roles, RoleUser) && r.checkRole(id) == nil
}
