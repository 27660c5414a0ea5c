package state

import (
	"cmp"
	"fmt"
	"strconv"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"google.golang.org/protobuf/reflect/protoreflect"
)

type entry = weirv1.Entry

// transitions maps each field of the oneof Entry.command to the rule that introduced it and the function that applies it.
var transitions = map[protoreflect.Name]struct {
	since Rule
	apply func(change, *entry) error
}{
	"submit":             {RuleFirst, call(change.submit, (*entry).GetSubmit)},
	"cancel":             {RuleFirst, call(change.cancel, (*entry).GetCancel)},
	"delete_deployment":  {RuleFirst, call(change.deleteDeployment, (*entry).GetDeleteDeployment)},
	"node_joined":        {RuleFirst, call(change.joinNode, (*entry).GetNodeJoined)},
	"node_lost":          {RuleFirst, call(change.markNodeLost, (*entry).GetNodeLost)},
	"placements":         {RuleFirst, func(c change, e *entry) error { return c.place(e.GetPlacements().GetPlacements()) }},
	"task_status":        {RuleFirst, call(change.observe, (*entry).GetTaskStatus)},
	"task_joined":        {RuleFirst, call(change.joinTask, (*entry).GetTaskJoined)},
	"delivery":           {RuleFirst, call(change.deliver, (*entry).GetDelivery)},
	"checkpoint":         {RuleFirst, call(change.commitCheckpoint, (*entry).GetCheckpoint)},
	"training_failure":   {RuleFirst, call(change.failTraining, (*entry).GetTrainingFailure)},
	"coordinators":       {RuleFirst, call(change.setCoordinators, (*entry).GetCoordinators)},
	"remove_coordinator": {RuleFirst, call(change.removeCoordinator, (*entry).GetRemoveCoordinator)},
	"retry":              {RuleFirst, call(change.retry, (*entry).GetRetry)},
	"scale":              {RuleFirst, call(change.scale, (*entry).GetScale)},
	"damage":             {RuleDamage, call(change.dropDamaged, (*entry).GetDamage)},
	"reservation":        {RuleReservation, call(change.reserve, (*entry).GetReservation)},
	"child_runs":         {RuleChildren, func(c change, e *entry) error { return c.startChildren(e.GetChildRuns().GetRuns()) }},
	"tick":               {RuleChildren, call(change.tick, (*entry).GetTick)},
	"departure":          {RuleArchive, call(change.archiveRuns, (*entry).GetDeparture)},
	"expiry":             {RuleArchive, call(change.expire, (*entry).GetExpiry)},
	"labels":             {RuleArchive, call(change.label, (*entry).GetLabels)},
	"reuses":             {RuleReuse, func(c change, e *entry) error { return c.reuseCached(e.GetReuses().GetSteps()) }},
	"add_version":        {RuleNames, call(change.addVersion, (*entry).GetAddVersion)},
	"remove_version":     {RuleNames, call(change.removeVersion, (*entry).GetRemoveVersion)},
	"set_alias":          {RuleNames, call(change.setAlias, (*entry).GetSetAlias)},
	"share_name":         {RuleNames, call(change.shareName, (*entry).GetShareName)},
	"put_schedule":       {RuleNames, call(change.putSchedule, (*entry).GetPutSchedule)},
	"change_schedule":    {RuleNames, call(change.changeSchedule, (*entry).GetChangeSchedule)},
	"schedule_instant":   {RuleNames, call(change.fireAtInstant, (*entry).GetScheduleInstant)},
	"schedule_failure":   {RuleNames, call(change.failFiring, (*entry).GetScheduleFailure)},
	"scale_deployments":  {RulePools, func(c change, e *entry) error { return c.scaleDeployments(e.GetScaleDeployments().GetScales()) }},
	"served":             {RulePools, func(c change, e *entry) error { return c.applyLoadResults(e.GetServed().GetOutcomes()) }},
	"pool_size":          {RulePools, call(change.resize, (*entry).GetPoolSize)},
	"deploys":            {RuleTrials, call(change.deployAll, (*entry).GetDeploys)},
	"change_deployments": {RuleTrials, call(change.changeDeployments, (*entry).GetChangeDeployments)},
	"log_run":            {RuleLogged, call(change.logRun, (*entry).GetLogRun)},
	"change_node":        {RuleDrain, call(change.changeNode, (*entry).GetChangeNode)},
	"add_join_token":     {RuleAccess, call(change.addJoinToken, (*entry).GetAddJoinToken)},
	"machine_joined":     {RuleAccess, func(c change, e *entry) error { return c.joinMachine(e.GetMachineJoined().GetMachine()) }},
	"change_access":      {RuleAccess, call(change.changeAccess, (*entry).GetChangeAccess)},
	"recovery":           {RuleRecovery, call(change.recover, (*entry).GetRecovery)},
	"change_secrets":     {RuleSecrets, call(change.changeSecrets, (*entry).GetChangeSecrets)},
	"trust":              {RuleTLS, call(change.changeTrust, (*entry).GetTrust)},
	"copy":               {RuleCopies, call(change.applyCopyReport, (*entry).GetCopy)},
	"late":               {RuleLate, call(change.setLate, (*entry).GetLate)},
	"change_jobs":        {RuleJobs, call(change.changeJobs, (*entry).GetChangeJobs)},
	"preempt":            {RulePreempt, func(c change, e *entry) error { return c.preempt(e.GetPreempt().GetPreemptions()) }},
	"queue_settings":     {RuleQueue, func(c change, e *entry) error { c.setQueueSettings(e.GetQueueSettings()); return nil }},
	"usage":              {RuleQueue, func(c change, e *entry) error { c.state.Usage = e.GetUsage(); return nil }},
	"heads":              {RuleQueue, func(c change, e *entry) error { c.state.Heads = e.GetHeads(); return nil }},
	"set_priority":       {RuleQueue, call(change.setPriority, (*entry).GetSetPriority)},
	"reserve_numbers":    {RuleLogArchive, call(change.reserveNumbers, (*entry).GetReserveNumbers)},
	"audit_backlog":      {RuleLogArchive, func(c change, e *entry) error { c.mergeAuditBacklog(e.GetAuditBacklog()); return nil }},
	"rejoin_node":        {RuleLogArchive, call(change.rejoinNode, (*entry).GetRejoinNode)},
	"remove_runs":        {RuleStore, call(change.applyRemoval, (*entry).GetRemoveRuns)},
	"runs_purged":        {RuleStore, call(change.forgetPurged, (*entry).GetRunsPurged)},
	"set_store_quota":    {RuleStore, call(change.setStoreQuota, (*entry).GetSetStoreQuota)},
	"schedule_owner":     {RuleScheduleOwners, call(change.setScheduleOwner, (*entry).GetScheduleOwner)},
	"change_loop":        {RuleLargeLoops, call(change.changeLoop, (*entry).GetChangeLoop)},
	"update_search":      {RuleSearch, call(change.updateSearch, (*entry).GetUpdateSearch)},
	"decide_approval":    {RuleApprovals, func(c change, e *entry) error { return c.decideApproval(e.GetDecideApproval(), e.RequestId) }},
	"notify":             {RuleNotify, call(change.changeNotify, (*entry).GetNotify)},
	"append_segments":    {RuleStreams, call(change.appendSegments, (*entry).GetAppendSegments)},
	"end_stream":         {RuleStreams, call(change.endStream, (*entry).GetEndStream)},
	"change_backfill":    {RuleLogicalTime, call(change.changeBackfill, (*entry).GetChangeBackfill)},
	"straggler":          {RuleStragglers, call(change.changeStraggler, (*entry).GetStraggler)},
}

