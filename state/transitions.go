package state

import (
	"cmp"
	"fmt"
	"strconv"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/rules"
	"google.golang.org/protobuf/reflect/protoreflect"
)

type entry = weirv1.Entry

// transitions maps each field of the oneof Entry.command to the rule that introduced it and the function that applies it.
var transitions = map[protoreflect.Name]struct {
	since rules.Rule
	apply func(change, *entry) error
}{
	"submit":             {rules.First, call(change.submit, (*entry).GetSubmit)},
	"cancel":             {rules.First, call(change.cancel, (*entry).GetCancel)},
	"delete_deployment":  {rules.First, call(change.deleteDeployment, (*entry).GetDeleteDeployment)},
	"node_joined":        {rules.First, call(change.joinNode, (*entry).GetNodeJoined)},
	"node_lost":          {rules.First, call(change.markNodeLost, (*entry).GetNodeLost)},
	"placements":         {rules.First, func(c change, e *entry) error { return c.place(e.GetPlacements().GetPlacements()) }},
	"task_status":        {rules.First, call(change.observe, (*entry).GetTaskStatus)},
	"task_joined":        {rules.First, call(change.joinTask, (*entry).GetTaskJoined)},
	"delivery":           {rules.First, call(change.deliver, (*entry).GetDelivery)},
	"checkpoint":         {rules.First, call(change.commitCheckpoint, (*entry).GetCheckpoint)},
	"training_failure":   {rules.First, call(change.failTraining, (*entry).GetTrainingFailure)},
	"coordinators":       {rules.First, call(change.setCoordinators, (*entry).GetCoordinators)},
	"remove_coordinator": {rules.First, call(change.removeCoordinator, (*entry).GetRemoveCoordinator)},
	"retry":              {rules.First, call(change.retry, (*entry).GetRetry)},
	"scale":              {rules.First, call(change.scale, (*entry).GetScale)},
	"damage":             {rules.Damage, call(change.dropDamaged, (*entry).GetDamage)},
	"reservation":        {rules.Reservation, call(change.reserve, (*entry).GetReservation)},
	"child_runs":         {rules.Children, func(c change, e *entry) error { return c.startChildren(e.GetChildRuns().GetRuns()) }},
	"tick":               {rules.Children, call(change.tick, (*entry).GetTick)},
	"departure":          {rules.Archive, call(change.archiveRuns, (*entry).GetDeparture)},
	"expiry":             {rules.Archive, call(change.expire, (*entry).GetExpiry)},
	"labels":             {rules.Archive, call(change.label, (*entry).GetLabels)},
	"reuses":             {rules.Reuse, func(c change, e *entry) error { return c.reuseCached(e.GetReuses().GetSteps()) }},
	"add_version":        {rules.Names, call(change.addVersion, (*entry).GetAddVersion)},
	"remove_version":     {rules.Names, call(change.removeVersion, (*entry).GetRemoveVersion)},
	"set_alias":          {rules.Names, call(change.setAlias, (*entry).GetSetAlias)},
	"share_name":         {rules.Names, call(change.shareName, (*entry).GetShareName)},
	"put_schedule":       {rules.Names, call(change.putSchedule, (*entry).GetPutSchedule)},
	"change_schedule":    {rules.Names, call(change.changeSchedule, (*entry).GetChangeSchedule)},
	"schedule_instant":   {rules.Names, call(change.fireAtInstant, (*entry).GetScheduleInstant)},
	"schedule_failure":   {rules.Names, call(change.failFiring, (*entry).GetScheduleFailure)},
	"scale_deployments":  {rules.Pools, func(c change, e *entry) error { return c.scaleDeployments(e.GetScaleDeployments().GetScales()) }},
	"served":             {rules.Pools, func(c change, e *entry) error { return c.applyServed(e.GetServed()) }},
	"pool_size":          {rules.Pools, call(change.resize, (*entry).GetPoolSize)},
	"deploys":            {rules.Rollouts, call(change.deployAll, (*entry).GetDeploys)},
	"change_deployments": {rules.Rollouts, call(change.changeDeployments, (*entry).GetChangeDeployments)},
	"log_run":            {rules.Logged, call(change.logRun, (*entry).GetLogRun)},
	"change_node":        {rules.Drain, call(change.changeNode, (*entry).GetChangeNode)},
	"add_join_token":     {rules.Access, func(c change, e *entry) error { return c.editAccess().AddJoinToken(e.GetAddJoinToken()) }},
	"machine_joined":     {rules.Access, func(c change, e *entry) error { return c.editAccess().JoinMachine(e.GetMachineJoined().GetMachine()) }},
	"change_access":      {rules.Access, func(c change, e *entry) error { return c.editAccess().Apply(e.GetChangeAccess()) }},
	"recovery":           {rules.Recovery, call(change.recover, (*entry).GetRecovery)},
	"change_secrets":     {rules.Secrets, func(c change, e *entry) error { return c.editAccess().ChangeSecrets(e.GetChangeSecrets()) }},
	"trust":              {rules.TLS, func(c change, e *entry) error { return c.editAccess().ChangeTrust(e.GetTrust()) }},
	"copy":               {rules.Copies, call(change.applyCopyReport, (*entry).GetCopy)},
	"late":               {rules.Late, call(change.setLate, (*entry).GetLate)},
	"change_jobs":        {rules.Jobs, call(change.changeJobs, (*entry).GetChangeJobs)},
	"preempt":            {rules.Preempt, func(c change, e *entry) error { return c.preempt(e.GetPreempt().GetPreemptions()) }},
	"queue_settings":     {rules.Queue, func(c change, e *entry) error { c.setQueueSettings(e.GetQueueSettings()); return nil }},
	"usage":              {rules.Queue, func(c change, e *entry) error { c.state.Usage = e.GetUsage(); return nil }},
	"heads":              {rules.Queue, func(c change, e *entry) error { c.state.Heads = e.GetHeads(); return nil }},
	"set_priority":       {rules.Queue, call(change.setPriority, (*entry).GetSetPriority)},
	"reserve_numbers":    {rules.LogArchive, call(change.reserveNumbers, (*entry).GetReserveNumbers)},
	"audit_backlog":      {rules.LogArchive, func(c change, e *entry) error { c.mergeAuditBacklog(e.GetAuditBacklog()); return nil }},
	"hash_state":         {rules.StateDigests, func(change, *entry) error { return nil }},
	"rejoin_node":        {rules.LogArchive, func(c change, e *entry) error { return c.editAccess().RejoinNode(e.GetRejoinNode()) }},
	"remove_runs":        {rules.Store, call(change.applyRemoval, (*entry).GetRemoveRuns)},
	"remove_checkpoints": {rules.KeptResults, call(change.removeCheckpoints, (*entry).GetRemoveCheckpoints)},
	"runs_purged":        {rules.Store, call(change.forgetPurged, (*entry).GetRunsPurged)},
	"set_store_quota":    {rules.Store, call(change.setStoreQuota, (*entry).GetSetStoreQuota)},
	"schedule_owner":     {rules.ScheduleOwners, call(change.setScheduleOwner, (*entry).GetScheduleOwner)},
	"change_loop":        {rules.LargeLoops, call(change.changeLoop, (*entry).GetChangeLoop)},
	"update_search":      {rules.Search, call(change.updateSearch, (*entry).GetUpdateSearch)},
	"decide_approval":    {rules.Approvals, func(c change, e *entry) error { return c.decideApproval(e.GetDecideApproval(), e.RequestId) }},
	"notify":             {rules.Notify, call(change.changeNotify, (*entry).GetNotify)},
	"append_segments":    {rules.Streams, call(change.appendSegments, (*entry).GetAppendSegments)},
	"end_stream":         {rules.Streams, call(change.endStream, (*entry).GetEndStream)},
	"change_backfill":    {rules.LogicalTime, call(change.changeBackfill, (*entry).GetChangeBackfill)},
	"straggler":          {rules.Stragglers, call(change.changeStraggler, (*entry).GetStraggler)},
	"footprint":          {rules.Footprints, call(change.changeFootprint, (*entry).GetFootprint)},
	"spikes":             {rules.Spikes, call(change.recordSpikes, (*entry).GetSpikes)},
	"replay":             {rules.VerifiedReplays, call(change.recordReplay, (*entry).GetReplay)},
	"start_turn":         {rules.Chains, call(change.startTurn, (*entry).GetStartTurn)},
	"warnings":           {rules.TaskWarnings, call(change.recordWarnings, (*entry).GetWarnings)},
}

// call adapts a transition that takes the command of an entry.
func call[T any](transition func(change, T) error, command func(*entry) T) func(change, *entry) error {
	return func(c change, e *entry) error { return transition(c, command(e)) }
}

// execute dispatches an entry to its transition. An entry type whose rule is not in force is rejected as unknown, as
// it would be by a release that lacks the rule.
func (c change) execute(e *entry) (runID string, err error) {
	if c.Has(rules.Archive) {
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
	return "", fmt.Errorf("%w: unknown command", rules.ErrInvalid)
}

// subjectOf returns the Result.RunID of an entry.
func (c change) subjectOf(e *entry) string {
	switch e.Command.(type) {
	case *weirv1.Entry_Deploys, *weirv1.Entry_ChangeDeployments:
		return strconv.FormatUint(c.index, 10)
	}
	return cmp.Or(e.GetSubmit().GetId(), e.GetCancel(), e.GetRetry().GetRunId(), e.GetScale().GetRunId(), e.GetLabels().GetRunId(),
		e.GetLogRun().GetRunId(), e.GetDecideApproval().GetRunId(), e.GetEndStream().GetRunId(), e.GetSetPriority().GetRun(), e.GetRemoveCheckpoints())
}
