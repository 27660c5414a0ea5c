package mutation

// mutants lists the bugs by area.
var mutants = map[string][]mutant{
	"queue": {
		{
			"a run preempts one of equal priority", "state/schedule/preempt.go",
			"al.priority < c.priority && !al.Overdue",
			"al.priority <= c.priority && !al.Overdue",
			"TestEqualPriorityNeverPreempts",
		},
		{
			"an overdue run is preempted by priority", "state/schedule/preempt.go",
			"al.priority < c.priority && !al.Overdue",
			"al.priority < c.priority",
			"TestTranscripts",
		},
		{
			"quota reclamation preempts within the same team", "state/schedule/preempt.go",
			"c.tier == Guaranteed && al.member.team != c.member.team",
			"c.tier == Guaranteed",
			"TestQuotaIsReclaimedOnlyFromOtherTeams",
		},
		{
			"a higher priority preempts work within a quota", "state/schedule/preempt.go",
			"v.reason != WhyQuota && v.reason != WhyPriority",
			"v.reason != WhyQuota",
			"TestTranscripts",
		},
		{
			"the highest priority of a team is ignored", "state/schedule/settings.go",
			"levelOf(team.HighestPriority), ",
			"",
			"TestLowerOfTwoHighestPrioritiesApplies",
		},
		{
			"a named limit drops the common GPU limit", "state/schedule/settings.go",
			"cmp.Or(namedLimit.Gpus, defaultLimit.Gpus)",
			"namedLimit.Gpus",
			"TestNamedLimitInheritsUnsetFields",
		},
		{
			"steps started in the same pass do not count against a limit", "state/schedule/limits.go",
			"used := a.used[m] + a.planned[m]",
			"used := a.used[m]",
			"TestTranscripts",
		},
		{
			"the weight of a user is ignored", "state/schedule/accounts.go",
			"m.now+m.pendingShare, m.user.allowance.Weight)",
			"m.now+m.pendingShare, 1)",
			"TestUsersShareATeamByWeight",
		},
		{
			"a step with a long grace period is backfilled", "state/schedule/reserve.go",
			"e.Preemptible && e.Grace <= maxBackfillGrace",
			"e.Preemptible",
			"TestTranscripts",
		},
		{
			"backfill outlasts the reserved start", "state/schedule/reserve.go",
			" && borrowFor <= r.Start.Sub(now)",
			"",
			"TestTranscripts",
		},
		{
			"a new priority does not reach child runs", "state/queue.go",
			"c.prioritize(started, priority)",
			"_ = started",
			"TestChildRunsFollowTheTeamAndPriorityOfTheirParent",
		},
		{
			"any priority preempts other teams", "state/schedule/preempt.go",
			"c.confined && al.member.team != c.member.team",
			"c.confined && al.member == nil",
			"TestCrossTeamPreemptionNeedsPermission",
		},
		{
			"one team's failed search hides the victims of the next", "state/schedule/crossteam.go",
			"r.team = c.member.team",
			"r.team = nil",
			"TestTranscripts",
		},
	},
	"cache": {
		{
			"teams share the step cache", "state/stateview/stepcache.go",
			`run.Team != "" && run.Team != rbac.DefaultTeam`,
			"run.Team == rbac.Cluster",
			"state.TestStepCacheIsPerTeam",
		},
		{
			"all named teams share one step cache", "state/stateview/stepcache.go",
			`[]byte(run.Team + "/" + key)`,
			`[]byte("team/" + key)`,
			"state.TestStepCacheIsPerTeam",
		},
		{
			"a cache hit completes a step that has started", "state/stepcache.go",
			"step.Attempt != r.Attempt || step.State != weirv1.StepState_STEP_STATE_QUEUED || !proc.IsUntouched(step)",
			"step.Attempt != r.Attempt || false && !proc.IsUntouched(step)",
			"TestLateCacheHitDoesNotEndAStartedStep",
		},
		{
			"the seed is not in the cache key", "workflow/cachekey.go",
			"content, run.Seed, run.Edition",
			"content, run.Edition",
			"TestCacheKeyDependsOnContentNotPaths",
		},
		{
			"the numerics class is not in the cache key", "workflow/cachekey.go",
			"run.Edition, run.Numerics}",
			"run.Edition}",
			"TestCacheKeyDependsOnContentNotPaths",
		},
		{
			"a fresh run uses the cache", "workflow/cachekey.go",
			"!step.Reuse || run.Fresh ||",
			"!step.Reuse ||",
			"TestCacheKeyDependsOnContentNotPaths",
		},
		{
			"asynchronous training is cached", "workflow/cachekey.go",
			".DependsOnTiming()",
			".Has(settings.SSP)",
			"TestOnlyDeterministicTrainingIsCached",
		},
		{
			"the code is not in the cache key", "workflow/cachekey.go",
			"dir.GetName(), dir.GetContent().GetDigest())",
			"dir.GetName())",
			"TestCacheKeyDependsOnContentNotPaths",
		},
		{
			"a batch script is not in the cache key", "workflow/cachekey.go",
			"cachekey.Digest(string(step.Job.Script))",
			"true",
			"TestCacheKeyCoversBatchScriptAndFileList",
		},
		{
			"a long file list is not in the cache key", "workflow/cachekey.go",
			"[]any{config, run.FileList.GetDigest()}",
			"[]any{config}",
			"TestCacheKeyCoversBatchScriptAndFileList",
		},
	},
	"overload": {
		{
			"timeouts never return to normal", "internal/control/overload/overload.go",
			"if !now.Before(recent.expires) {",
			"if recent.expires.IsZero() {",
			"TestSlackIsTheSumOfRecentDelays",
		},
		{
			"probes ignore the slack", "coordinator/internal/liveness/probe.go",
			"timeoutFor(task, status, stepTime, now)+slack",
			"timeoutFor(task, status, stepTime, now)",
			"TestOverloadExtendsProbeTimeouts",
		},
		{
			"the leader lease stays fixed", "coordinator/internal/core/consensus/lease.go",
			`FieldByName("conf")`,
			`FieldByName("renamed")`,
			"coordinator.TestExtendedLeaseOutlastsSilentFollowers",
		},
	},
	"rollouts": {
		{
			"a rollout gets one hash bucket more than its share", "serve/traffic/assign.go",
			"key.Hash%FullShare < uint64",
			"key.Hash%FullShare <= uint64",
			"TestRolloutGetsExactlyItsShare",
		},
		{
			"a canary advances without enough requests", "serve/traffic/canary.go",
			"case s.Treatment.total() < uint64(c.Requests):",
			"case s.Treatment.total() == 0:",
			"TestCanaryWaits",
		},
		{
			"a canary ignores the direction of its metric", "serve/traffic/canary.go",
			"upperBound, regressionSign = -v.Low, 1",
			"upperBound, regressionSign = v.High, 1",
			"TestCanaryRollsBackAccordingToItsGoal",
		},
		{
			"a canary is promoted without feedback", "serve/traffic/canary.go",
			"s.Share < FullShare && !s.Verdict.Interval",
			"s.Share < FullShare && s.Verdict == nil",
			"TestCanaryWaitsForFeedback",
		},
		{
			"a tie promotes the new version", "serve/traffic/verdict.go",
			"v.Outcome == Equal && t.Promote == PromoteEqual",
			"v.Outcome == Equal",
			"TestVerdictText",
		},
		{
			"a version is promoted before it is loaded", "state/deploycheck.go",
			"if !rollout.Ready {",
			"if rollout == nil {",
			"TestVersionCannotBePromotedBeforeItIsLoaded",
		},
		{
			"a decision for an earlier share is applied", "state/deploycheck.go",
			"(rollout.GetId() != request.Trial || rollout.GetShare() != request.TrialShare)",
			"rollout.GetId() != request.Trial",
			"TestRolloutIsRolledBack",
		},
		{
			"a rollback returns to the oldest version", "state/deploycheck.go",
			"before := d.Earlier[len(d.Earlier)-1]",
			"before := d.Earlier[0]",
			"TestRollbackVisitsVersionsInReverseOrder",
		},
		{
			"a version is deployed after a stale comparison", "state/deploycheck.go",
			"before != nil && d.GetCompared() != before.Digest",
			`before != nil && d.GetCompared() == ""`,
			"TestComparisonWithAnotherVersionIsRefused",
		},
		{
			"a deployment interrupts an A/B test", "state/rollout.go",
			"test != nil && d.Trial.Ready",
			"test != nil && !d.Trial.Ready",
			"TestDeployIsRejectedDuringABTest",
		},
	},
}
