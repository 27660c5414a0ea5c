package health

import (
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// gatewayFix covers both supervisors, because the leader does not know which one a node uses.
const gatewayFix = "start 'weir gateway' (systemd: weir-gateway), or read gateway.log in the agent's --serving directory"

// Gateways is the leader's knowledge about the gateways of the connected nodes.
type Gateways struct {
	// AreNeeded is set if the cluster has a deployment. Otherwise, a missing gateway is not reported.
	AreNeeded bool
	// Missing lists the gateways that do not respond to their agents, and Available all others.
	Available, Missing []Gateway
}

// Gateway is the gateway of a node, and its host:port.
type Gateway struct {
	Node, Address string
	// IsOutdated is set if the gateway has not applied the latest routes, and so may serve old versions.
	IsOutdated bool
}

// AreAllMissing reports whether connected nodes should have gateways, but none responds.
func (g Gateways) AreAllMissing() bool { return len(g.Available) == 0 && len(g.Missing) > 0 }

// Addresses returns up to limit addresses for clients. Missing gateways are included as a last resort, because a gateway
// may still serve even if its agent cannot reach it.
func (g Gateways) Addresses(limit int) (addresses []string) {
	gateways := slices.DeleteFunc(slices.Clone(g.Available), func(gateway Gateway) bool { return gateway.IsOutdated })
	if len(gateways) == 0 {
		gateways = g.Available
	}
	if len(gateways) == 0 {
		gateways = g.Missing
	}
	for _, gateway := range gateways[:min(limit, len(gateways))] {
		addresses = append(addresses, gateway.Address)
	}
	return addresses
}

// Problem explains why requests may not reach any deployment, or may reach an old version. Otherwise it returns "".
func (g Gateways) Problem() string {
	if !g.AreNeeded {
		return ""
	}
	if len(g.Available) > 0 {
		return g.outdatedProblem()
	}
	if len(g.Missing) == 0 {
		return "no connected node has a gateway, so requests may not get through; start one with 'weir agent'"
	}
	var nodes []string
	for _, gateway := range g.Missing {
		nodes = append(nodes, gateway.Node)
	}
	return "no gateway responds on " + joinTruncated(nodes, ", ") + "; " + gatewayFix
}

func (g Gateways) outdatedProblem() string {
	var nodes []string
	for _, gateway := range g.Available {
		if gateway.IsOutdated {
			nodes = append(nodes, gateway.Node)
		}
	}
	if len(nodes) == 0 {
		return ""
	}
	return "the gateway on " + joinTruncated(nodes, ", ") + " has outdated routes, and may serve old versions; " +
		"check that the agent's --serving directory is writable and has free space"
}

// Findings returns Problem as a finding, if there is a problem. The finding is only a warning if no agent can confirm the
// problem: a gateway keeps serving while its agent is down.
func (g Gateways) Findings() []*weirv1.Finding {
	f := &weirv1.Finding{About: topicGateways, State: Warning, Text: g.Problem()}
	if f.Text == "" {
		return nil
	}
	if g.AreAllMissing() {
		f.State = Error
	}
	return []*weirv1.Finding{f}
}

// Examine returns the results for 'weir doctor --cluster': the results of Findings and, unless all gateways are missing,
// one result for each that is.
func (g Gateways) Examine() (results []*weirv1.Examined) {
	for _, f := range g.Findings() {
		results = append(results, &weirv1.Examined{About: "cluster", Check: f.About, State: f.State, Text: f.Text})
	}
	if !g.AreNeeded || len(g.Available) == 0 {
		return results
	}
	for _, gateway := range g.Missing {
		results = append(results, &weirv1.Examined{About: "node " + gateway.Node, Check: "gateway", State: Warning, Text: "does not respond; " + gatewayFix})
	}
	return results
}

// Mark sets GatewayMissing of each node.
func (g Gateways) Mark(nodes []*weirv1.Node) {
	missing := make(map[string]bool)
	for _, gateway := range g.Missing {
		missing[gateway.Node] = true
	}
	for _, node := range nodes {
		node.GatewayMissing = g.AreNeeded && missing[node.Name]
	}
}
