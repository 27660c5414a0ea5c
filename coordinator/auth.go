package coordinator

import (
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/security/rbac"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"
)

// role is what a token or a certificate makes of its bearer.
type role string

const (
	rolePerson      role = "person" // also a program that acts for one, and whoever has the secret of the cluster
	roleNode        role = "node"   // an agent
	roleTask        role = "task"   // one process of a gang
	roleCoordinator role = "coordinator"
	roleNewcomer    role = "newcomer" // a machine that comes with a token to join
)

// scope says where a person needs the right that a method takes.
type scope int

const (
	// ofNobody is for methods that are no business of people, or take no right.
	ofNobody scope = iota
	// ofOwnTeam is the team that the caller works for: it will have what the method makes.
	ofOwnTeam
	// ofItsTeam is the team that has what the request names. At the door, a right in any team is enough; whoever finds the thing looks again.
	ofItsTeam
	// ofCluster is no team: machines, people and storage belong to all.
	ofCluster
)

// rule says who may call a method, and whether only the leader answers it.
type rule struct {
	roles  []role
	leader bool
	right  rbac.Right
	scope  scope
	// changes is set where a call changes something, so the audit trail has it.
	changes bool
}

func people(right rbac.Right, of scope, changes bool) rule {
	return rule{roles: []role{rolePerson}, leader: true, right: right, scope: of, changes: changes}
}

// looking is for whoever may see a team, and preparing for those who are about to make something there.
var (
	looking   = people(rbac.Viewer, ofItsTeam, false)
	preparing = people(rbac.Submitter, ofOwnTeam, false)
)

func making(right rbac.Right) rule    { return people(right, ofOwnTeam, true) }
func changing(right rbac.Right) rule  { return people(right, ofItsTeam, true) }
func governing(right rbac.Right) rule { return people(right, ofCluster, right > rbac.Viewer) }

// aboutSelf is for every person, whatever their rights.
var aboutSelf = people(rbac.None, ofNobody, false)

func only(roles ...role) rule      { return rule{roles: roles, leader: true} }
func anyLeads(roles ...role) rule  { return rule{roles: roles} }
func (r rule) and(other role) rule { r.roles = append(slices.Clip(r.roles), other); return r }

// allows returns an error if a person lacks the right.
func (r rule) allows(who rbac.Caller) error {
	switch r.scope {
	case ofOwnTeam:
		return who.Lacks(r.right, who.Team)
	case ofItsTeam:
		return who.LacksEverywhere(r.right)
	case ofCluster:
		return who.LacksOverCluster(r.right)
	default:
		return nil
	}
}

