package control

import (
	"fmt"
	"slices"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/security/pki"
	"google.golang.org/grpc/status"
)

// leaderSearch records the responses of coordinators since the leader was lost. It is the zero value while a leader is
// known.
type leaderSearch struct {
	since    time.Time
	outcomes map[string]outcome // by address
}

// outcome is the result of the last call to a coordinator.
type outcome struct {
	responded bool
	message   string
}

// searchingClient is a ControlClient that also reports the progress of leader discovery.
type searchingClient struct {
	weirv1.ControlClient
	client *Client
}

const (
	// electionReportDelay is how long a cluster may lack a leader before Leaderless reports it. noQuorumReportDelay
	// applies instead if too many coordinators are unreachable to form a quorum.
	electionReportDelay = 1500 * time.Millisecond
	noQuorumReportDelay = 300 * time.Millisecond
)

// Leaderless explains why no leader has responded for a while. It returns "" if there is a leader or one is expected
// soon.
func (s searchingClient) Leaderless() string {
	c := s.client
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.leaderSearch.outcomes == nil {
		return ""
	}
	timeout := electionReportDelay
	if _, unreachable, quorum := c.leaderSearch.count(c.members()); len(c.members())-len(unreachable) < quorum {
		timeout = noQuorumReportDelay
	}
	if time.Since(c.leaderSearch.since) < timeout {
		return ""
	}
	return c.leaderSearch.describe(c.members())
}

// recordFailure records a failed call to a coordinator that was unreachable or not the leader.
func (c *Client) recordFailure(address string, err error, responded bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.leaderSearch.outcomes == nil {
		c.leaderSearch = leaderSearch{time.Now(), make(map[string]outcome)}
	}
	c.leaderSearch.outcomes[address] = outcome{responded, status.Convert(err).Message()}
	if other, ok := OtherTimeline(err); ok {
		c.considerTimeline(other)
	}
}

// members returns one address per coordinator: those that the leader advertised, or else those in Config. The caller
// holds mu.
//
// If only other addresses respond, such as a load balancer's, the coordinators' own addresses may just be unreachable
// from here. Nothing is then known about the quorum, and the responding addresses stand for the cluster.
func (c *Client) members() []string {
	if len(c.advertised) == 0 {
		return c.known
	}
	direct, _, _ := c.leaderSearch.count(c.advertised)
	if indirect, _, _ := c.leaderSearch.count(c.known); len(direct) == 0 && len(indirect) > 0 {
		return indirect
	}
	return c.advertised
}

// count splits the coordinators tried so far into reachable and unreachable ones, and returns the quorum size.
func (s leaderSearch) count(known []string) (reachable, unreachable []string, quorum int) {
	for _, address := range known {
		switch o, tried := s.outcomes[address]; {
		case o.responded:
			reachable = append(reachable, address)
		case tried:
			unreachable = append(unreachable, address)
		}
	}
	return reachable, unreachable, len(known)/2 + 1
}

// describe explains how many coordinators are reachable and why there is no leader.
func (s leaderSearch) describe(known []string) string {
	reachable, unreachable, quorum := s.count(known)
	if len(known)-len(unreachable) < quorum {
		for _, address := range unreachable {
			if _, times, ok := strings.Cut(s.outcomes[address].message, pki.ErrNotValidNow.Error()); ok {
				return fmt.Sprintf("%s: %v%s", address, pki.ErrNotValidNow, strings.TrimSuffix(times, `"`))
			}
		}
		return fmt.Sprintf("%d of %d coordinators are reachable, but a quorum needs %d; start the coordinator at %s",
			len(reachable), len(known), quorum, strings.Join(unreachable, " or "))
	}
	if len(reachable) == 0 {
		return "no coordinator has responded yet"
	}
	text := fmt.Sprintf("%d of %d coordinators are reachable, but none is the leader", len(reachable), len(known))
	var causes []string // additional causes that coordinators reported
	for _, address := range reachable {
		if _, cause, ok := strings.Cut(s.outcomes[address].message, ": "); ok && !slices.Contains(causes, cause) {
			causes = append(causes, cause)
		}
	}
	if len(causes) > 0 {
		text += ": " + strings.Join(causes, "; ")
	}
	return text
}
