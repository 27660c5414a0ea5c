package outbox

import (
	"fmt"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/internal/security/rbac"
	"github.com/weir-ml/weir/state/access"
	"github.com/weir-ml/weir/state/rules"
	"google.golang.org/protobuf/proto"
)

// A destination is a webhook that an admin has allowed (NT3). Its URL is an internal secret of the cluster, so it is
// reencrypted in a rotation, and lost in a restore without the cluster secret, like any other secret.

const maxDestinations = 256

// admits reports whether a team may use a destination.
func admits(d *weirv1.Destination, team string) bool {
	return !d.Restricted || slices.Contains(d.Teams, access.TeamName(team))
}

// Put adds or replaces a destination. A replacement keeps the counters and the pending notifications. It also ends the
// backoff, because replacing a destination is how a wrong URL is corrected.
func (c Change) Put(d *weirv1.Destination, sealed []byte) error {
	i, found := c.indexOf(d.GetName())
	switch {
	case d.GetName() == "":
		return fmt.Errorf("%w: a destination needs a name", rules.ErrInvalid)
	case !found && len(c.all()) >= maxDestinations:
		return fmt.Errorf("%w: the cluster has reached the limit of %d destinations; remove one with 'weir notify rm'", rules.ErrInvalid, maxDestinations)
	}
	for _, team := range d.Teams {
		if !c.Access.HasTeam(team) {
			return &access.UnknownTeamError{Name: team}
		}
	}
	secret := &weirv1.Secret{Team: rbac.Cluster, Name: access.DestinationSecret(d.Name), Sealed: sealed, ChangedBy: d.ChangedBy}
	if err := c.Access.ChangeSecrets(&weirv1.SecretsChange{Set: []*weirv1.Secret{secret}}); err != nil {
		return err
	}
	all := c.edit()
	if !found {
		all.Outboxes = slices.Insert(all.Outboxes, i, new(weirv1.Outbox))
	}
	o := all.Outboxes[i]
	d.ChangedAt, d.Delivered, d.Failed, d.Dropped = c.Timestamp(), o.Destination.GetDelivered(), o.Destination.GetFailed(), o.Destination.GetDropped()
	o.Destination = d
	c.dropUnadmitted(o)
	return nil
}

// dropUnadmitted drops the pending notifications of teams that may no longer use a destination.
func (c Change) dropUnadmitted(o *weirv1.Outbox) {
	o.Pending = slices.DeleteFunc(o.Pending, func(n *weirv1.Notification) bool {
		if admits(o.Destination, n.Team) {
			return false
		}
		c.dropUnroutable(n)
		return true
	})
}

// Remove removes a destination, and drops its pending notifications.
func (c Change) Remove(request *weirv1.RemoveDestinationRequest) error {
	i, found := c.indexOf(request.GetName())
	if !found {
		return fmt.Errorf("%w: %w", rules.ErrNotFound, errNoDestination(request.GetName()))
	}
	o := c.all()[i]
	if use := c.useOfDestination(o); use != "" && !request.Force {
		return fmt.Errorf("%w: destination %s: %s; pass --force to remove it and drop its notifications", rules.ErrInvalid, request.Name, use)
	}
	if at, found := c.Access.SecretIndex(rbac.Cluster, access.DestinationSecret(request.Name)); found {
		c.state.Access.Secrets = slices.Delete(c.state.Access.Secrets, at, at+1)
	}
	for _, n := range o.Pending {
		c.dropUnroutable(n)
	}
	all := c.edit()
	all.Outboxes = slices.Delete(all.Outboxes, i, i+1)
	return nil
}

// useOfDestination describes something that depends on a destination, or returns "".
func (box Outboxes) useOfDestination(o *weirv1.Outbox) string {
	isUse := func(s *weirv1.Subscription) bool { return s.GetTo() == o.Destination.Name }
	for _, s := range box.state.Schedules {
		if slices.ContainsFunc(s.Notify, isUse) {
			return "schedule " + s.Name + " uses it"
		}
	}
	for _, d := range box.state.Deployments {
		if slices.ContainsFunc(d.Settings.GetNotify(), isUse) {
			return "deployment " + d.Name + " uses it"
		}
	}
	if len(o.Pending) > 0 {
		return humanize.Plural(len(o.Pending), "notification is", "notifications are") + " pending"
	}
	return ""
}

// Withdraw takes a removed team off all destinations, because another team may get its name.
func (c Change) Withdraw(team string) {
	for _, o := range c.all() {
		o.Destination.Teams = slices.DeleteFunc(o.Destination.Teams, func(name string) bool { return name == team })
		c.dropUnadmitted(o)
	}
}

func errNoDestination(name string) error {
	return fmt.Errorf("destination %q not found; see 'weir notify ls', or ask an admin to run 'weir notify add %s'", name, name)
}

// CheckDestination returns an error unless a team may use a destination. Another team's destination is reported as
// missing.
func (box Outboxes) CheckDestination(team, name string) error {
	if o := box.find(name); o == nil || !admits(o.Destination, team) {
		return errNoDestination(name)
	}
	return nil
}

// Destination returns a destination regardless of its teams, or an error that wraps ErrNotFound.
func (box Outboxes) Destination(name string) (*weirv1.Destination, error) {
	if o := box.find(name); o != nil {
		return proto.CloneOf(o.Destination), nil
	}
	return nil, fmt.Errorf("%w: %w", rules.ErrNotFound, errNoDestination(name))
}

// Destinations returns the destinations that a visible team may use. A view that is limited to teams omits the fields
// that would reveal the activity of others.
func (box Outboxes) Destinations() (visible []*weirv1.Destination) {
	for _, o := range box.all() {
		d := proto.CloneOf(o.Destination)
		if box.teams != nil {
			teams := slices.DeleteFunc(d.Teams, func(team string) bool { return !box.teams.Has(team) })
			if d.Restricted && len(teams) == 0 {
				continue
			}
			d = &weirv1.Destination{
				Name: d.Name, Format: d.Format, Restricted: d.Restricted, Teams: teams, Signed: d.Signed, ConsoleUrl: d.ConsoleUrl, ChangedAt: d.ChangedAt,
			}
		}
		d.Lost = access.Of(box.state, nil).Secret(rbac.Cluster, access.DestinationSecret(d.Name)).GetLost()
		for _, n := range o.Pending {
			if box.teams.Has(n.Team) {
				d.Pending++
			}
		}
		visible = append(visible, d)
	}
	return visible
}
