// Package rbac implements role-based access control. It decides; who calls is found out by package coordinator.
//
// Everything that people make belongs to a team: runs, models, data sets, deployments, schedules and secrets. A person has a right in each of
// their teams and none elsewhere. What is not said to be allowed is refused.
package rbac

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Right is what somebody may do in a team. Each has those before it.
type Right int

// The rights.
const (
	None Right = iota
	// Viewer looks at everything but secrets.
	Viewer
	// Submitter runs workflows, and changes what they have begun themselves.
	Submitter
	// Operator changes what others of the team have begun, and deploys.
	Operator
	// Admin decides who is in the team, and sets its secrets.
	Admin
)

var names = []string{"none", "viewer", "submitter", "operator", "admin"}

func (r Right) String() string {
	if r < None || r > Admin {
		return fmt.Sprintf("right %d", int(r))
	}
	return names[r]
}

// ParseRight reads what people write for a right: viewer, submitter, operator or admin.
func ParseRight(text string) (Right, error) {
	if i := slices.Index(names, text); i > int(None) {
		return Right(i), nil
	}
	return None, fmt.Errorf("invalid role %q; use viewer, submitter, operator or admin", text)
}

const (
	// DefaultTeam is that of everything from before there were teams.
	DefaultTeam = "default"
	// Cluster is written in the place of a team for a right in all teams and over the cluster itself. No team has this name.
	Cluster = "everywhere"
)

// Caller is a person or program that calls.
type Caller struct {
	// Name is that of the person; empty for whoever has the secret of the cluster.
	Name string
	// Everywhere is the right in all teams, and over machines and people.
	Everywhere Right
	// Rights are those in single teams.
	Rights map[string]Right
	// Team is the one to which belongs what the caller makes; empty for somebody with several teams who has not said for which one they work.
	Team string
	// Named is set where the caller has named the team: then they see no other one.
	Named bool
}

// In returns the right of the caller in a team. A team without a name is DefaultTeam.
func (c Caller) In(team string) Right {
	if team == "" {
		team = DefaultTeam
	}
	return max(c.Everywhere, c.Rights[team])
}

// May reports whether the caller has a right in a team.
func (c Caller) May(right Right, team string) bool { return right > None && c.In(team) >= right }

// Sees reports whether the caller may know what a team has.
func (c Caller) Sees(team string) bool { return c.May(Viewer, team) }

// MayChange reports whether the caller may change what a person has begun in a team.
func (c Caller) MayChange(team, person string) bool {
	return c.May(Operator, team) || c.Name != "" && c.Name == person && c.May(Submitter, team)
}

// Governs reports whether the caller has a right over the cluster itself: machines, people, storage.
func (c Caller) Governs(right Right) bool { return right > None && c.Everywhere >= right }

// Teams returns the teams in which the caller has a right of their own, by name.
func (c Caller) Teams() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(c.Rights)), func(team string) bool { return c.Rights[team] <= None })
}

// For returns the caller at work for a team. Without a name it is the only team of the caller, or else DefaultTeam if they are in it.
func (c Caller) For(team string) (Caller, error) {
	c.Team, c.Named = team, team != ""
	own := c.Teams()
	switch {
	case team != "":
		if !c.Sees(team) {
			return c, fmt.Errorf("%s is not a member of team %q", c.name(), team)
		}
	case c.Sees(DefaultTeam) || len(own) == 0:
		c.Team = DefaultTeam
	case len(own) == 1:
		c.Team = own[0]
	}
	return c, nil
}

// Limited returns the caller with no more than a right, if one is given, and in one team alone, if one is named.
func (c Caller) Limited(atMost Right, team string) Caller {
	if atMost == None {
		atMost = Admin
	}
	limited := Caller{Name: c.Name, Team: c.Team, Rights: make(map[string]Right)}
	if team != "" {
		limited.Rights[team] = min(atMost, c.In(team))
		return limited
	}
	limited.Everywhere = min(atMost, c.Everywhere)
	for team, right := range c.Rights {
		limited.Rights[team] = min(atMost, right)
	}
	return limited
}

// Lacks returns an error that says how to get a right in a team if the caller does not have it.
func (c Caller) Lacks(right Right, team string) error {
	if c.May(right, team) {
		return nil
	}
	if own := c.Teams(); len(own) > 0 && c.In(team) == None {
		return fmt.Errorf("%s is not a member of team %s; use --team %s", c.name(), cmp.Or(team, DefaultTeam), strings.Join(own, " or --team "))
	}
	if c.Name != "" && c.Everywhere == None && len(c.Teams()) == 0 {
		return fmt.Errorf("%s is not a member of any team; ask an admin to run 'weir team add TEAM %s'", c.Name, c.Name)
	}
	team = cmp.Or(team, DefaultTeam)
	return fmt.Errorf("requires the role %s in team %s, but %s has %s; ask a team admin to run 'weir team set %s %s %s'",
		right, team, c.name(), c.In(team), team, c.name(), right)
}

// LacksEverywhere returns an error if there is no team in which the caller has a right.
func (c Caller) LacksEverywhere(right Right) error {
	if c.Governs(right) {
		return nil
	}
	most, where := None, DefaultTeam
	for _, team := range c.Teams() {
		if c.Rights[team] > most {
			most, where = c.Rights[team], team
		}
	}
	if right > None && most >= right {
		return nil
	}
	return c.Lacks(right, where)
}

// LacksOverCluster returns an error if the caller does not have a right over the cluster itself.
func (c Caller) LacksOverCluster(right Right) error {
	if c.Governs(right) {
		return nil
	}
	return fmt.Errorf("requires the cluster-wide role %s, but %s has %s; ask an admin to run 'weir team set %s %s %s'",
		right, c.name(), c.Everywhere, Cluster, c.name(), right)
}

func (c Caller) name() string {
	if c.Name == "" {
		return "the caller"
	}
	return c.Name
}

// Teams are those of which somebody may know what they have; nil means all.
type Teams []string

// Has reports whether a team is among them. One without a name is DefaultTeam.
func (t Teams) Has(team string) bool {
	return t == nil || slices.Contains(t, cmp.Or(team, DefaultTeam))
}

// Seen returns the teams that exist for a call.
func (c Caller) Seen() Teams {
	seen := Teams{}
	switch {
	case c.Named && c.Sees(c.Team):
		return append(seen, cmp.Or(c.Team, DefaultTeam))
	case c.Named:
		return seen
	case c.Governs(Viewer):
		return nil
	}
	for team := range c.Rights {
		if c.Sees(team) {
			seen = append(seen, team)
		}
	}
	slices.Sort(seen)
	return seen
}
