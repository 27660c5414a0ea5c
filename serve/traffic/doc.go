// Package traffic splits traffic between model versions and decides whether a canary advances, which version wins an
// A/B test, and how many replicas serve.
//
// Every result is a function of settings, observations and a time that the caller supplies. Gateways call Assign and
// Sign for each request. The leader periodically calls DecideCanary, DecideTest and Scaler.Decide, and applies their
// decisions. A Tally aggregates client feedback into the Sums on which verdicts are based. See DESIGN.md.
package traffic
