package mutation

// accessMutants lists the bugs in access control by area.
var accessMutants = map[string][]mutant{
	"permissions": {
		{
			"a viewer token keeps a cluster-wide role", "internal/security/rbac/rbac.go",
			"limited.ClusterRole = min(maxRole, c.ClusterRole)",
			"limited.ClusterRole = c.ClusterRole",
			"TestTokenLimitAppliesToAClusterWideRole",
		},
		{
			"a viewer token keeps a team role", "internal/security/rbac/rbac.go",
			"limited.Roles[team] = min(maxRole, role)",
			"limited.Roles[team] = role",
			"TestTokenScopeNeverExceedsUserRoles",
		},
		{
			"a viewer token for one team keeps the role there", "internal/security/rbac/rbac.go",
			"min(maxRole, c.RoleIn(team))",
			"c.RoleIn(team)",
			"TestTokenScopeNeverExceedsUserRoles",
		},
		{
			"the role limit of a token is not applied", "state/access/users.go",
			"Limited(rbac.Role(token.GetAtMost()), token.GetTeam())",
			"Limited(rbac.None, token.GetTeam())",
			"state.TestTokenAuthentication",
		},
		{
			"the team limit of a token is not applied", "state/access/users.go",
			"Limited(rbac.Role(token.GetAtMost()), token.GetTeam())",
			`Limited(rbac.Role(token.GetAtMost()), "")`,
			"state.TestTeamTokenIsConfinedToItsTeamAndRemovedWithIt",
		},
		{
			"a demoted user changes their own runs", "internal/security/rbac/rbac.go",
			"c.Name == user && c.HasRole(Submitter, team)",
			"c.Name == user",
			"TestViewerMayNotChangeTheirOwnEarlierRuns",
		},
		{
			"a limited token creates an unlimited one", "internal/security/rbac/token.go",
			"(requested.MaxRole == None || requested.MaxRole > callerScope.MaxRole)",
			"requested.MaxRole > callerScope.MaxRole",
			"TestTokenCreationCannotEscalatePrivileges",
		},
		{
			"an operator creates tokens for others", "internal/security/rbac/token.go",
			"!c.HasRole(Admin, requested.Team)",
			"!c.HasRole(Operator, requested.Team)",
			"TestTokenCreationCannotEscalatePrivileges",
		},
		{
			"an admin of the default team revokes unscoped tokens", "internal/security/rbac/token.go",
			"return (c.Name == user && c.Name != \"\") || c.HasClusterRole(Admin) || (scope.Team != \"\" && c.HasRole(Admin, scope.Team))",
			"return (c.Name == user && c.Name != \"\") || c.HasClusterRole(Admin) || c.HasRole(Admin, scope.Team)",
			"TestTeamAdminRevokesOnlyTokensScopedToTheTeam",
		},
		{
			"an expired token is accepted", "state/access/users.go",
			"found && !isExpired(tokens[i], now)",
			"found",
			"state.TestTokenAuthentication",
		},
		{
			"a removed user keeps their tokens", "state/access/change.go",
			"return t.Person == name })",
			"return false })",
			"state.TestLastAdminCannotBeRemoved",
		},
		{
			"a removed user keeps their memberships", "state/access/change.go",
			"delete(team.Members, name)",
			"_ = team",
			"state.TestLastAdminCannotBeRemoved",
		},
		{
			"a subject of another issuer signs in as a known user", "state/access/change.go",
			"(people[i].Subject != user.Subject || people[i].Issuer != user.Issuer)",
			"people[i].Subject != user.Subject",
			"state.TestSameSubjectOfAnotherIssuerIsAnotherUser",
		},
		{
			"a sign-in keeps groups that the user has left", "state/access/change.go",
			"user.Email, user.Claims",
			"user.Email, append(people[i].Claims, user.Claims...)",
			"state.TestClaimsGrantTeamRoles",
		},
		{
			"a submitter deploys through a named workflow", "coordinator/internal/service/workflows/submit.go",
			"append(slices.Collect(maps.Values(request.GetWorkflows())), request.GetSpec())",
			"[]string{request.GetSpec()}",
			"coordinator.TestRolesBelowTheRequiredOneAreDenied",
		},
		{
			"a team admin removes the team", "coordinator/internal/service/admin/users.go",
			`request.GetMember() == "" || request.GetTeam() == rbac.Cluster`,
			"request.GetTeam() == rbac.Cluster",
			"coordinator.TestRolesBelowTheRequiredOneAreDenied",
		},
		{
			"the schedule of a removed user keeps running", "state/machine.go",
			"c.checkScheduleOwners()",
			"_ = c",
			"TestScheduleIsSuspendedWhenItsOwnerLosesTheRole",
		},
		{
			"an upgrade trusts the schedule of a removed user", "coordinator/internal/service/workflows/schedules.go",
			"s.Authority.ClusterSecret = !byUser",
			"s.Authority.ClusterSecret = !byUser || found",
			"coordinator.TestUpgradeSuspendsSchedulesOfUsersRemovedEarlier",
		},
	},
	"teams": {
		{
			"selecting a team does not narrow the view", "internal/security/rbac/rbac.go",
			`c.Team, c.TeamSelected = team, team != ""`,
			"c.Team, c.TeamSelected = team, false",
			"TestTeamSelection",
		},
		{
			"a team sets the priority of another team's run", "state/access/objects.go",
			"changes(KindRun, command.SetPriority.GetRun())",
			"_ = command",
			"state.TestOnlyItsTeamChangesThePriorityOfARun",
		},
		{
			"a team replaces another team's schedule", "state/access/objects.go",
			"creates(KindSchedule, command.PutSchedule.GetName())",
			"_ = command",
			"state.TestEntriesCannotModifyOtherTeams",
		},
		{
			"sharing cannot be revoked", "state/teams.go",
			"base.SharedWith = slices.Delete(base.SharedWith, i, i+1)",
			"_ = i",
			"TestEndingAShareHidesTheName",
		},
		{
			"a run triggers another team's schedule", "state/teams.go",
			"return team.Has(cause.GetTeam())",
			"return true",
			"TestRunTriggersOnlySchedulesOfItsTeam",
		},
		{
			"a child run loses the team of its parent", "state/teams.go",
			"return c.run(parent).GetTeam()",
			"return c.team",
			"TestChildRunsFollowTheTeamAndPriorityOfTheirParent",
		},
		{
			"a scheduled run loses the team of its schedule", "state/teams.go",
			"return c.schedule(run.Schedule).GetTeam()",
			"return c.team",
			"TestSchedulesFireOnlyForVisibleNames",
		},
		{
			"secrets of all teams are listed", "state/access/secrets.go",
			"return team == \"\" || (s.Team == team && workflow.IsSecretName(s.Name))",
			"return team == \"\" || workflow.IsSecretName(s.Name)",
			"state.TestSecretsBelongToTeams",
		},
		{
			"a removed team keeps its tokens", "state/access/change.go",
			"return t.Team == name })",
			"return false })",
			"state.TestTeamTokenIsConfinedToItsTeamAndRemovedWithIt",
		},
		{
			"names that predate teams are visible to all", "state/visibility.go",
			`return teams.Has("")`,
			"return true",
			"TestModelFromBeforeTeamsBelongsToTheDefaultTeam",
		},
		{
			"an unknown team is accepted", "coordinator/internal/auth/authenticator.go",
			"scoped && !m.Directory().HasTeam(team)",
			"scoped && team == rbac.Cluster",
			"coordinator.TestUnknownTeamIsRefused",
		},
	},
}