// rules has every method that may be called. What is not here is denied.
var rules = map[string]rule{
	weirv1.Control_SubmitRun_FullMethodName:        making(rbac.Submitter),
	weirv1.Control_FindNeeds_FullMethodName:        preparing,
	weirv1.Control_GetRun_FullMethodName:           looking,
	weirv1.Control_ListRuns_FullMethodName:         looking,
	weirv1.Control_GetOverview_FullMethodName:      looking,
	weirv1.Control_ReadFilter_FullMethodName:       looking,
	weirv1.Control_WatchRun_FullMethodName:         looking,
	weirv1.Control_CancelRun_FullMethodName:        changing(rbac.Submitter),
	weirv1.Control_SubmitJob_FullMethodName:        making(rbac.Submitter),
	weirv1.Control_ListJobs_FullMethodName:         looking,
	weirv1.Control_ChangeJobs_FullMethodName:       changing(rbac.Submitter),
	weirv1.Control_WatchJob_FullMethodName:         looking,
	weirv1.Control_ReadLogs_FullMethodName:         looking,
	weirv1.Control_ReadLogLines_FullMethodName:     looking,
	weirv1.Control_SearchLog_FullMethodName:        looking,
	weirv1.Control_ExplainRun_FullMethodName:       looking,
	weirv1.Control_ReadFile_FullMethodName:         looking,
	weirv1.Control_ListPoints_FullMethodName:       looking,
	weirv1.Control_ListCurves_FullMethodName:       looking,
	weirv1.Control_CompareRuns_FullMethodName:      looking,
	weirv1.Control_ListCheckpoints_FullMethodName:  looking,
	weirv1.Control_ListModels_FullMethodName:       looking,
	weirv1.Control_ListDeployments_FullMethodName:  looking,
	weirv1.Control_DeleteDeployment_FullMethodName: changing(rbac.Operator),
	weirv1.Control_Deploy_FullMethodName:           making(rbac.Operator),
	weirv1.Control_ChangeDeployment_FullMethodName: changing(rbac.Operator),
	weirv1.Control_ShowDeployment_FullMethodName:   looking,
	weirv1.Control_ListLoad_FullMethodName:         looking,
	weirv1.Control_ShowRecords_FullMethodName:      looking,
	weirv1.Control_DescribeModel_FullMethodName:    looking,
	weirv1.Control_Predict_FullMethodName:          looking,
	weirv1.Control_ShowCluster_FullMethodName:      looking,
	weirv1.Control_ListQueue_FullMethodName:        looking,
	weirv1.Control_ShowShares_FullMethodName:       looking,
	weirv1.Control_SetQueueSettings_FullMethodName: governing(rbac.Admin),
	weirv1.Control_SetPriority_FullMethodName:      changing(rbac.Submitter),
	weirv1.Control_ListNodes_FullMethodName:        looking,
	weirv1.Control_DrainNode_FullMethodName:        governing(rbac.Operator),
	weirv1.Control_UndrainNode_FullMethodName:      governing(rbac.Operator),
	weirv1.Control_RemoveNode_FullMethodName:       governing(rbac.Admin),
	weirv1.Control_LabelNode_FullMethodName:        governing(rbac.Operator),
	weirv1.Control_CreateJoinToken_FullMethodName:  governing(rbac.Admin),
	weirv1.Control_ExamineCluster_FullMethodName:   governing(rbac.Viewer),
	weirv1.Control_GetCluster_FullMethodName:       aboutSelf,
	weirv1.Control_ReadEvents_FullMethodName:       looking,
	weirv1.Control_RetryRun_FullMethodName:         changing(rbac.Submitter),
	weirv1.Control_ScaleRun_FullMethodName:         changing(rbac.Submitter),
	weirv1.Control_PlanFaults_FullMethodName:       changing(rbac.Submitter),
	weirv1.Control_LabelRun_FullMethodName:         changing(rbac.Submitter),
	weirv1.Control_ShowTimes_FullMethodName:        looking,
	weirv1.Control_AddVersion_FullMethodName:       making(rbac.Submitter),
	weirv1.Control_ListVersions_FullMethodName:     looking,
	weirv1.Control_RemoveVersion_FullMethodName:    changing(rbac.Operator),
	weirv1.Control_SetAlias_FullMethodName:         changing(rbac.Operator),
	weirv1.Control_ShareName_FullMethodName:        changing(rbac.Admin),
	weirv1.Control_CheckWorkflow_FullMethodName:    looking,
	weirv1.Control_InspectData_FullMethodName:      looking,
	weirv1.Control_ProposeWorkflow_FullMethodName:  looking,
	weirv1.Control_PutSchedule_FullMethodName:      making(rbac.Submitter),
	weirv1.Control_ListSchedules_FullMethodName:    looking,
	weirv1.Control_ChangeSchedule_FullMethodName:   changing(rbac.Submitter),
	weirv1.Control_LocateFiles_FullMethodName:      preparing,
	weirv1.Control_StoreObjects_FullMethodName:     preparing,
	weirv1.Control_FindObjects_FullMethodName:      preparing,
	weirv1.Control_ShowStore_FullMethodName:        governing(rbac.Viewer),
	weirv1.Control_PruneStore_FullMethodName:       governing(rbac.Admin),
	weirv1.Control_RemoveRun_FullMethodName:        changing(rbac.Submitter),
	weirv1.Control_SetStoreQuota_FullMethodName:    governing(rbac.Admin),
	weirv1.Control_WatchChanges_FullMethodName:     looking,
	weirv1.Control_CreateLogin_FullMethodName:      aboutSelf,
	weirv1.Control_GetCaller_FullMethodName:        aboutSelf,
	weirv1.Control_SetSecret_FullMethodName:        making(rbac.Admin),
	weirv1.Control_ListSecrets_FullMethodName:      people(rbac.Viewer, ofOwnTeam, false),
	weirv1.Control_RemoveSecret_FullMethodName:     making(rbac.Admin),
	weirv1.Control_BackUp_FullMethodName:           governing(rbac.Admin),
	// Whoever gives or takes what is not theirs has to be an admin of all that it is about, see people.go.
	weirv1.Control_CreateToken_FullMethodName:   people(rbac.None, ofNobody, true),
	weirv1.Control_ListTokens_FullMethodName:    aboutSelf,
	weirv1.Control_RemoveToken_FullMethodName:   people(rbac.None, ofNobody, true),
	weirv1.Control_ListTeams_FullMethodName:     aboutSelf,
	weirv1.Control_ChangeTeam_FullMethodName:    changing(rbac.Admin),
	weirv1.Control_RemovePerson_FullMethodName:  governing(rbac.Admin),
	weirv1.Control_ReadAudit_FullMethodName:     people(rbac.Admin, ofItsTeam, false),
	weirv1.Control_AdmitTerminal_FullMethodName: people(rbac.None, ofNobody, true),
	weirv1.Control_SignIn_FullMethodName:        only(roleCoordinator),
	weirv1.Control_OpenTerminal_FullMethodName:  only(roleCoordinator),
	weirv1.Control_TakeTerminal_FullMethodName:  only(roleCoordinator),
	// What a request of MLflow's client needs says package mlflow.
	weirv1.Control_Track_FullMethodName: looking,

	weirv1.Control_UseLogin_FullMethodName:           only(roleCoordinator),
	weirv1.Control_JoinCluster_FullMethodName:        governing(rbac.Admin).and(roleCoordinator),
	weirv1.Control_RequireTLS_FullMethodName:         governing(rbac.Admin),
	weirv1.Control_GetBucketAccess_FullMethodName:    looking,
	weirv1.Control_ChangeBucketAccess_FullMethodName: governing(rbac.Admin),
	weirv1.Control_RotateSecret_FullMethodName:       governing(rbac.Admin),
	weirv1.Control_RemoveCoordinator_FullMethodName:  governing(rbac.Admin).and(roleCoordinator),
	weirv1.NodeService_Connect_FullMethodName:        only(roleNode),
	weirv1.MachineService_Enter_FullMethodName:       only(roleNewcomer, roleNode, roleCoordinator),
	weirv1.MachineService_Examine_FullMethodName:     anyLeads(roleCoordinator),
	weirv1.TaskService_Join_FullMethodName:           only(roleTask),

	healthv1.Health_Check_FullMethodName:                             anyLeads(rolePerson, roleNode, roleTask, roleCoordinator),
	healthv1.Health_Watch_FullMethodName:                             anyLeads(rolePerson, roleNode, roleTask, roleCoordinator),
	healthv1.Health_List_FullMethodName:                              anyLeads(rolePerson),
	"/grpc.reflection.v1.ServerReflection/ServerReflectionInfo":      anyLeads(rolePerson),
	"/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo": anyLeads(rolePerson),
}