// call adapts a transition that takes the command of an entry.
func call[T any](transition func(change, T) error, command func(*entry) T) func(change, *entry) error {
	return func(c change, e *entry) error { return transition(c, command(e)) }
}

// execute dispatches an entry to its transition. An entry type whose rule is not in force is rejected as unknown, as
// it would be by a release that lacks the rule.
func (c change) execute(e *entry) (runID string, err error) {
	if c.Has(RuleArchive) {
		for _, returning := range e.GetReturning() {
			if err := c.unarchive(returning); err != nil {
				return "", err
			}
		}
	}
	if err := c.checkTeam(e); err != nil {
		return "", err
	}
	message := e.ProtoReflect()
	if field := message.WhichOneof(message.Descriptor().Oneofs().ByName("command")); field != nil {
		if t, known := transitions[field.Name()]; known && c.Has(t.since) {
			return c.subjectOf(e), t.apply(c, e)
		}
	}
	return "", fmt.Errorf("%w: unknown command", ErrInvalid)
}

// subjectOf returns the Result.RunID of an entry.
func (c change) subjectOf(e *entry) string {
	switch e.Command.(type) {
	case *weirv1.Entry_Deploys, *weirv1.Entry_ChangeDeployments:
		return strconv.FormatUint(c.index, 10)
	}
	return cmp.Or(e.GetSubmit().GetId(), e.GetCancel(), e.GetRetry().GetRunId(), e.GetScale().GetRunId(), e.GetLabels().GetRunId(),
		e.GetLogRun().GetRunId(), e.GetDecideApproval().GetRunId(), e.GetEndStream().GetRunId(), e.GetSetPriority().GetRun())
}
