package admin

import (
	"cmp"
	"context"
	"crypto/rand"
	"regexp"
	"slices"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/auth"
	"github.com/weir-ml/weir/coordinator/internal/core/leader"
	"github.com/weir-ml/weir/coordinator/internal/notifier"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/workflow/notify"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// PutDestination creates or replaces a destination. The URL is encrypted before it reaches the log.
func (h Handler) PutDestination(ctx context.Context, request *weirv1.PutDestinationRequest) (*weirv1.PutDestinationResponse, error) {
	c := h.newCall(ctx)
	d, endpoint, err := parseDestination(request)
	if err != nil {
		return nil, err
	}
	sealed, err := notifier.Seal(c.Term, d.Name, endpoint)
	if err != nil {
		return nil, err
	}
	d.ChangedBy = auth.CallOf(ctx).User
	response := new(weirv1.PutDestinationResponse)
	c.View(func(m *state.Machine) {
		_, err := m.Outboxes().Destination(d.Name)
		response.Replaced = err == nil
	})
	change := &weirv1.NotifyChange{Change: &weirv1.NotifyChange_Put{Put: &weirv1.SealedDestination{Destination: d, Sealed: sealed}}}
	return response, leader.UserError(notifier.Commit(ctx, c.Term, request.GetRequestId(), change))
}

func parseDestination(request *weirv1.PutDestinationRequest) (*weirv1.Destination, notify.Endpoint, error) {
	invalid := func(format string, args ...any) (*weirv1.Destination, notify.Endpoint, error) {
		return nil, notify.Endpoint{}, status.Errorf(codes.InvalidArgument, format, args...)
	}
	if !regexp.MustCompile(notify.NamePattern).MatchString(request.GetName()) {
		return invalid("name: invalid; use 1 to 63 lowercase letters, digits and '-', such as oncall")
	}
	format := cmp.Or(request.Format, notify.FormatJSON)
	if format != notify.FormatJSON && format != notify.FormatSlack {
		return invalid("format: %.20q is unknown; use json or slack", format)
	}
	endpoint, origin, err := notify.ParseEndpoint(request.Url, request.SigningSecret)
	if err != nil {
		return invalid("%v", err)
	}
	if request.ConsoleUrl != "" {
		if _, err := notify.ParseURL(request.ConsoleUrl); err != nil {
			return invalid("console URL: %v", err)
		}
	}
	teams := slices.Compact(slices.Sorted(slices.Values(request.Teams)))
	return &weirv1.Destination{
		Name: request.Name, Format: format, Restricted: len(teams) > 0, Teams: teams,
		Signed: len(endpoint.Key) > 0, ConsoleUrl: request.ConsoleUrl, Origin: origin,
	}, endpoint, nil
}

func (h Handler) ListDestinations(ctx context.Context, _ *weirv1.ListDestinationsRequest) (*weirv1.ListDestinationsResponse, error) {
	response := new(weirv1.ListDestinationsResponse)
	return response, h.newCall(ctx).Read(ctx, func(m *state.Machine) { response.Destinations = m.Outboxes().Destinations() })
}

func (h Handler) RemoveDestination(ctx context.Context, request *weirv1.RemoveDestinationRequest) (*weirv1.RemoveDestinationResponse, error) {
	c := h.newCall(ctx)
	change := &weirv1.NotifyChange{Change: &weirv1.NotifyChange_Remove{Remove: request}}
	return new(weirv1.RemoveDestinationResponse), leader.UserError(notifier.Commit(ctx, c.Term, request.GetRequestId(), change))
}

// TestDestination sends a test message. It bypasses the outbox, so it is neither delayed by a backoff nor retried.
func (h Handler) TestDestination(ctx context.Context, request *weirv1.TestDestinationRequest) (*weirv1.TestDestinationResponse, error) {
	c := h.newCall(ctx)
	d, err := leader.Query(ctx, c.Term, func(m *state.Machine) (*weirv1.Destination, error) {
		return m.Outboxes().Destination(request.GetName())
	})
	if err != nil {
		return nil, leader.UserError(err)
	}
	start := time.Now()
	attempt := notifier.Send(ctx, c.Term, d, &weirv1.Notification{
		Id: "msg_" + strings.ToLower(rand.Text()), Event: notify.Test, Time: timestamppb.New(start),
		Title: "Test of destination " + d.Name, Cause: "requested by " + cmp.Or(auth.CallOf(ctx).User, "an admin"),
	})
	return &weirv1.TestDestinationResponse{Error: attempt.Error, Seconds: time.Since(start).Seconds()}, nil
}

// The default and the maximum length of a list of notifications.
const (
	defaultNotifications = 100
	maxNotifications     = 1000
)

func (h Handler) ListNotifications(ctx context.Context, request *weirv1.ListNotificationsRequest) (*weirv1.ListNotificationsResponse, error) {
	if request.GetState() != "" && !slices.Contains(notify.States, request.State) {
		return nil, status.Errorf(codes.InvalidArgument, "state: %.20q is unknown; use %s", request.State, humanize.List(notify.States, "or"))
	}
	limit := min(cmp.Or(request.GetLimit(), defaultNotifications), maxNotifications)
	response := new(weirv1.ListNotificationsResponse)
	return response, h.newCall(ctx).Read(ctx, func(m *state.Machine) {
		newest, total := m.Outboxes().Notifications(request.GetDestination(), request.GetState(), int(limit))
		response.Notifications, response.Total = newest, uint32(total)
	})
}

// notificationFindings returns the warnings about the notifications of the caller's teams.
func (c *call) notificationFindings(now time.Time) (findings []*weirv1.Finding) {
	c.View(func(m *state.Machine) { findings = notifier.Findings(m.Outboxes().Statuses(), now) })
	return findings
}
