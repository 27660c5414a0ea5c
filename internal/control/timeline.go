package control

import (
	"context"
	"strconv"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

// A restored cluster has the credentials of its original, so only the timeline distinguishes them. A client learns the
// timeline from its leader and sends it with later calls, which the coordinators of other timelines refuse. The client
// changes to another timeline only when its own appears to be lost (LA10).

// TimelineKey is the metadata key that carries the timeline of a leader, or the one that a client follows.
const TimelineKey = "weir-timeline"

// timelineGrace is how long a timeline may lack a leader before its clients give it up. It exceeds several elections.
const timelineGrace = 30 * time.Second

const otherTimelineMessage = "the coordinator belongs to another timeline: "

// OtherTimelineError returns the error with which a coordinator on the given timeline refuses a caller on another.
func OtherTimelineError(code codes.Code, timeline string) error {
	return status.Error(code, otherTimelineMessage+timeline)
}

// OtherTimeline returns the timeline of an OtherTimelineError, and false for any other error.
func OtherTimeline(err error) (timeline string, ok bool) {
	return strings.CutPrefix(status.Convert(err).Message(), otherTimelineMessage)
}

// Incarnation returns the number in a timeline, CLUSTER-INCARNATION-RANDOM, or 0 if it is malformed. A restore raises it.
func Incarnation(timeline string) uint32 {
	parts := strings.Split(timeline, "-")
	if len(parts) != 3 {
		return 0
	}
	n, err := strconv.ParseUint(parts[1], 10, 16)
	if err != nil {
		return 0
	}
	return uint32(n)
}

// Follow sets the timeline whose leader the client looks for.
func (c *Client) Follow(timeline string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.timeline = timeline
}

// withTimeline returns a context whose calls carry the timeline that the client follows.
func (c *Client) withTimeline(ctx context.Context) context.Context {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.timeline == "" {
		return ctx
	}
	return metadata.AppendToOutgoingContext(ctx, TimelineKey, c.timeline)
}

// considerTimeline changes to the timeline of a coordinator that has refused a call, if the client's own is lost. The
// caller holds mu, and has recorded the refusal in leaderSearch.
func (c *Client) considerTimeline(other string) {
	if c.timeline == "" || c.timeline == other {
		return
	}
	_, unreachable, _ := c.leaderSearch.count(c.known) // Coordinators of other timelines count as unreachable.
	isReplaced := len(unreachable) == len(c.known) && Incarnation(other) >= Incarnation(c.timeline)
	if isReplaced || time.Since(c.leaderSearch.since) > timelineGrace {
		c.timeline = other
		c.leaderSearch = leaderSearch{}
	}
}
